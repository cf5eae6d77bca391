"""Effects: the outputs of a node, which its caller carries out.

`Node.handle` returns a list of effects. The caller must carry out each effect once, in the order of
the list, and report any results to the node as events.
"""

from enum import StrEnum

import msgspec

from gossip.core.errors import WriteRefusal
from gossip.core.machine.events import LinkId, RequestId
from gossip.core.machine.message_items import DeliveredMessage, DeliveryGap
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus


class Effect(msgspec.Struct, frozen=True):
    """Base of all effects."""


class Send(Effect, frozen=True):
    """Append one frame to the send queue of each of these links."""

    links: tuple[LinkId, ...]
    frame: bytes
    """UTF-8 JSON, which may be encrypted. It is no larger than `Limits.frame_sent`."""
    encrypted: bool = False
    """Whether the frame is encrypted, and must be sent as a binary WebSocket message. Dropping an
    encrypted frame makes the peer close the link."""


class CloseLink(Effect, frozen=True):
    """Send the queued frames, close the link with this code, and respond with `LinkClosed`."""

    link: LinkId
    code: int
    reason: str


class Dial(Effect, frozen=True):
    """Open a WebSocket to this URL, then respond once with `LinkOpened` or `DialFailed`.

    `addresses.gossip_url` has already validated the URL. The caller must resolve the host name,
    check the IP addresses with `addresses.forbidden`, and connect to one of the checked addresses
    without resolving the name again.
    """

    url: str
    loopback_allowed: bool
    """Whether the host may resolve to a loopback address, such as 127.0.0.1.

    This is allowed for bootstrap URLs, and for URLs learned from a peer on this machine. It is also
    allowed for loopback URLs that were saved before a restart.
    """


class SetTimer(Effect, frozen=True):
    """Send `TimerFired(timer, generation)` at this time. Replaces the timer of the same name."""

    timer: str
    generation: int
    at: float
    """The time at which the timer is due, in seconds on the monotonic clock."""


class Commit(Effect, frozen=True):
    """Store these entries in one transaction, then respond with `Committed` or `CommitFailed`."""

    request: RequestId
    """Identifies this commit.

    A negative ID means that a peer, rather than a local client, asked us to store the entries. In
    that case, the node emits no `Reply` effect afterwards.
    """
    entries: tuple[Entry, ...]


class StoreEntry(Effect, frozen=True):
    """Queue this entry to be written to the database.

    The caller may skip the write only if a later entry for the same key replaces it in the queue.
    """

    entry: Entry
    notified: bool = False
    """If true, don't notify watchers of this entry. Either they already consider the key deleted,
    or a `NotifyWatchers` effect follows."""


class NotifyWatchers(Effect, frozen=True):
    """Notify watchers of a change to a key, such as a committed local write or an expiry.

    This effect doesn't store anything.
    """

    entry: Entry


class ForgetEntry(Effect, frozen=True):
    """Replace a stored tombstone with its hash, unless a newer entry has overwritten it.

    A signed tombstone is kept in full instead of as a hash (see `Restored.signed`).
    """

    tombstone: Entry


class StoreSyncStatus(Effect, frozen=True):
    """Store the sync status after all queued entries, then respond with `SyncStatusStored`.

    If an earlier status is still queued, this one replaces it, and only this one is confirmed.
    """

    sync_status: SyncStatus


class HandedOver(Effect, frozen=True):
    """The response to `HandOverRequested`: the node may stop now."""


class StorePeer(Effect, frozen=True):
    """Remember this member across restarts."""

    peer: PeerRecord


class ForgetPeer(Effect, frozen=True):
    """Remove this member from the store, so that it is not dialed after a restart."""

    node_id: str


class Fetch(Effect, frozen=True):
    """`GET` this URL of a legacy node, then respond once with `Fetched`.

    The caller must resolve the host name, reject forbidden IP addresses, and connect to one of the
    checked addresses. It must not follow redirects or read more than `most` bytes.
    """

    url: str
    loopback_allowed: bool
    most: int


class Reply(Effect, frozen=True):
    """The result of a `WriteRequested` event.

    Unless `refused` is set, the writes are committed, visible to readers and queued for the peers.
    """

    request: RequestId
    entries: tuple[Entry, ...] = ()
    """The new entries, in the order of the writes.

    Two kinds of write add no entry here: the import of an outdated entry, and a delete with
    `skip_absent` set, if the key is known to have no value.
    """
    refused: WriteRefusal | None = None
    """Why the writes were rejected, as in `WriteRefused.reason`, or None if they succeeded."""
    detail: str = ""
    key: str | None = None
    """The key that caused the refusal, if one did."""
    copies: int = 1
    """If the writes succeeded, how many nodes are known to have stored them, including this one."""
    confirmed: bool = True
    """False if the entries are written, but fewer nodes confirmed them than requested."""


class Deliver(Effect, frozen=True):
    """Pass application messages to local listeners in order, including this node's own messages.

    A `DeliveryGap` among the items tells the listeners that messages may have been lost.
    """

    items: tuple[DeliveredMessage | DeliveryGap, ...]


class NoticeKind(StrEnum):
    """What a `Notice` is about."""

    PEER_JOINED = "peer_joined"
    PEER_SUSPECTED = "peer_suspected"
    PEER_REFUTED = "peer_refuted"
    PEER_LEFT = "peer_left"
    PEER_REMOVED = "peer_removed"
    """A member is now listed as lost, normally because it didn't refute a suspicion in time."""
    PEER_UPDATED = "peer_updated"
    """A member's tags have changed."""
    INPUT_REFUSED = "input_refused"
    LINK_FAULTED = "link_faulted"
    BOOTSTRAP_SILENT = "bootstrap_silent"
    OWN_URL = "own_url"
    NEW_CLUSTER = "new_cluster"
    """This node started a new cluster, because its only bootstrap peer is itself. The subject is
    that URL."""
    CLOCK_DIFFERS = "clock_differs"
    """This node's clock differs from its peers' clocks. The subject is this node's ID."""
    ID_TAKEN = "id_taken"
    SHARED_URL = "shared_url"
    """Another active member announces this node's public URL."""
    FETCH_FAILED = "fetch_failed"
    NOT_ADMITTED = "not_admitted"
    OLD_KEYS_SPREAD = "old_keys_spread"
    NOT_HANDED_OVER = "not_handed_over"


class Notice(Effect, frozen=True):
    """A line for the operator's log. Notices that messages can trigger need a rate limit."""

    kind: NoticeKind
    subject: str
    """What the notice is about, such as a node ID, a URL or a key."""
    detail: str = ""
    name: str = ""
    """The name of the member that the notice is about, if it has a name."""
    tags: dict[str, str] | None = None
    """The member's tags, for the kinds of notice that report them."""
    caused_by: NoticeKind | None = None
    """The kind of another notice that reports the same cause. A terminal shows only that one."""


class ScheduleResume(Effect, frozen=True):
    """Send `Resumed` once other queued events have had a turn, so that a long task can continue.

    If the last event was a frame, the caller must pause that frame's connection until all long
    tasks have finished. Otherwise, further frames would pile up more unfinished work.
    """
