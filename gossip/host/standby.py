"""Tells operators whether a standby is ready to take over the node."""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from gossip.runtime.timers import instant
from gossip.stores.lease import Lease
from gossip.utils.log import get_logger

STANDBY_TIMEOUT_TERMS: Final = 2
"""Terms of the lease without a sign of a standby after which it counts as lost."""

_log = get_logger()


class StandbyMonitor:
    """The standby as the active worker sees it. `stood_by`: until now this worker was it."""

    def __init__(
        self,
        lease: Lease,
        *,
        stood_by: bool = False,
        wall: Callable[[], int] = lambda: instant().wall,
    ) -> None:
        self._lease = lease
        self._wall = wall
        self._since: int | None = None
        self._seen = wall() if stood_by else None

    @property
    def since(self) -> int | None:
        """Wall time, in milliseconds, since which a standby is there."""
        now = self._wall()
        if self._lease.has_standby:
            self._seen = now
            if self._since is None:
                self._since = now
                _log.info("standby_found")
        elif (
            self._since
            and now - (self._seen or 0) > STANDBY_TIMEOUT_TERMS * self._lease.term * 1000
        ):
            self._since = None
            _log.warning("standby_lost")
        return self._since

    @property
    def reasons(self) -> tuple[str, ...]:
        """The problems, for people. A worker that never had a standby misses none."""
        if self.since is not None or self._seen is None:
            return ()
        lost = datetime.fromtimestamp(self._seen / 1000, UTC)
        return (f"standby: none since {lost:%Y-%m-%dT%H:%M:%SZ}, so nobody would take over",)
