"""Queries over the injected faults: who could reach whom, and whose clock was wrong."""

from collections import defaultdict
from collections.abc import Iterable
from math import inf

from gossip.sim.history import FaultKind, InjectedFault, Observation, ProcessStarted

DOWN = (FaultKind.KILLED, FaultKind.STOPPED)
EXIT_TIMEOUT = 5.0
"""The longest time, in seconds, that a process may take to end after it is asked to stop."""
_BLIP = 1.0
"""A partition of up to this many seconds is assumed to leave connections open."""
_LINKED = 30.0
"""Seconds that two nodes are allowed after a fault to reconnect and compare their clocks."""
_REMEMBERED = 90.0
"""Seconds for which old samples of a peer's wrong clock may still affect a node's time estimate,
after the peer's clock has been corrected.
"""
_RETRY_DELAY = 5.0
"""Seconds that a journal may wait before it tries a failed disk again."""


class Faults:
    """An index of all faults that were injected during a run, searchable by node and time."""

    def __init__(self, records: Iterable[Observation]) -> None:
        self._faults: dict[tuple[str, FaultKind], list[InjectedFault]] = defaultdict(list)
        self._first_start: dict[str, float] = {}
        for record in records:
            if isinstance(record, InjectedFault):
                self._faults[record.node, record.kind].append(record)
            elif isinstance(record, ProcessStarted):
                self._first_start.setdefault(record.node, record.at)
        self.nodes = tuple(self._first_start)

    def during(
        self, node: str, since: float, until: float, *kinds: FaultKind
    ) -> list[InjectedFault]:
        """Return a node's faults of these kinds that overlap the period.

        Pass an empty `node` for the faults of the network.
        """
        return [
            fault
            for kind in kinds
            for fault in self._faults.get((node, kind), ())
            if fault.at <= until and fault.until > since
        ]

    def runs(self, node: str, since: float, until: float) -> bool:
        """Return whether the node ran for the whole period, without a restart or a stall."""
        started = self._first_start.get(node, inf) <= since
        return started and not self.during(node, since, until, *DOWN, FaultKind.STALLED)

    def cuts(self, one: str, other: str, since: float, until: float) -> list[InjectedFault]:
        """Return the partitions that separated two nodes at any time in the period."""
        return [
            cut
            for cut in self.during("", since, until, FaultKind.CUT)
            if any(one in here and other in there for here, there in (cut.sides, cut.sides[::-1]))
        ]

    def reach(self, one: str, other: str, since: float, until: float) -> bool:
        """Return whether both nodes ran for the whole period, with no partition between them."""
        both = self.runs(one, since, until) and self.runs(other, since, until)
        return both and not self.cuts(one, other, since, until)

    def accepts(self, one: str, other: str, since: float, until: float) -> bool:
        """Return whether `one` can be assumed to answer `other` promptly throughout this period."""
        before = since - _LINKED
        return (
            self.runs(one, before, until)
            and not self.during("", before, until, FaultKind.LOSS, FaultKind.SLOW)
            and not any(
                self.during(node, before, until, FaultKind.WRONG_KEY) for node in (one, other)
            )
            and not self.cuts(one, other, since, until)
            and all(cut.until - cut.at <= _BLIP for cut in self.cuts(one, other, before, since))
        )

    def linked(self, one: str, other: str, since: float, until: float) -> bool:
        """Return whether two nodes can be assumed to be well connected for the whole period."""
        return self.runs(other, since - _LINKED, until) and self.accepts(one, other, since, until)

    def lost_disk(self, node: str, key: str, since: float, until: float) -> bool:
        """Return whether the node may have lost its stored row of this key in this time."""
        kinds = FaultKind.WIPED, FaultKind.RESTORED, FaultKind.DAMAGED
        return any(fault.key in ("", key) for fault in self.during(node, since, until, *kinds))

    def stored_until(self, node: str, at: float) -> float:
        """Return the time up to which the node was able to write to its disk.

        This is normally `at`. If a disk fault or a suspended process was delaying writes then, it
        is the time at which the delay began.
        """
        while held_up := [
            fault.at
            for fault in self.during(node, at - _RETRY_DELAY, at, FaultKind.DISK, FaultKind.STALLED)
            if fault.at < at
        ]:
            at = min(held_up)
        return at

    def ahead(self, node: str, since: float, until: float) -> tuple[float, float]:
        """Return lower and upper bounds on the node's clock offset in the period, in seconds."""
        wrong = self.during(node, since, until, FaultKind.CLOCK)
        amounts = [fault.amount for fault in wrong]
        if not any(fault.at <= since and fault.until > until for fault in wrong):
            amounts.append(0.0)
        return min(amounts), max(amounts)

    def most_ahead(self, node: str, since: float, until: float) -> tuple[float, float]:
        """Return bounds on the error, in seconds, of the node's estimate of cluster time.

        A node estimates the time from the majority of the clocks that it sees, so it can't detect
        an error that most of them share. If the majority is fast, the checker lets keys expire
        early, and versions lie in the future, by the same amount.

        The bounds assume the worst case: the node saw every wrong clock, but saw a peer's correct
        clock only if the two were well connected.
        """
        peers = [peer for peer in self.nodes if peer != node]
        clocks = [(self.ahead(node, since, until), True)] + [
            (self.ahead(peer, since - _REMEMBERED, until), self.linked(node, peer, since, until))
            for peer in peers
        ]
        slow = sum(least < 0 for (least, _), _ in clocks)
        fast = sum(most > 0 for (_, most), _ in clocks)
        not_slow = sum(reached and least >= 0 for (least, _), reached in clocks)
        not_fast = sum(reached and most <= 0 for (_, most), reached in clocks)
        return (
            0.0 if not_slow > slow else -inf,
            0.0 if not_fast >= fast else max(most for (_, most), _ in clocks),
        )
