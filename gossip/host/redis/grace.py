"""Decides when a process may treat a lease that is missing from Redis as free.

Standbys and web processes both poll the lease. When it counts as free depends on how it ended:

- The lease was released, or expired when expected: immediately.
- The lease disappeared early, for example because Redis lost its data: two terms after noticing.
- The lease was missing when Redis came back from an outage: two terms after noticing.

In the last two cases, the active worker is probably healthy, and the delay gives it time to
reacquire its lease. It can't do that while Redis rejects writes, so that counts as an outage too.
"""

from math import inf
from typing import Final

GRACE: Final = 2
"""How many lease terms the active worker has to reacquire a lease that Redis lost."""
LOST_FRACTION: Final = 1 / 3
"""If a lease disappears with more than this fraction of its term left, Redis must have lost it.

While more than this is left, a standby polls in `cautious` mode: it acquires a released lease, but
not a missing one. A healthy worker renews the lease early enough to keep the standby in that mode.
This matters if Redis hangs, because a delayed poll could otherwise acquire a lease that expired
during the hang.
"""
RENEWED_FRACTION: Final = 1 / 12
"""If a lease's expiry time moves by more than this fraction of a term, the lease was renewed.

The holder renews its lease six times per term.
"""
FIRST_LOOK: Final = 1 / 2
"""How many lease terms a web process waits if the lease is already missing at its first poll.

Redis may have lost the lease just before, so this allows time for three renewals.
"""


class Grace:
    """Remembers the polls of one process. Times are monotonic, and `term` is in seconds."""

    def __init__(self, term: float) -> None:
        self._term = term
        self._free_from = -inf
        self._missing_since: float | None = None
        self._ends_by = inf
        """The latest time at which the other worker's lease can expire, unless it is renewed."""
        self.holder_lives = False
        """Whether the lease was seen to be renewed. A killed worker's lease only runs out."""

    def is_over(self, now: float, *, first_look: bool = False) -> bool:
        """Return True if a missing lease is free. With `first_look`, also apply `FIRST_LOOK`."""
        if first_look and self._free_from == -inf and self._missing_since is not None:
            return now >= self._missing_since + FIRST_LOOK * self._term
        return now >= self._free_from

    def saw_held(self, sent: float, received: float, left: float) -> None:
        """Record that another process holds the lease for `left` more seconds.

        Redis measured `left` at some time between `sent` and `received`. Allow for that whole
        range, so that a slow response doesn't make the next one look like a renewal.
        """
        self.holder_lives |= sent + left - self._ends_by > RENEWED_FRACTION * self._term
        self._ends_by = min(self._ends_by, received + left)
        self._free_from, self._missing_since = sent + left - LOST_FRACTION * self._term, None

    def saw_missing(self, now: float) -> None:
        """Record that the lease is missing, and that Redis accepts writes."""
        if self._missing_since is None:
            self._missing_since = now
            if now < self._free_from:
                self._free_from = now + GRACE * self._term

    def saw_outage(self) -> None:
        """Record that a poll failed. Redis may lose the lease, or let it expire, meanwhile."""
        self._free_from, self._missing_since = inf, None
