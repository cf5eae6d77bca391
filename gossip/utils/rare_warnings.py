"""Warnings whose causes come in thousands."""

from collections import Counter
from time import monotonic
from typing import Final

from gossip.utils.log import get_logger

WARN_EVERY: Final = 60.0
"""Seconds between two warnings of one kind."""

_log = get_logger()


class ThrottledWarnings:
    """Logs each kind of warning at most once in `WARN_EVERY`, with the count since the last."""

    def __init__(self) -> None:
        self._unreported: Counter[str] = Counter()
        self._quiet_until: dict[str, float] = {}

    def warn(self, event: str, **details: object) -> None:
        self._unreported[event] += 1
        if (now := monotonic()) >= self._quiet_until.get(event, now):
            self._quiet_until[event] = now + WARN_EVERY
            _log.warning(event, count=self._unreported.pop(event), **details)
