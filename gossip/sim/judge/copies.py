"""Judges whether data is on as many disks as a node said, by what is left at the end.

copies     a write with n copies has fewer, or is lost with fewer than n disks
dropped    a node stopped without a warning, and what it had is lost with its disk alone
"""

from math import inf
from typing import NamedTuple

from gossip.core.effects import NoticeKind
from gossip.sim.history import FaultKind, InjectedFault, Logged, Observation, WriteCompleted
from gossip.sim.judge.case import CheckerState
from gossip.sim.judge.faults import STOPS_WITHIN
from gossip.sim.judge.writes import Knowledge


class _Promise(NamedTuple):
    """What a node said to be on so many disks, its own included."""

    kind: str
    at: float
    node: str
    key: str
    knowledge: Knowledge
    disks: int


class Copies:
    """The promises of writes with copies, and of hand-overs."""

    def __init__(self, case: CheckerState) -> None:
        self._case = case
        self._promises: list[_Promise] = []

    def take(self, record: Observation) -> None:
        """Note what this record promises."""
        match record:
            case WriteCompleted(refused=None) if record.write.copies != 1:
                self._written(record)
            case InjectedFault(kind=FaultKind.STOPPED) if self._must_hand_over(record):
                self._promises += (
                    _Promise("dropped", record.at, record.node, key, memory.now, 2)
                    for key, memory in self._case.memories[record.node].items()
                    if memory.now.known and not self._case.withholds(record.node, key)
                )
            case Logged(kind=NoticeKind.NOT_HANDED_OVER):
                stop = "dropped", record.node
                self._promises = [
                    each
                    for each in self._promises
                    if (each.kind, each.node) != stop or each.at < record.at - STOPS_WITHIN
                ]

    def finish(self) -> None:
        """Require that a running node shows each promised write, or one that may replace it."""
        case = self._case
        for promise in self._promises:
            kind, at, node, key, knowledge, disks = promise
            if any(self._has(each, key, knowledge) for each in case.running):
                continue
            lost = {
                each
                for each in case.faults.nodes
                if each not in case.running or case.faults.lost_disk(each, key, at, inf)
            }
            if len(lost) < disks:
                text = f"on {disks} disks at {at:.3f} s, but lost with those of {sorted(lost)}"
                case.find(kind, node, key, text)

    def _written(self, answer: WriteCompleted) -> None:
        case, asked = self._case, answer.write
        wanted = len(answer.members) + 1 if asked.copies == "all" else asked.copies
        if answer.confirmed and answer.copies < wanted:
            case.find("copies", asked.node, asked.key, f"it states {answer.copies} of {wanted}")
        knowledge = case.write_of[asked].knowledge
        self._promises.append(
            _Promise("copies", asked.at, asked.node, asked.key, knowledge, answer.copies)
        )

    def _must_hand_over(self, stop: InjectedFault) -> bool:
        """Return whether the node had the time to hand over or to warn, and a peer that stays."""
        case, faults, node = self._case, self._case.faults, stop.node
        span = stop.at, min(stop.until, stop.at + STOPS_WITHIN)
        health = case.health.get(node)
        if health is None or (health.alone and health.stale is None):
            return False
        return not faults.during(node, *span, FaultKind.KILLED, FaultKind.STALLED) and not all(
            faults.during(peer, *span, FaultKind.STOPPED) for peer in faults.nodes if peer != node
        )

    def _has(self, node: str, key: str, knowledge: Knowledge) -> bool:
        """Return whether a node with this knowledge could have given the last answer of this."""
        case, writes = self._case, self._case.writes[key]
        if (value := case.values[node].get(key)) is None:
            ahead = case.faults.ahead(node, case.now, case.now)[1]
            return bool(writes.gone(knowledge.followed, case.now + case.slack, ahead))
        write = writes.by_value.get(value)
        return write is not None and not write.bit & knowledge.followed
