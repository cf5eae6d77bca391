"""The message types as typed values.

`decoding.decode` makes them from bytes. A body is what was sent; the node decides whether to
believe it.
"""

from collections.abc import Iterable
from typing import Annotated, NamedTuple

import msgspec
from msgspec import Meta, Raw

from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.core.replica.digests import CELLS, PARTS, Count, Root
from gossip.core.wire.ciphers import KEY_SIZE
from gossip.core.wire.fields import RANGE, WIDTH

_LIMITS = Limits()
AT_ONCE = 64
"""Parts whose sketches one request asks for: 22 kB."""
MOST_LINKS = 64
"""Links in one response: more than a node wants in a cluster that is small enough to draw."""
MOST_MISSED = 100
"""Members that one request names: 7 kB with ids like ours, and less than a frame with any."""
MOST_NAMED = 16_384
"""Elements that one request names: 175 kB."""
MOST_POSTED = 500
"""Messages of users in one frame, which a node checks without a pause."""
LONGEST_TIMEOUT = 86_400_000
"""Milliseconds that the sender of a query may give as its timeout: far more than ours do."""
MOST_HOPS = 16
"""Nodes that may forward such a frame one after another. Each forwards only its first copy, which
may have come a long way round."""
MOST_TTL = 255
"""Hops of an entry, as in an envelope."""

Element = Annotated[bytes, Meta(min_length=WIDTH, max_length=WIDTH)]
Hex = Annotated[str, Meta(max_length=128, pattern=r"^([0-9a-f]{2})*\Z")]
NodeId = Annotated[str, Meta(min_length=1, max_length=_LIMITS.node_id)]
MaybeNodeId = Annotated[str, Meta(max_length=_LIMITS.node_id)]
Share = Annotated[bytes, Meta(max_length=KEY_SIZE)]
"""A fresh public X25519 key."""


class Roots(NamedTuple):
    """The roots of a node's two sets; None for one that it did not send."""

    data: Root | None
    members: Root | None


class Body(msgspec.Struct, frozen=True):
    """Base of all message bodies."""


class Greeting(msgspec.Struct, frozen=True):
    """The part of a `join` that is for admission (`members.admission`)."""

    cluster: str = ""
    """The name of the sender's cluster."""
    node_key: str = ""
    nonce: str = ""
    """32 random bytes in hexadecimal digits, from a sender that can prove itself."""


class Join(Body, frozen=True):
    """The description of the sender, or of the node whose `join` was relayed."""

    record: PeerRecord
    """The fields that legacy nodes know."""
    row: bytes | None = None
    """The sender's row in the member table, as text: only native nodes have one."""
    roots: Roots = Roots(None, None)
    anew: bool = False
    """The sender gave up its other links to us, and this one replaces them."""
    greeting: Greeting = Greeting()
    timestamp: int | None = None
    """Milliseconds of the sender's clock."""


class PeerList(Body, frozen=True):
    """`peer_discovery` or `peer_announcement`: nodes to dial, from or for legacy nodes."""

    records: tuple[PeerRecord, ...]
    refused: int = 0
    """Records left out because they were malformed or too many; the rest of a very long list is not
    counted."""


class Leave(Body, frozen=True):
    """The sender leaves the cluster."""

    rows: "Entries"
    """The signed row that announces the departure. It is empty if the sender is a legacy node."""


class Entries(Body, frozen=True):
    """One update (`gossip`), many (`sync` array) or rows (`x: rows`), each still as JSON text."""

    items: Iterable[bytes]
    """A tuple, or for a long or malformed array an iterable that finds them one by one."""
    hops: int | None
    """Hops left among native nodes; None if the sender gave none."""


class Heartbeat(Body, frozen=True):
    """The sender is alive."""

    timestamp: int | None
    """Milliseconds of the sender's clock."""
    signed: bool = False
    """It was stamped before it was signed, which may have taken seconds."""
    bad_address: bool = False
    """It names an endpoint that Node.js may not take."""


