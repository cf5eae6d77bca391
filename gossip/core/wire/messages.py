"""The types of the messages that nodes send to each other.

`decoding.decode` creates these objects from frames. They contain what the peer claimed, and the
rest of the node decides whether to trust it.
"""

from collections.abc import Iterable
from typing import Annotated, NamedTuple

import msgspec
from msgspec import Meta, Raw

from gossip.core.fields import RANGE, WIDTH
from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.core.replica.digests import CELLS, PARTS, Count, Root
from gossip.core.wire.ciphers import KEY_SIZE

_LIMITS = Limits()
AT_ONCE = 64
"""The maximum number of hash buckets in a `SketchRequest`. It limits the response to 22 kB."""
MAX_LISTED_LINKS = 64
"""The maximum number of peers in a `LinkList`. This is enough for any cluster that is small enough
to draw on the status page."""
MAX_MISSING_IDS = 100
"""The maximum number of IDs in a `MissingRequest`. That is 7 kB with generated IDs, and still fits
in a frame with IDs of the maximum length."""
MAX_HELD_IDS = 16_384
"""The maximum number of entry identifiers in `PageRequest.held`, which then takes 175 kB."""
MAX_POST_ITEMS = 500
"""The maximum number of application messages in a frame.

The receiver validates them all in one step, during which it can't do other work.
"""
MAX_TIMEOUT = 86_400_000
"""The maximum value of `PostItem.timeout`, which is one day in milliseconds.

The queries that this node sends have much shorter timeouts.
"""
MAX_POST_HOPS = 16
"""The maximum number of times that an application message is forwarded. The limit is generous
because a node normally forwards only the first copy that it receives, which may have taken a long
route."""
MAX_HOP_COUNT = 255
"""The maximum hop count in a `Keep` message. The `hops` field of a frame has the same limit."""

Element = Annotated[bytes, Meta(min_length=WIDTH, max_length=WIDTH)]
"""The 8-byte hash that identifies an entry during anti-entropy."""
Hex = Annotated[str, Meta(max_length=128, pattern=r"^([0-9a-f]{2})*\Z")]
NodeId = Annotated[str, Meta(min_length=1, max_length=_LIMITS.node_id)]
MaybeNodeId = Annotated[str, Meta(max_length=_LIMITS.node_id)]
Share = Annotated[bytes, Meta(max_length=KEY_SIZE)]
"""An ephemeral X25519 public key, used to set up the encryption of a link."""


class Roots(NamedTuple):
    """The root hashes of a node's data and member table. Each is None if it wasn't sent."""

    data: Root | None
    members: Root | None


class Body(msgspec.Struct, frozen=True):
    """Base of all message bodies."""


class Greeting(msgspec.Struct, frozen=True):
    """The fields of a `join` that are used for authentication. See `peering.admission`."""

    cluster: str = ""
    """The name of the sender's cluster."""
    node_key: str = ""
    nonce: str = ""
    """32 random bytes in hex, sent by the node that opened the connection, to authenticate."""
    to: str = ""
    """The ID of the member that the sender expects here, if it must not join any other node."""


class Join(Body, frozen=True):
    """Introduces a node.

    This is normally the sender, but legacy nodes also relay these messages.
    """

    record: PeerRecord
    """The unsigned description of the node, with the fields that legacy nodes understand."""
    row: bytes | None = None
    """The sender's signed entry in the member table, as JSON. Legacy nodes don't send this."""
    roots: Roots = Roots(None, None)
    anew: bool = False
    """Whether this link was opened to replace the older links between the two nodes."""
    greeting: Greeting = Greeting()
    timestamp: int | None = None
    """The time on the sender's clock, as Unix time in milliseconds."""


class PeerList(Body, frozen=True):
    """A list of nodes to connect to, from a legacy `peer_discovery` or `peer_announcement`."""

    records: tuple[PeerRecord, ...]
    refused: int = 0
    """The number of listed nodes that were dropped as malformed, or for having no gossip endpoint.

    If the list was too long and had to be truncated, that adds 1 to the count.
    """


class Leave(Body, frozen=True):
    """Announces that the sender is leaving the cluster."""

    rows: Entries
    """The leaving node's final signed membership entry. Empty if the sender is a legacy node."""


