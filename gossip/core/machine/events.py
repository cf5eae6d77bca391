"""Events: the inputs of a node.

Events are immutable values. The caller creates them in the order in which things happened, and
passes each to `Node.handle` with the current instant.
"""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple, NewType

import msgspec

from gossip.core.machine.message_items import Outgoing
from gossip.core.members.record import PeerRecord
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.trust.admission_rules import Rules

LinkId = NewType("LinkId", int)
"""Identifies a connection. The caller assigns increasing numbers, and never reuses one."""

RequestId = NewType("RequestId", int)
"""Identifies a batch of writes. The caller numbers the batches of local clients, and must not reuse
a number. Negative numbers are reserved for the commits that peers request."""

Copies = int | Literal["all"]
"""How many nodes must store a write before it is acknowledged, including the local node.

`"all"` means every member that hasn't left, except legacy nodes.
"""

KEEP_EXPIRY: Final = 0
"""A special value for `KeyWrite.lifetime` that keeps the key's current expiry time."""


class Instant(NamedTuple):
    """The time of an event, on both the monotonic clock and the wall clock."""

    monotonic: float
    """Seconds on a clock that never goes backwards. Used for timers and most timeouts."""
    wall: int
    """Unix time in milliseconds, which can jump. Used for versions, timestamps and the expiry times
    that nodes share."""


class Event(msgspec.Struct, frozen=True):
    """Base of all events."""


class Restored(Event, frozen=True):
    """Entries were loaded from the store. May come several times, but only before `Started`."""

    entries: tuple[Entry, ...]
    hashes: bytes = b""
    """The packed hashes of discarded tombstones, oldest first. See `replica.tombstone_hashes`."""
    signed: tuple[Entry, ...] = ()
    """Discarded signed tombstones, oldest first. They are kept in full instead of as hashes."""


class Started(Event, frozen=True):
    """The stored state is loaded, and the node may begin to send."""

    incarnation: int
    """A number that increases with each start of this node. The caller must already have stored
    it."""
    peers: tuple[PeerRecord, ...] = ()
    """The members that were stored before the restart."""
    sync_status: SyncStatus = SyncStatus()
    damaged: tuple[str, ...] = ()
    """Keys whose database rows were corrupt, and that have no valid entry yet."""


class LinkOpened(Event, frozen=True):
    """A WebSocket connection is open in both directions."""

    link: LinkId
    dialed: str | None = None
    """The URL, exactly as in the `Dial` effect that led here; None for an accepted connection."""
    remote_is_loopback: bool = False
    tls: bool = False
    """Whether the connection uses TLS, up to this node or its proxy. This is only reported to the
    operator, and never used for security decisions."""
    only_address: str | None = None
    """The IP address of the dialed host name, if it has exactly one."""


class DialFailed(Event, frozen=True):
    """The connection attempt that a `Dial` effect requested has failed."""

    url: str
    refused: bool
    """Whether the host refused the connection, which shows that nothing listens there."""
    detail: str = ""
    """A human-readable cause, such as an unknown host name, a bad certificate or an HTTP status."""


class Fetched(Event, frozen=True):
    """The response to a `Fetch` effect."""

    url: str
    body: bytes | None
    """The response body, or None if the request failed, the status wasn't 200, or the body was too
    large."""
    detail: str = ""
    """A human-readable explanation if `body` is None."""


class FrameReceived(Event, frozen=True):
    """A complete WebSocket message arrived. `data` is its unmodified text or bytes."""

    link: LinkId
    data: str | bytes


class LinkClosed(Event, frozen=True):
    """The connection has closed. This is the last event for this link."""

    link: LinkId
    code: int | None = None
    """The close code received or sent; None if the connection broke without one."""


class LinkBlocked(Event, frozen=True):
    """The link's send buffer is full. The node holds back its pushes until `LinkWritable`."""

    link: LinkId


class LinkWritable(Event, frozen=True):
    """The send buffer of a blocked link has room again."""

    link: LinkId


class TimerFired(Event, frozen=True):
    """A timer from a `SetTimer` effect is due. The node ignores timers that it has replaced."""

    timer: str
    generation: int


class Resumed(Event, frozen=True):
    """The response to `ScheduleResume`, which lets a long task continue."""


class KeyWrite(msgspec.Struct, frozen=True, gc=False):
    """A write to one key. `raw` is JSON from `canonical_json.normalise`, or None for a delete."""

    key: str
    raw: bytes | None
    only_if: Condition | None = None
    lifetime: int | None = None
    """Milliseconds until the entry expires, `KEEP_EXPIRY`, or None if it never expires."""
    skip_absent: bool = False
    """If true, the reply has no entry for the delete of a key that is known to have no value."""

    @classmethod
    def delete(cls, key: str, only_if: Condition | None = None) -> KeyWrite:
        """Return the write for a client's request to delete a key.

        An unconditional delete stores a tombstone even if the key is missing, because an earlier
        write may still be on its way from another node. A conditional delete of a missing key
        doesn't, because its condition is checked only against this node's data.
        """
        return cls(key, None, only_if, skip_absent=True)


def batch_size(writes: Iterable[KeyWrite | Entry]) -> int:
    """Return the total size of the keys and values, to compare with `Limits.batch_bytes`."""
    return sum(len(write.key.encode()) + len(write.raw or b"") for write in writes)


class WriteRequested(Event, frozen=True):
    """A local client writes one or more distinct keys atomically.

    A `KeyWrite` is given a new version. An `Entry` is merged with the version that it already has.
    """

    request: RequestId
    writes: tuple[KeyWrite | Entry, ...]
    copies: Copies = 1


class Committed(Event, frozen=True):
    """These `Commit` effects are on disk.

    They are listed in the order in which they were issued.
    """

    requests: tuple[RequestId, ...]


class CommitFailed(Event, frozen=True):
    """These `Commit` effects were rolled back; nothing of them is stored."""

    requests: tuple[RequestId, ...]
    detail: str


class SendRequested(Event, frozen=True):
    """Local clients ask the node to send these application messages, in order.

    Several messages to the same recipient may travel in one frame. The node drops messages that it
    can't send, so the caller should first check the recipient with `Node.unreachable`. The caller
    should also wait while both `Node.congested` and `Node.must_wait` are true.
    """

    messages: tuple[Outgoing, ...]


class TagRequested(Event, frozen=True):
    """A local client sets a tag on this node, or removes the tag if `value` is None."""

    name: str
    value: str | None
    lifetime: int | None = None
    """Milliseconds until the tag expires, or None to keep it until it is removed."""


class SyncStatusStored(Event, frozen=True):
    """This sync status is on disk, and so are all entries that were queued before it."""

    sync_status: SyncStatus
    """The same object that was passed in `StoreSyncStatus`, not a copy.

    Several equal statuses may be waiting to be saved, so `Handover` uses `is` to tell them apart.
    """


class ForgetRequested(Event, frozen=True):
    """An operator removes a member from the member table. Ignored if the member still responds."""

    node_id: str


class LinksWanted(Event, frozen=True):
    """A user is viewing the cluster topology, so the node may ask peers for their connections."""


class RulesChanged(Event, frozen=True):
    """An operator changed the admission rules."""

    rules: Rules


class HandOverRequested(Event, frozen=True):
    """The node is about to stop, so a peer should download any entries that only this node has.

    The node responds with the `HandedOver` effect.
    """


class StopRequested(Event, frozen=True):
    """Leave the cluster.

    Afterwards, the node rejects new writes. The only other events that it handles are closed links
    and the results of commits.
    """