class Cosign(Body, frozen=True):
    """`cosign-request` or `cosign-response`, which concern only signers."""


class Unknown(Body, frozen=True):
    """An exchange of a newer version. It is ignored and counted."""


class Envelope(msgspec.Struct, frozen=True):
    """One valid frame."""

    sender: str
    """The envelope's `from`; empty in an exchange, which is between the two ends of a link."""
    id: str
    """Empty in an exchange as well."""
    ttl: int | None
    """Hops left, as sent; None unless that is an integer in 0 … 255."""
    body: Body
    about: str = "data"
    """The set that it is about."""
    updates: int | None = None
    """Updates that the sender has applied, by its own count."""


# Exchanges: messages between the two ends of a link of native nodes. Each is defined only here,
# except `rows`, which is `Entries`. It is sent as its fields, without those that have their default
# value. Bytes become Base64.


class Exchange(Body, frozen=True, tag_field="x", omit_defaults=True):
    """Base of all exchanges. `x` says which one it is."""


class Round(Exchange, frozen=True, tag="round"):
    """The sender starts a round, and sends its roots."""

    timestamp: Count | None = None
    """Milliseconds of the sender's clock."""
    root: Root | None = None
    mroot: Root | None = None


class RootExchange(Exchange, frozen=True, tag="root"):
    """The root of the sender's set."""

    root: Root
    answer: bool = False
    """Whether the receiver should pull now."""
    leaving: bool = False
    """The sender is about to stop: the receiver pulls at once, and responds with
    `Pulled`."""


class Pulled(Exchange, frozen=True, tag="pulled"):
    """The sender has all entries of the receiver, which is about to stop."""

    stored: bool = False
    """They are on its disk. Earlier releases respond before that, and do not say it."""


class Keep(Exchange, frozen=True, tag="keep"):
    """Pushes entries of a write, which the receiver stores at once and confirms with `Kept`."""

    n: Count
    """The number of this frame, which returns in the response."""
    entries: Annotated[tuple[Raw, ...], Meta(max_length=_LIMITS.slice_entries)]
    hops: Annotated[int, Meta(ge=0, le=MOST_TTL)] = 0


class Kept(Exchange, frozen=True, tag="kept"):
    """The response to a `Keep`."""

    n: Count
    stored: bool
    """Whether all its entries, or greater ones, are on the sender's disk."""


class SketchRequest(Exchange, frozen=True, tag="sketch-req"):
    """Requests the sketch of the receiver's set, or those of some of its parts."""

    parts: Annotated[bytes, Meta(max_length=AT_ONCE)] = b""
    """The number of each part in one byte; empty: the whole set."""


class Cells(Exchange, frozen=True, tag="sketch"):
    """The sketch of the sender's set, or those of some of its parts."""

    cells: Annotated[bytes, Meta(max_length=AT_ONCE * CELLS * WIDTH)]
    """Packed."""
    root: Root


class PageRequest(Exchange, frozen=True, tag="page-req"):
    """Requests the entries in these ranges that the sender lacks."""

    ranges: Annotated[bytes, Meta(min_length=RANGE, max_length=PARTS * CELLS * RANGE)]
    """Packed."""
    start: Element = b""
    """The first element to send."""
    held: Annotated[bytes, Meta(max_length=MOST_NAMED * WIDTH)] = b""
    """Elements that the sender has and does not need, packed."""
    room: Count = 0
    """The page is to end with the entry that fills so many bytes; 0: the receiver decides."""
    after: Annotated[str, Meta(max_length=_LIMITS.key)] | None = None
    """Requests instead all entries whose keys follow this one, in the order of their keys."""


class EntryPage(Exchange, frozen=True, tag="page"):
    """The entries that were requested, as many as fit into a frame."""

    entries: Annotated[tuple[Raw, ...], Meta(max_length=_LIMITS.slice_entries)]
    next: Element = b""
    """The element with which the next page begins; empty at the end."""


