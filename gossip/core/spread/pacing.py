"""Rate-limits pushes during a stream of writes, so that many writes share one frame.

A frame costs its receiver more than the entries in it do. So a leaky bucket limits how often the
push queue is flushed: it allows a short burst, and then one flush per *period*. A flush to only a
few peers normally counts as a fraction of a flush.

In a *paced* cluster (32 nodes or more, see `roster.sizes`), each flush of our own writes wakes
many members. Members that share a CPU or a disk with this node then slow down our commits, and
therefore any client that waits for each response. Such a client would never write fast enough to
hit a fixed rate limit, so each of its writes would wake all members again. To prevent this, the
period in a paced cluster grows with the duration of our commits.
"""

from math import inf

_COALESCE = 0.003
"""The minimum time between rate-limited flushes in seconds, so that simultaneous writes share a
frame. It is shorter than a typical commit takes.
"""
_FRAME_COST = 0.003
"""During a stream of writes, each frame that we send delays the next flush by this many seconds.

The total delay from one flush is capped at `_PERIOD`. In a cluster of 32 nodes or more, a flush of
local writes is an exception: it causes a delay of at least `_PACED_PERIOD`, however few frames it
sends.
"""
_PERIOD = 0.05
"""The longest time in seconds between rate-limited flushes in a cluster of under 32 nodes."""
_PACED_PERIOD = 0.2
"""The seconds between rate-limited flushes of our own writes in a cluster of 32 nodes or more. Slow
commits lengthen this time.
"""
_MAX_PERIOD = 2.0
"""The longest time in seconds between rate-limited flushes, no matter how slow commits are."""
_COMMITS_PER_PERIOD = 20
"""In a cluster of 32 nodes or more, the target time between rate-limited flushes is the duration of
the slowest recent commit, multiplied by this number.
"""
_BURST = 5
"""The burst allowance: about this many quick flushes can occur before the rate limit applies."""


class Pacer:
    """Calculates when the push queue may next be flushed. All times are monotonic seconds."""

    def __init__(self) -> None:
        self._flushed_at = -inf
        self._level = 0.0
        """The level of the leaky bucket just after the last flush. Each flush adds up to 1, and the
        level drops by 1 every `_period` seconds.
        """
        self._period = _PERIOD
        self._slowest_commit = 0.0
        """The duration in seconds of the slowest commit since we last sent frames."""

    @property
    def due(self) -> float:
        """The earliest time at which the rate limit allows the next flush."""
        return self._flushed_at + max(_COALESCE, (self._level - _BURST) * self._period)

    def committed(self, seconds: float) -> None:
        """Note how long a local write has waited for its commit."""
        self._slowest_commit = max(self._slowest_commit, seconds)

    def flushed(self, now: float, frames: int, *, paced: bool, own: bool) -> None:
        """Record a flush that sent `frames` frames.

        `paced` is True in a cluster of 32 nodes or more. `own` is True if the flush included
        entries with the full hop limit, which are usually writes from this node's own clients.
        """
        left = max(self._level - (now - self._flushed_at) / self._period, 0.0)
        if frames:
            self._period = self._paced_period() if paced else _PERIOD
            self._slowest_commit = 0.0
        cost = 1.0 if paced and own else min(frames * _FRAME_COST, _PERIOD) / self._period
        # Cap the leaky bucket's level. Some flushes bypass the rate limit, for example when a whole
        # frame is queued or a connection becomes writable again. Without the cap, each of them
        # would lengthen the wait for the next regular flush.
        self._level = min(left + cost, _BURST + 1)
        self._flushed_at = now

    def _paced_period(self) -> float:
        """Return the new time between flushes, based on how long recent commits took.

        One slow commit can at most double the time.
        """
        wanted = _COMMITS_PER_PERIOD * self._slowest_commit
        return max(_PACED_PERIOD, self._period / 2, min(wanted, 2 * self._period, _MAX_PERIOD))
