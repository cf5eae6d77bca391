"""The state that all checkers share while they read a history, and their findings."""

from collections import defaultdict
from functools import reduce
from math import inf
from typing import NamedTuple

from gossip.core.health import Mark, Problem, by_kind
from gossip.sim.history import (
    ClientHistory,
    Dropped,
    Evicted,
    FaultKind,
    HealthChecked,
    InjectedFault,
    Observation,
    ProcessStarted,
    Read,
    WriteCompleted,
    WriteInvoked,
)
from gossip.sim.judge.faults import EXIT_TIMEOUT, Faults
from gossip.sim.judge.memory import Memory
from gossip.sim.judge.writes import KeyWrites, Knowledge, TrackedWrite

INCOMPLETE = (Mark.PROVISIONAL, Mark.BEHIND)
"""The values of the `Gossip-Stale` header that mean that a node doesn't have all the data."""
_HELD_UP = (FaultKind.DISK, FaultKind.STALLED)


class Finding(NamedTuple):
    """A violation of a guarantee. Each checker's module lists the values of `kind` that it uses."""

    kind: str
    at: float
    node: str
    key: str
    text: str

    def __str__(self) -> str:
        return f"{self.kind}: {self.key!r} at {self.node}, {self.at:.3f} s: {self.text}"


def is_complete(health: HealthChecked) -> bool:
    """Return whether the node reports that it is ready and has all of the cluster's data."""
    return health.ready and health.stale not in INCOMPLETE


class CheckerState:
    """What is known about the nodes and writes, up to the record that is being checked."""

    def __init__(self, history: ClientHistory, *, quota: int, slack: float) -> None:
        self.quota, self.slack = quota, slack
        self.faults = Faults(history.records)
        self.now = 0.0
        self.writes: dict[str, KeyWrites] = defaultdict(KeyWrites)
        self.write_of: dict[WriteInvoked, TrackedWrite] = {}
        self.memories: dict[str, dict[str, Memory]] = defaultdict(lambda: defaultdict(Memory))
        """What each node must remember about each key, indexed by node and then by key."""
        self.running: dict[str, ProcessStarted] = {}
        self.values: dict[str, dict[str, bytes | None]] = defaultdict(dict)
        """For each node and key, the latest value that a client has read since the node started.

        A key is removed from this mapping when reading it fails with 503.
        """
        self.health: dict[str, HealthChecked] = {}
        """The latest health check of each node's most recent process."""
        self._floor = -inf
        """Until this time, new writes may get versions that lie in the future.

        A node gives new writes a higher version than the tombstones that it has garbage collected.
        If clocks were fast during the collection, those tombstones may be dated in the future.
        """
        self.findings: dict[tuple[str, str], Finding] = {}
        self._completions = {r.write: r for r in history.records if isinstance(r, WriteCompleted)}

    def find(self, kind: str, node: str, key: str, text: str) -> None:
        """Record a violation, unless one of this kind was already found for this key."""
        self.findings.setdefault((kind, key), Finding(kind, self.now, node, key, text))

    def says(self, node: str, problem: Problem) -> bool:
        """Return whether the node's latest health check reported this problem."""
        health = self.health.get(node)
        return health is not None and problem in by_kind(health.reasons)

    def may_have_lost(self, node: str, key: str, since: float) -> bool:
        """Return whether the node may have lost its record of this key since the time `since`.

        That happens through a disk fault, or when the node evicts the hash of the key's tombstone.
        """
        evicted = self.memories[node][key].evicted_at >= since
        return evicted or self.faults.lost_disk(node, key, since, self.now)

    def offers(self, node: str, key: str, at: float) -> Knowledge:
        """Return the writes to this key that a peer could learn of by syncing with the node.

        A delete isn't included once its tombstone has been garbage collected. The node then keeps
        only a hash of the tombstone, which it doesn't send to peers.
        """
        memory = self.memories[node][key]
        knowledge = memory.as_of(at)._replace(replaced=0)
        if memory.dropped_at == -inf:
            return knowledge
        known = self.writes[key].among(knowledge.known)
        later = (write.knowledge for write in known if write.invoked.at > memory.dropped_at)
        return reduce(Knowledge.plus, later, Knowledge(old=knowledge.old))

    def take(self, record: Observation) -> None:
        """Update the shared state with the next record of the history."""
        self.now, node = record.at, record.node
        match record:
            case Read():
                self.values[node].update(record.values)
                for key in record.unsure:
                    self.values[node].pop(key, None)
            case HealthChecked():
                self.health[node] = record
            case Dropped():
                self.memories[node][record.key].drop(record.at)
                span = node, record.at, record.at
                if (ahead := self.faults.ahead(*span)[1]) > 0:
                    ahead = min(ahead, self.faults.most_ahead(*span)[1])
                    self._floor = max(self._floor, record.at + ahead)
            case Evicted():
                self.memories[node][record.key].evict(record.at)
            case WriteInvoked():
                writes = self.writes[record.key]
                bit = 1 << len(writes.all)
                write = TrackedWrite(record, self._completions.get(record), bit, self.faults)
                writes.add(write, self.memories[node][record.key].now, self.slack)
                writes.from_the_future |= record.at < self._floor
                self.write_of[record] = write
            case ProcessStarted():
                self.running[node] = record
                self.values[node].clear()
                self.health.pop(node, None)
            case InjectedFault():
                self._apply_fault(record)

    def _apply_fault(self, fault: InjectedFault) -> None:
        """Stop expecting a node to know the writes that this fault may have erased."""
        node, memories = fault.node, self.memories[fault.node]
        if fault.kind in (FaultKind.KILLED, FaultKind.STOPPED):
            self.running.pop(node, None)
            closed = fault.at + EXIT_TIMEOUT
            if fault.kind is FaultKind.KILLED or self.faults.during(
                node, fault.at, closed, *_HELD_UP
            ):
                # Entries from peers are buffered before they are stored, so the most recent ones
                # may be lost.
                stored = self.faults.stored_until(node, fault.at)
                for memory in memories.values():
                    memory.forget(stored - self.slack, durable=False)
        elif fault.kind is FaultKind.WIPED:
            memories.clear()
        elif fault.kind is FaultKind.RESTORED:
            stored = self.faults.stored_until(node, fault.at - fault.amount)
            for memory in memories.values():
                memory.forget(stored - self.slack, durable=True)
                memory.damaged = False
        elif fault.kind is FaultKind.DAMAGED:
            memories[fault.key].forget(-inf, durable=True)
            memories[fault.key].damaged = True
