"""The client history: requests, responses and injected faults, in chronological order.

`gossip.sim.judge` checks this history. It contains no entry versions, so a test of real nodes can
record one just as a simulation can. Times are in seconds, and aren't affected by a node's wrong
clock.
"""

from collections.abc import Mapping
from enum import StrEnum
from math import inf

import msgspec

from gossip.core.health import kind_of
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import Copies


class Observation(msgspec.Struct, eq=False, repr_omit_defaults=True):
    """Something that happened at a node."""

    at: float
    node: str


class WriteInvoked(Observation):
    """A client sent a write. Without a `WriteCompleted`, its outcome is unknown."""

    key: str
    value: bytes | None
    """The value, or None for a delete. No two writes to a key may have the same value."""
    ttl: float | None = None
    if_absent: bool = False
    copies: Copies = 1
    batch: int | None = None
    """A number that all writes of the same request share."""
    stale: str | None = None
    """The node's `Gossip-Stale` value when this was recorded: why its data may be incomplete."""
    conditional: bool = False
    """Whether the write has a condition, such as `if_absent` or an expected version."""


class WriteCompleted(Observation):
    """A node acknowledged or rejected a write."""

    write: WriteInvoked
    refused: str | None = None
    copies: int = 1
    confirmed: bool = True
    """False if the write was stored, but on fewer nodes than the client asked for."""
    members: tuple[str, ...] = ()
    """For `copies="all"`, the members that must store the write.

    These are the members that the node listed as active, suspected or lost, both when it received
    the request and when it replied.
    """
    not_found: bool = False
    """Whether the node accepted this delete but found no value (404 or `UnknownKey`).

    An unconditional delete must still store a tombstone.
    """


class Read(Observation):
    """A client read these keys.

    The checker assumes that the read took no time. A test of real nodes must therefore not let it
    overlap with another read or write at the same node.
    """

    values: Mapping[str, bytes | None]
    """The value of each key, or None if the node reported the key as missing."""
    unsure: tuple[str, ...] = ()
    """Keys for which the node answered 503."""
    stale: str | None = None
    """The `Gossip-Stale` value of these responses, which says why they may be incomplete."""


class Watching(Observation):
    """A client read these initial values, and watches for changes until the node begins to stop."""

    values: Mapping[str, bytes | None]


class WatchNotified(Observation):
    """The watcher was notified of a key's new value. None means that it was deleted or expired."""

    key: str
    value: bytes | None


class HealthChecked(Observation):
    """The result of a node's readiness and health checks."""

    ready: bool = True
    healthy: bool = True
    reasons: tuple[str, ...] = ()
    stale: str | None = None
    alone: bool = False
    """Whether the node lists no other members, apart from failed ones (status `lost`)."""
    caught_up: bool = True


class Logged(Observation):
    """A node logged a warning that data is at risk."""

    kind: NoticeKind
    text: str = ""


class Dropped(Observation):
    """A node discarded this key's tombstone and kept only its hash. Clients can't observe this."""

    key: str


class Evicted(Observation):
    """A node forgot that this key was deleted, by evicting the hash of the key's last tombstone."""

    key: str


class ProcessStarted(Observation):
    """A process started."""

    seeds: tuple[str, ...] = ()
    """The names of the node's bootstrap peers."""


class FaultKind(StrEnum):
    """The kinds of fault that a test can inject into a node or the network."""

    KILLED = "killed"
    """The process was killed. The fault lasts until the node starts again."""
    STOPPED = "stopped"
    """The process was asked to shut down. The fault lasts until the node starts again."""
    STALLED = "stalled"
    STARVED = "starved"
    """The process gets less processor time than it needs."""
    CLOCK = "clock"
    """The wall clock is `amount` seconds ahead."""
    DISK = "disk"
    """Commits fail, or their outcome is unknown."""
    WIPED = "wiped"
    """The disk was replaced by an empty one."""
    RESTORED = "restored"
    """The disk was replaced by a backup that is `amount` seconds old."""
    DAMAGED = "damaged"
    """The stored row of `key` was damaged."""
    WRONG_KEY = "wrong key"
    """The node has a different cluster key from the rest of the cluster."""
    CUT = "cut"
    """A network partition: no frames pass between the two `sides`."""
    LOSS = "loss"
    """The network loses or reorders frames."""
    SLOW = "slow"
    """The connections have limited bandwidth."""


class InjectedFault(Observation):
    """An injected fault. Faults of the network have an empty `node`."""

    kind: FaultKind
    until: float = inf
    amount: float = 0.0
    key: str = ""
    sides: tuple[frozenset[str], ...] = ()


class ClientHistory:
    """The records of one run. They must be added in chronological order."""

    def __init__(self) -> None:
        self.records: list[Observation] = []
        self._lasting: dict[tuple[str, FaultKind], list[InjectedFault]] = {}

    def add(self, record: Observation) -> None:
        """Append a record. A fault without `until` lasts until `end` is called for it."""
        self.records.append(record)
        if isinstance(record, InjectedFault) and record.until == inf:
            self._lasting.setdefault((record.node, record.kind), []).append(record)
        elif isinstance(record, ProcessStarted):
            self.end(record.at, record.node, FaultKind.KILLED, FaultKind.STOPPED)

    def end(self, at: float, node: str, *kinds: FaultKind) -> None:
        """Set the end time of this node's ongoing faults of these kinds."""
        for kind in kinds:
            for fault in self._lasting.pop((node, kind), ()):
                fault.until = at

    def about(self, key: str) -> list[str]:
        """Return a timeline of faults, health changes and events for this key, for an error."""
        lines, latest = [], dict[tuple[str, type], str]()
        for record in self.records:
            text, topic = _describe(record, key), (record.node, type(record))
            if text and not (
                isinstance(record, Read | HealthChecked) and latest.get(topic) == text
            ):
                lines.append(f"{record.at:9.3f} {record.node or 'network'} {text}")
                latest[topic] = text
        return lines


def _describe(record: Observation, key: str) -> str:  # noqa: PLR0911  # one for each kind of record
    """Describe a record in words, or return an empty string if it is irrelevant to this key."""
    match record:
        case Read() if key in record.values or key in record.unsure:
            return f"reads {record.values.get(key, 503)!r:.30}"
        case WriteInvoked() if record.key == key:
            condition = ", if absent" if record.if_absent else ", conditional" * record.conditional
            options = f"ttl {record.ttl}, copies {record.copies}{condition}"
            return f"is asked for {record.value!r:.30}, {options}"
        case WriteCompleted() if record.write.key == key:
            copies = f"acknowledges, copies {record.copies}" + ", not found" * record.not_found
            return f"refuses ({record.refused})" if record.refused else copies
        case WatchNotified() if record.key == key:
            return f"tells its watcher {record.value!r:.30}"
        case HealthChecked():
            reasons = list(map(kind_of, record.reasons))
            ready = "ready" if record.ready else "not ready"
            return f"is {ready}, mark {record.stale}, reasons {reasons}"
        case Logged():
            return f"logs {record.kind}" + f" for {key!r}" * (repr(key) in record.text)
        case Dropped() | Evicted() if record.key == key:
            return "drops the tombstone" if isinstance(record, Dropped) else "evicts the hash"
        case ProcessStarted():
            return "starts"
        case InjectedFault():
            details = record.amount, record.key, *map(sorted, record.sides)
            said = f"FAULT {record.kind} until {record.until:.3f}"
            return " ".join([said, *map(str, filter(None, details))])
    return ""
