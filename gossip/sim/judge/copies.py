"""Checks that data was stored on as many disks as a node claimed, by looking at what survived.

The kinds of finding are:

    copies     A write that asked for n copies was confirmed with fewer, or a write with n
               copies was lost although fewer than n disks failed.
    dropped    A node shut down without a warning, but its data was on no other disk.

A peer that already has a later write to the key also confirms a copy. The check therefore passes if
a node returns either the write itself or one that may replace it.
"""

from typing import NamedTuple

from gossip.core.machine.effects import NoticeKind
from gossip.sim.history import FaultKind, InjectedFault, Logged, Observation, WriteCompleted
from gossip.sim.judge.checker_state import CheckerState
from gossip.sim.judge.faults import EXIT_TIMEOUT
from gossip.sim.judge.writes import Knowledge


class _Promise(NamedTuple):
    """A node's claim that a write is stored on `disks` disks, including its own."""

    kind: str
    at: float
    node: str
    key: str
    knowledge: Knowledge
    disks: int


class CopyChecker:
    """Checks writes that asked for several copies, and the handover of data at shutdown."""

    def __init__(self, state: CheckerState) -> None:
        self._state = state
        self._promises: list[_Promise] = []

    def take(self, record: Observation) -> None:
        """Record how many disks should have a write, after an acknowledgement or a clean shutdown.

        `finish` later checks that those writes survived.
        """
        match record:
            case WriteCompleted(refused=None) if record.write.copies != 1:
                self._written(record)
            case InjectedFault(kind=FaultKind.STOPPED) if self._must_hand_over(record):
                self._promises += (
                    _Promise("dropped", record.at, record.node, key, offered, 2)
                    for key in self._state.memories[record.node]
                    if (offered := self._state.offers(record.node, key, record.at)).known
                )
            case Logged(kind=NoticeKind.NOT_HANDED_OVER):
                stop = "dropped", record.node
                self._promises = [
                    each
                    for each in self._promises
                    if (each.kind, each.node) != stop or each.at < record.at - EXIT_TIMEOUT
                ]

    def finish(self) -> None:
        """Check that the writes that were reported as copied to other disks have survived.

        Some running node must return the write, or one that may supersede it. Losing a write with n
        copies is tolerated if at least n disks were lost.
        """
        state = self._state
        for promise in self._promises:
            kind, at, node, key, knowledge, disks = promise
            if any(self._has(each, key, knowledge) for each in state.running):
                continue
            lost = {
                each
                for each in state.faults.nodes
                if each not in state.running or state.may_have_lost(each, key, at)
            }
            if len(lost) < disks:
                text = f"{disks} disks had the write at {at:.3f} s, but only {sorted(lost)} failed"
                state.find(kind, node, key, text)

    def _written(self, completed: WriteCompleted) -> None:
        state, invoked = self._state, completed.write
        wanted = len(completed.members) + 1 if invoked.copies == "all" else invoked.copies
        if completed.confirmed and completed.copies < wanted:
            state.find(
                "copies", invoked.node, invoked.key, f"only {completed.copies} of {wanted} copies"
            )
        if state.write_of[invoked].refused:
            return
        knowledge = state.write_of[invoked].knowledge
        self._promises.append(
            _Promise("copies", invoked.at, invoked.node, invoked.key, knowledge, completed.copies)
        )

    def _must_hand_over(self, stop: InjectedFault) -> bool:
        """Return whether a stopping node had to copy its data to a peer, or else log a warning.

        The node is exempt in any of these cases:

        - It was killed or suspended while stopping.
        - All its peers were stopped too.
        - It had no health check yet.
        - It listed no other members, and didn't mark its responses as stale.
        """
        state, faults, node = self._state, self._state.faults, stop.node
        span = stop.at, min(stop.until, stop.at + EXIT_TIMEOUT)
        health = state.health.get(node)
        if health is None or (health.alone and health.stale is None):
            return False
        return not faults.during(node, *span, FaultKind.KILLED, FaultKind.STALLED) and not all(
            faults.during(peer, *span, FaultKind.STOPPED) for peer in faults.nodes if peer != node
        )

    def _has(self, node: str, key: str, knowledge: Knowledge) -> bool:
        """Return whether the node's last read of the key is at least as recent as `knowledge`.

        A missing key counts if a delete or an expiry can explain it.
        """
        state, writes = self._state, self._state.writes[key]
        if (value := state.values[node].get(key)) is None:
            ahead = state.faults.ahead(node, state.now, state.now)[1]
            return bool(writes.gone(knowledge.followed, state.now + state.slack, ahead))
        write = writes.by_value.get(value)
        return write is not None and not write.bit & knowledge.followed
