"""The member that a node probes in each period, and the time, so that none is left out.

Theory of operation. Random choices, as in SWIM, leave a third of the members unasked in each
period. Here the members form a ring in the order of their ids, and the wall clock numbers the
periods. In each period all nodes look the same number of places along the ring: 1, 2 and so on up
to half of it, then -1, -2 and so on. So each member is the target of exactly one node in each
period, and the two ends of a link probe it at even intervals.

A target that was heard within the last period needs no ping yet. The turn then waits until that
silence has lasted a period. If the target speaks again meanwhile, the turn goes to the next silent
member. So some node pings every member at most a period after its last frame.

Nothing depends on this but speed. Nodes whose clocks or links differ choose as if at random.
"""

from bisect import bisect
from collections.abc import Iterator
from math import inf

from gossip.core.context import Context

_SPREAD = 0.05
"""Periods that a turn which waits may add at random, so that two nodes do not ping each other."""


class ProbeSchedule:
    """The turn of this node in each period."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._links = context.links
        self._interval = context.config.probe_interval
        self.due = inf
        """Monotonic seconds when to call `is_due`."""
        self._period = 0
        """The number of the period of the next turn."""
        self._silent_since: float | None = None
        """Monotonic seconds; None until that period has begun."""

    def plan(self, periods: int) -> None:
        """Plan the next turn, so many periods after the last one."""
        now, wall = self._context.now
        present = wall / 1000 / self._interval
        if not -0.5 < present - self._period < 1 + 2 * _SPREAD:
            # The node has just started or was paused, or its clock was set.
            self._period = round(present)
        self._period, self._silent_since = self._period + periods, None
        self.due = now + max(0.0, self._period - present) * self._interval

    def is_due(self) -> bool:
        """Whether it is time to probe. Puts `due` off if the target was heard within a period."""
        now = self._context.now.monotonic
        if now >= self.due and self._silent_since is None:
            heard = max(map(self._links.last_received_at, self._ring()[:1]), default=-inf)
            self._silent_since = max(heard, now - self._interval)
            if heard > now - self._interval:
                self.due = heard + self._interval * self._context.rng.uniform(1, 1 + _SPREAD)
        return now >= self.due

    def silent(self) -> Iterator[str]:
        """The members that were silent for a period, beginning with the target of this turn."""
        since, heard_at = self._silent_since, self._links.last_received_at
        return (each for each in self._ring() if since is None or heard_at(each) <= since)

    def _ring(self) -> list[str]:
        """The ids of the native peers, beginning with the target of this turn."""
        peers = sorted(link.peer for link in self._links.native() if link.peer)
        if not peers:
            return []
        step, half = self._period % len(peers), (len(peers) + 1) // 2
        places = step if step < half else half - 1 - step
        first = (bisect(peers, self._context.config.node_id) + places) % len(peers)
        return peers[first:] + peers[:first]