class Entries(Body, frozen=True):
    """The entries that a peer pushed in a `gossip`, `sync` or `rows` frame, still as raw JSON."""

    items: Iterable[bytes]
    """The entries as a tuple, or as a lazy iterator if the array is very large or malformed."""
    hops: int | None
    """How many more times gossipnode nodes may forward the entries, or None if not specified."""


class Heartbeat(Body, frozen=True):
    """A periodic message that shows that the sender is alive."""

    timestamp: int | None
    """The time on the sender's clock, as Unix time in milliseconds."""
    signed: bool = False
    """Whether a legacy node signed the heartbeat. Signing can take seconds, so `timestamp` may be
    outdated."""
    bad_address: bool = False
    """Whether the heartbeat contains a URL that Node.js might reject, which crashes a legacy
    node."""


class Cosign(Body, frozen=True):
    """A `cosign-request` or `cosign-response` between legacy nodes. This node ignores these."""


class Unknown(Body, frozen=True):
    """An unknown kind of `Exchange`, perhaps from a newer release. It is counted and ignored."""


class Envelope(msgspec.Struct, frozen=True):
    """A decoded frame: the message body, and the outer fields that all message types share."""

    sender: str
    """The frame's `from` field.

    It is empty for an `Exchange` message, whose sender is the peer at the other end of the
    connection.
    """
    id: str
    """The frame's `messageId` field. It is empty for `Exchange` messages, which have no ID."""
    ttl: int | None
    """How many more times legacy nodes may forward the frame, or None if `ttl` is missing or
    invalid."""
    body: Body
    about: str = "data"
    """The replicated set that the message refers to, `"data"` or `"members"`."""
    updates: int | None = None
    """The number of updates that the sender reports having applied."""


# Exchanges are messages between two gossipnode nodes, which legacy nodes don't use. The classes
# below define their wire format. Fields that have their default value are omitted, and bytes are
# encoded in Base64. The `rows` message, which pushes membership entries, has no class of its own
# and is decoded as `Entries`.


class Exchange(Body, frozen=True, tag_field="x", omit_defaults=True):
    """The base class of messages between two gossipnode nodes. The field `x` gives the kind."""


class Round(Exchange, frozen=True, tag="round"):
    """Starts a gossip round, with the root hashes of the sender's data and member table."""

    timestamp: Count | None = None
    """The time on the sender's clock, as Unix time in milliseconds."""
    root: Root | None = None
    mroot: Root | None = None


class RootExchange(Exchange, frozen=True, tag="root"):
    """Reports the root hash of the sender's data or member table."""

    root: Root
    answer: bool = False
    """Whether it is now the receiver's turn to pull the entries that it is missing."""
    leaving: bool = False
    """Whether the sender is shutting down.

    This asks the receiver to download any missing entries from the sender immediately. The receiver
    responds with `Pulled` only if it succeeds in storing them all.
    """


class Pulled(Exchange, frozen=True, tag="pulled"):
    """Confirms to a leaving node that the sender now has all of the leaving node's entries."""

    stored: bool = False
    """Whether the sender confirms that it has saved the leaving node's entries to disk.

    Nodes always set it. Keep the default False, because defaults are omitted from frames, and
    the receiver treats a missing field as unconfirmed.
    """


class Keep(Exchange, frozen=True, tag="keep"):
    """Pushes the entries of a write, and asks the receiver to commit them and reply with `Kept`."""

    n: Count
    """A request number, which the `Kept` response repeats."""
    entries: Annotated[tuple[Raw, ...], Meta(max_length=_LIMITS.slice_entries)]
    hops: Annotated[int, Meta(ge=0, le=MAX_HOP_COUNT)] = 0


class Kept(Exchange, frozen=True, tag="kept"):
    """The response to a `Keep` request, which says whether the entries were stored on disk."""

    n: Count
    stored: bool
    """Whether the sender confirms that it has all the requested entries on disk.

    A newer entry for the same key counts too.
    """