class Ping(Exchange, frozen=True, tag="ping"):
    """A probe: the receiver responds with `Ack`."""

    target: MaybeNodeId = ""
    """An indirect probe (SWIM's ping-req): the receiver pings this member, and relays its ack."""
    asker: MaybeNodeId = ""
    """The member that requested the indirect probe. The ack repeats it."""


class Ack(Exchange, frozen=True, tag="ack"):
    """The sender is alive."""

    target: MaybeNodeId = ""
    """This member has acked the sender's ping."""
    asker: MaybeNodeId = ""
    """See `Ping`."""
    follows: Count = 0
    """Bytes of the sender's next frame, which is long (`members.slow_links`)."""
    waiting: bool = False
    """The sender has been waiting for a long frame of the receiver."""
    busy: bool = False
    """Long frames saturate the sender's network, so its next responses may be late."""


class Eager(Exchange, frozen=True, tag="eager"):
    """Whether the sender has chosen this link for forwarded entries."""

    chosen: bool


class LinkRequest(Exchange, frozen=True, tag="links-req"):
    """Requests the receiver's `LinkList`."""


class LinkList(Exchange, frozen=True, tag="links"):
    """Ids of the native members that the sender is linked to."""

    links: Annotated[tuple[NodeId, ...], Meta(max_length=MOST_LINKS)]


class MissingRequest(Exchange, frozen=True, tag="missing-req"):
    """Asks about members of the sender's last run for which it has found no row."""

    ids: Annotated[tuple[NodeId, ...], Meta(max_length=MOST_MISSED)]


class MissingList(Exchange, frozen=True, tag="missing"):
    """Those of the members in question for which the sender has no row either."""

    missed: Annotated[tuple[NodeId, ...], Meta(max_length=MOST_MISSED)] = ()
    """It has them from its own last run."""
    unknown: Annotated[tuple[NodeId, ...], Meta(max_length=MOST_MISSED)] = ()


class PostItem(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """One message of a user in a `Post`."""

    topic: str
    value: Raw
    reply: str = ""
    sent: Count = 0
    """For a query, milliseconds of the sender's clock."""
    timeout: Annotated[int, Meta(ge=0, le=LONGEST_TIMEOUT)] = 0
    """Milliseconds for which the sender of the query waits from then on. Earlier releases do not
    say."""


class Post(Exchange, frozen=True, tag="post"):
    """Messages of users; without any, a trailer (`gossip.core.user_messages`)."""

    run: Count
    """`started` in the record of the sender."""
    n: Count
    """The number of this frame for its destination; in a trailer, that of the last one."""
    idle: Count = 0
    """Milliseconds since the last frame with messages for this destination."""
    items: Annotated[tuple[Raw, ...], Meta(max_length=MOST_POSTED)] = ()
    """Each is a `PostItem`. They stay text, which the signature covers."""
    to: MaybeNodeId = ""
    """Empty: all members."""
    origin: MaybeNodeId = ""
    """The sender, in a frame that others forward. Only such a frame has the following fields."""
    at: Count = 0
    """Milliseconds of the majority's clocks when it was sent."""
    signature: Annotated[bytes, Meta(max_length=64)] = b""
    hops: Annotated[int, Meta(ge=0, le=MOST_HOPS)] = 0
    flood: bool = False
    """A node on its way knew no way to `to`."""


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
    """Names of the cluster keys that it accepts."""
    share: Share = b""
    """Offers to encrypt the link. Only the first challenge on a link has one."""


class Proof(Exchange, frozen=True, tag="proof"):
    """The response to a challenge, or to a proof."""

    signature: bytes = b""
    """With the node key; empty: the sender proves nothing."""
    key: str = ""
    """The name of the cluster key; empty: the sender has none that the other end named."""
    mac: bytes = b""
    """The HMAC with that key."""
    share: Share = b""
    """Of a dialer that takes the offer. Each end encrypts all that follows its proof."""
