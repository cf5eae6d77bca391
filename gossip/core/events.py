"""Events: the inputs of a node.

Events are immutable values. The caller creates them in the order in which things happened, and
passes each to `Node.handle` with the current instant.
"""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple, NewType, TypeAlias

import msgspec

from gossip.core.members.admission_rules import Rules
from gossip.core.members.record import PeerRecord
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.user_messages import Outgoing

LinkId = NewType("LinkId", int)
"""One connection, dialed or accepted. The caller assigns increasing numbers, each only once."""

RequestId = NewType("RequestId", int)
"""One batch of local writes that a client waits for. The caller assigns each number only once,
and no negative ones."""

Copies: TypeAlias = int | Literal["all"]
"""How many nodes must store a write before it is acknowledged, including the local node.

`"all"` means every active member except TypeScript nodes.
"""

KEEP_EXPIRY: Final = 0
"""A lifetime that keeps the expiry of the entry that the write replaces."""


class Instant(NamedTuple):
    """The time of an event, by both clocks of the host."""

    monotonic: float
    """Seconds; never goes back. Measures all intervals and time-outs."""
    wall: int
    """Milliseconds since the epoch; may jump. Versions and time stamps come from it."""


class Event(msgspec.Struct, frozen=True):
    """Base of all events."""


class Restored(Event, frozen=True):
    """Entries were loaded from the store. May come several times, but only before `Started`."""

    entries: tuple[Entry, ...]
    hashes: bytes = b""
    """Records of dropped tombstones (`tombstone_hashes`), oldest first."""
    signed: tuple[Entry, ...] = ()
    """Dropped tombstones that were kept whole, oldest first."""


class Started(Event, frozen=True):
    """The port is bound and the state is loaded: the node may begin to send."""

    incarnation: int
    """Persisted before this event, and greater than at any earlier start of this node."""
    peers: tuple[PeerRecord, ...] = ()
    """Members that an earlier run stored."""
    sync_status: SyncStatus = SyncStatus()
    damaged: tuple[str, ...] = ()
    """Keys whose stored rows were damaged, and that have no valid entry yet."""


class LinkOpened(Event, frozen=True):
    """A WebSocket connection is open in both directions."""

    link: LinkId
    dialed: str | None = None
    """The URL, exactly as in the `Dial` effect that led here; None for an accepted connection."""
    remote_is_loopback: bool = False
    tls: bool = False
    """Whether TLS carries it, to this node or to its proxy. It is only shown, never relied on."""


class DialFailed(Event, frozen=True):
    """A `Dial` effect led to no connection."""

    url: str
    refused: bool
    """Whether the host refused the connection, which shows that nothing listens there."""
    detail: str = ""
    """The cause, for people: connection refused, unknown name, bad certificate, HTTP status."""


class Fetched(Event, frozen=True):
    """The response to a `Fetch` effect."""

    url: str
    body: bytes | None
    """None if no response came, its status was not 200, or it was too large."""
    detail: str = ""
    """Why there is no body, for people."""


class FrameReceived(Event, frozen=True):
    """One complete WebSocket message, text or binary, as it came."""

    link: LinkId
    data: str | bytes


class LinkClosed(Event, frozen=True):
    """The connection is gone. No further event names this link."""

    link: LinkId
    code: int | None = None
    """The close code received or sent; None if the connection broke without one."""


class LinkBlocked(Event, frozen=True):
    """This link does not drain: send no data on it until `LinkWritable`."""

    link: LinkId


class LinkWritable(Event, frozen=True):
    """A blocked link drains again."""

    link: LinkId


class TimerFired(Event, frozen=True):
    """The time of a `SetTimer` effect has come. The node ignores a timer that it has replaced."""

    timer: str
    generation: int


class Resumed(Event, frozen=True):
    """The response to `ScheduleResume`, after the other queued events were handled."""


class KeyWrite(msgspec.Struct, frozen=True, gc=False):
    """A write of one key (`value` is JSON from `values.normalise`), or its delete (None).

    Web processes send this structure to their worker, which may run another release during an
    upgrade. The receiver ignores fields that it doesn't know and uses the default for fields that
    are missing. Therefore, don't change the meaning or the default of a field.
    """

    key: str
    value: bytes | None
    only_if: Condition | None = None
    lifetime: int | None = None
    """Milliseconds until the entry expires, or `KEEP_EXPIRY`; None: it does not."""
    skip_absent: bool = False
    """If true, deleting a key that has no value adds no entry to the reply. It doesn't write a
    tombstone either, unless `tombstone_absent` is set."""
    tombstone_absent: bool = False
    """If true, a delete that `skip_absent` omits from the reply still writes a tombstone. Workers
    up to release 0.8.0 ignore this field, so they send the same reply without writing one."""

    @classmethod
    def delete(cls, key: str, only_if: Condition | None = None) -> "KeyWrite":
        """Return the write for a client's request to delete a key.

        An unconditional delete writes a tombstone even if the key is missing, because an earlier
        write may still be on its way from another node. A conditional delete applies only to the
        entry that this node has.
        """
        return cls(key, None, only_if, skip_absent=True, tombstone_absent=only_if is None)


def batch_size(writes: Iterable[KeyWrite | Entry]) -> int:
    """Return the bytes of the keys and values, which `Limits.batch_bytes` bounds."""
    return sum(len(write.key.encode()) + len(write.value or b"") for write in writes)


class WriteRequested(Event, frozen=True):
    """A local client writes different keys, all or none. An `Entry` is merged as it is."""

    request: RequestId
    writes: tuple[KeyWrite | Entry, ...]
    copies: Copies = 1


class Committed(Event, frozen=True):
    """These `Commit` effects are durable, in the order of the effects."""

    requests: tuple[RequestId, ...]


class CommitFailed(Event, frozen=True):
    """These `Commit` effects were rolled back; nothing of them is stored."""

    requests: tuple[RequestId, ...]
    detail: str


class SendRequested(Event, frozen=True):
    """Local clients send messages, in this order. Those for one destination share frames.

    Check `Node.unreachable` first, and wait while `Node.congested`: the node drops what it cannot
    send.
    """

    messages: tuple[Outgoing, ...]


class TagRequested(Event, frozen=True):
    """A local client sets a tag of this node, or removes it (None)."""

    name: str
    value: str | None
    lifetime: int | None = None
    """Milliseconds until the tag ends; None: it lasts as long as the process."""


class SyncStatusStored(Event, frozen=True):
    """This sync status is durable, and so are all entries that were to be stored before it."""

    sync_status: SyncStatus
    """The very object from `StoreSyncStatus`. The node compares by identity, because several equal
    ones may be pending."""


class ForgetRequested(Event, frozen=True):
    """An operator removes a member from the table. Ignored while it is responsive."""

    node_id: str


class LinksWanted(Event, frozen=True):
    """A user views the cluster topology: request the link lists of the peers."""


class RulesChanged(Event, frozen=True):
    """An operator changed the admission rules."""

    rules: Rules


class HandOverRequested(Event, frozen=True):
    """The node is about to stop: let a peer fetch what only this node has. `HandedOver` follows."""


class StopRequested(Event, frozen=True):
    """Leave the cluster. Later events are ignored, except closed links and local writes."""