class SketchRequest(Exchange, frozen=True, tag="sketch-req"):
    """Requests a digest ("sketch") of the receiver's data or member table, for anti-entropy.

    Entries are divided into 256 buckets ("parts") by the hash of their key. The digest has one sum
    of entry hashes for each bucket. A finer digest divides a single bucket into 32 sums.
    """

    parts: Annotated[bytes, Meta(max_length=AT_ONCE)] = b""
    """The numbers of the hash buckets to return finer digests for, one byte each.

    If this is empty, the response has one sum for each of the 256 buckets.
    """


class Cells(Exchange, frozen=True, tag="sketch"):
    """The response to a `SketchRequest`, with a sum of entry hashes for each hash range.

    The requester compares these sums with its own to find the ranges in which the two nodes differ.
    """

    cells: Annotated[bytes, Meta(max_length=AT_ONCE * CELLS * WIDTH)]
    """The sums of the entry hashes in each hash range, encoded with `fields.pack`."""
    root: Root


class PageRequest(Exchange, frozen=True, tag="page-req"):
    """Requests the entries in these hash ranges that the sender doesn't have."""

    ranges: Annotated[bytes, Meta(min_length=RANGE, max_length=PARTS * CELLS * RANGE)]
    """The numbers of the requested hash ranges, encoded with `fields.pack` as two bytes each."""
    start: Element = b""
    """The 8-byte entry hash at which to start, normally the previous page's `EntryPage.next`."""
    held: Annotated[bytes, Meta(max_length=MAX_HELD_IDS * WIDTH)] = b""
    """The 8-byte hashes of the entries that the sender already has, encoded with `fields.pack`.

    The response omits these entries.
    """
    room: Count = 0
    """The preferred page size in bytes. No more entries are added once the page has this size.

    If this is 0 or too large, the receiver uses its own maximum page size.
    """
    after: Annotated[str, Meta(max_length=_LIMITS.key)] | None = None
    """If set, request the entries whose keys sort after this key, in key order.

    The receiver then ignores `ranges`, `start` and `held`.
    """


class EntryPage(Exchange, frozen=True, tag="page"):
    """The response to a `PageRequest`, with as many of the requested entries as fit in a page."""

    entries: Annotated[tuple[Raw, ...], Meta(max_length=_LIMITS.slice_entries)]
    next: Element = b""
    """The `PageRequest.start` value for the next page, or empty if this is the last page."""


class Ping(Exchange, frozen=True, tag="ping"):
    """A probe: the receiver responds with `Ack`."""

    target: MaybeNodeId = ""
    """In an indirect probe (SWIM's ping-req), the member that the receiver is asked to ping."""
    asker: MaybeNodeId = ""
    """The member that requested the indirect probe. The ack repeats it."""


class Ack(Exchange, frozen=True, tag="ack"):
    """Shows that the sender is alive. It responds to a `Ping`, or reports on heavy traffic."""

    target: MaybeNodeId = ""
    """If this ack relays the result of an indirect probe, the ID of the member that was probed."""
    asker: MaybeNodeId = ""
    """In an indirect probe, the member that requested the probe, copied from `Ping.asker`."""
    follows: Count = 0
    """If this ack announces a large frame, the size of that frame in bytes. Otherwise, it is 0.

    See `gossip.core.roster.slow_links`.
    """
    waiting: bool = False
    """Whether the sender is still waiting for a large or delayed frame from the receiver."""
    busy: bool = False
    """Whether large frames are saturating the sender's network, so that its responses may be
    late."""


class Eager(Exchange, frozen=True, tag="eager"):
    """Tells the peer whether the sender has chosen this link for forwarding entries."""

    chosen: bool


class LinkRequest(Exchange, frozen=True, tag="links-req"):
    """Asks the receiver which nodes it is connected to. The response is a `LinkList`."""


class LinkList(Exchange, frozen=True, tag="links"):
    """Lists the IDs of the nodes that the sender is connected to, for drawing the cluster graph.

    This is the response to a `LinkRequest`. Legacy TypeScript nodes are left out.
    """

    links: Annotated[tuple[NodeId, ...], Meta(max_length=MAX_LISTED_LINKS)]


