"""Paces the pushes of a stream of writes, so that many writes share a frame.

Theory of operation. A receiver spends more on a frame than on its entries. So a leaky bucket limits
the flushes: a few may follow each other at once, and after them one in each *period*. A flush to a
few peers counts as a fraction of a flush.

A flush of our own writes wakes every member, and a *paced* cluster (`members.sizes`) has many.
Members that share cores or a disk with us then slow our commits down, and with them a client that
awaits each response. That client would never reach a fixed limit, and each of its writes would wake
all members again. So the period of a paced cluster grows with the time that our commits take.
"""

from math import inf

_COALESCE = 0.003
"""Seconds within which writes are sent as one array: shorter than a commit."""
_FRAME_COST = 0.003
"""Seconds of a period that a frame to one peer uses up."""
_PERIOD = 0.05
"""Seconds of the period in a small cluster, and so the longest that a write waits there."""
_PACED_PERIOD = 0.2
"""The same in a paced cluster while commits are fast."""
_LONGEST_PERIOD = 2.0
"""The same however slow commits are."""
_COMMITS_PER_PERIOD = 20
"""How many of the slowest recent commits fit into the period of a paced cluster."""
_BURST = 5
"""How many whole flushes may follow each other at once, so that a few writes do not wait."""


class Pacer:
    """Says when the next flush is due. Instants are monotonic seconds."""

    def __init__(self) -> None:
        self._flushed_at = -inf
        self._level = 0.0
        """Flushes in the bucket at that instant. One leaks out in each period."""
        self._period = _PERIOD
        self._slowest_commit = 0.0
        """Seconds of the slowest commit since we last sent frames."""

    @property
    def due(self) -> float:
        """The earliest instant of the next flush."""
        return self._flushed_at + max(_COALESCE, (self._level - _BURST) * self._period)

    def committed(self, seconds: float) -> None:
        """Note how long a local write has waited for its commit."""
        self._slowest_commit = max(self._slowest_commit, seconds)

    def flushed(self, now: float, frames: int, *, paced: bool, own: bool) -> None:
        """Count a flush. `paced`: the cluster is paced. `own`: the flush has our own writes."""
        left = max(self._level - (now - self._flushed_at) / self._period, 0.0)
        if frames:
            self._period = self._paced_period() if paced else _PERIOD
            self._slowest_commit = 0.0
        cost = 1.0 if paced and own else min(frames * _FRAME_COST, _PERIOD) / self._period
        # A full frame or a link that drains causes an early flush. These must not add up.
        self._level = min(left + cost, _BURST + 1)
        self._flushed_at = now

    def _paced_period(self) -> float:
        """The next period. It at most doubles or halves, so that no single commit decides it."""
        wanted = _COMMITS_PER_PERIOD * self._slowest_commit
        return max(_PACED_PERIOD, self._period / 2, min(wanted, 2 * self._period, _LONGEST_PERIOD))