class MissingRequest(Exchange, frozen=True, tag="missing-req"):
    """Asks a peer whether it has membership entries for the members in `ids`.

    The sender knew these members before it restarted, and hasn't received their entries since.
    """

    ids: Annotated[tuple[NodeId, ...], Meta(max_length=MAX_MISSING_IDS)]


class MissingList(Exchange, frozen=True, tag="missing"):
    """The response to a `MissingRequest`.

    It lists the requested members for which the responding node has no membership entry either.
    """

    missed: Annotated[tuple[NodeId, ...], Meta(max_length=MAX_MISSING_IDS)] = ()
    """The IDs from the `MissingRequest` of members that the responding node is also looking for.

    The responding node remembers these members from before its own restart. It hasn't received
    their membership entries since that restart.
    """
    unknown: Annotated[tuple[NodeId, ...], Meta(max_length=MAX_MISSING_IDS)] = ()
    """The requested members that the responding node doesn't know at all."""


class PostItem(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """One application message in a `Post`."""

    topic: str
    value: Raw
    reply: str = ""
    sent: Count = 0
    """For a message that expects replies (a query), when it was sent.

    This is Unix time in milliseconds on the sender's clock.
    """
    timeout: Annotated[int, Meta(ge=0, le=MAX_TIMEOUT)] = 0
    """How many milliseconds after `sent` the sender stops waiting for replies, or 0 if it
    expects none."""


class Post(Exchange, frozen=True, tag="post"):
    """A numbered frame of application messages. See `gossip.core.user_messages`.

    A frame without messages is a *trailer*. It repeats the last sequence number, so that the
    receiver can detect that the last frames were lost.
    """

    run: Count
    """Identifies one run of the sending node, and changes when that node restarts.

    The value is the sender's `PeerRecord.started`.
    """
    n: Count
    """The frame's sequence number, counted separately for each destination.

    A frame without messages repeats the previous number.
    """
    idle: Count = 0
    """Milliseconds since the previous frame that carried messages to this destination."""
    items: Annotated[tuple[Raw, ...], Meta(max_length=MAX_POST_ITEMS)] = ()
    """The `PostItem` objects, kept as raw JSON because the signature covers their exact bytes."""
    to: MaybeNodeId = ""
    """The recipient's node ID, or empty for a broadcast to all members."""
    origin: MaybeNodeId = ""
    """The ID of the node that created the frame.

    `origin`, `at`, `signature`, `hops` and `flood` are set only in signed frames, which other nodes
    can forward.
    """
    at: Count = 0
    """When the frame was sent, as Unix time in milliseconds.

    If the sender's clock is far from the median of the clocks that it knows, it uses the median.
    """
    signature: Annotated[bytes, Meta(max_length=64)] = b""
    hops: Annotated[int, Meta(ge=0, le=MAX_POST_HOPS)] = 0
    flood: bool = False
    """Whether the frame is flooded through the cluster, because some node had no route to the
    recipient."""


class Challenge(Exchange, frozen=True, tag="challenge", rename="camel"):
    """Requests a `Proof`: the receiver must authenticate."""

    id: NodeId
    node_key: Hex
    nonce: bytes
    cluster: Annotated[str, Meta(max_length=_LIMITS.text)] = ""
    """The name of the sender's cluster."""
    urls: Annotated[tuple[str, ...], Meta(max_length=8)] = ()
    """URLs at which the sender can be dialed."""
    keys: Annotated[tuple[str, ...], Meta(max_length=64)] = ()
    """The names of the cluster keys that the sender accepts."""
    share: Share = b""
    """The sender's ephemeral public key. Only the first challenge on a connection has one."""


class Proof(Exchange, frozen=True, tag="proof"):
    """Authenticates the sender.

    The node that opened the connection sends its proof in response to a `Challenge`. The other node
    then responds with its own proof.
    """

    signature: bytes = b""
    """A signature made with the sender's private key, or empty if the sender doesn't
    authenticate."""
    key: str = ""
    """The name of the cluster key that was used, or empty if none was used."""
    mac: bytes = b""
    """An HMAC of the handshake, made with the cluster key."""
    share: Share = b""
    """The ephemeral public key of the node that opened the connection.

    Only that node's first proof on a connection includes the key. Each node then encrypts every
    frame that it sends after its own proof.
    """
