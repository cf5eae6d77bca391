"""Encodes messages as frames, with the fields in the same order as legacy nodes write them."""

from collections.abc import Callable, Iterable, Iterator
from random import Random
from typing import Any

from msgspec import UNSET, Raw
from msgspec.structs import asdict

from gossip.core.fields import WireEntry, WireJoin, WireRecord, to_json
from gossip.core.limits import Limits
from gossip.core.members.addresses import node_js_takes
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.wire.messages import Exchange, Greeting, Roots


class Encoder:
    """Encodes the frame types that legacy nodes also use, and gives each frame a unique ID.

    Messages that only gossipnode nodes understand (exchanges) are encoded by `framed` instead.
    """

    def __init__(
        self, node_id: str, page_size: int, rng: Random, stamp: Callable[[], tuple[int, int]]
    ) -> None:
        """Create an encoder.

        `page_size` is the size in bytes above which a list is split into several frames.

        `rng` makes the message IDs unpredictable, so that another node can't use an ID first and
        have our frame dropped as a duplicate. `stamp` returns the Unix time in milliseconds, and
        the number of updates that this node has applied.
        """
        self._page_size = page_size
        self._rng = rng
        self._stamp = stamp
        self._own_id = f"{rng.getrandbits(48):012x}-"
        self._count = 0
        self.last_id = ""
        """Message id of the newest frame."""
        self._from = b',"from":' + to_json(node_id) + b',"data":'

    def is_own(self, message_id: str) -> bool:
        """Whether this encoder generated the message ID."""
        return message_id.startswith(self._own_id)

    def _frame(self, kind: bytes, data: bytes, ttl: int = 0, hops: int | None = None) -> bytes:
        self._count += 1
        # Padded, so that ids sort in the order of the frames.
        self.last_id = f"{self._own_id}{self._count:08x}{self._rng.getrandbits(40):010x}"
        now, updates = self._stamp()
        tail = b"" if hops is None else b',"hops":%d' % hops
        envelope = b'{"type":"%b"%b%b,"timestamp":%d,"ttl":%d,"messageId":"%b","version":%d%b}'
        fields = kind, self._from, data, now, ttl, self.last_id.encode(), updates, tail
        return envelope % fields

    def greeting(self, me: PeerRecord, greeting: Greeting) -> bytes:
        """Return the minimal `join` that is sent before authentication.

        It has the authentication fields, and this node's ID, URL, name and capabilities. That is
        enough for the peer to identify this node in its log if it rejects the connection.
        """
        fields = WireJoin(
            node_id=me.node_id,
            gossip_endpoint=_legacy_safe(me.gossip_endpoint),
            capabilities=me.capabilities,
            name=me.name,
            **asdict(greeting),
        )
        return self._frame(b"join", to_json(fields))

    def join(
        self, me: PeerRecord, row: Entry, roots: Roots, greeting: Greeting, *, anew: bool
    ) -> bytes:
        """Return the full `join`, with our description, membership entry and root hashes."""
        fields = WireJoin(
            node_id=me.node_id,
            **_description(me),
            name=me.name,
            status="active",
            row=Raw(encode_entry(row)),
            anew=anew,
            **asdict(greeting),
            root=roots.data,
            mroot=roots.members,
        )
        return self._frame(b"join", to_json(fields))

    def discovery(self, records: Iterable[PeerRecord]) -> Iterator[bytes]:
        """Yield `peer_discovery` frames that list these nodes for a legacy peer.

        Nodes are left out if they have no URL that a legacy node can connect to.
        """
        dialable = (each for each in records if _legacy_safe(each.gossip_endpoint))
        named = (to_json(WireRecord(id=each.node_id, **_description(each))) for each in dialable)
        for page in pages(named, self._page_size):
            yield self._frame(b"join", b'{"type":"peer_discovery","peers":[%b]}' % b",".join(page))

    def leave(self, ttl: int) -> bytes:
        """Return the `leave` frame for legacy peers."""
        return self._frame(b"leave", b'{"reason":"shutdown"}', ttl)

    def signed_leave(self, row: Entry, hops: int) -> bytes:
        """Return the `leave` frame for non-legacy peers, with our final signed membership entry."""
        return self._frame(b"leave", b'{"row":%b}' % encode_entry(row), hops=hops)

    def heartbeat(self, ttl: int = 1) -> bytes:
        """Return a `heartbeat` frame.

        The default `ttl` of 1 is for legacy nodes, which read the frame's `data` and forward the
        frame once. For gossipnode peers, pass `ttl=0`, which also leaves `data` empty.
        """
        now, updates = self._stamp()
        data = {"timestamp": now, "status": "active", "version": updates} if ttl else {}
        return self._frame(b"heartbeat", to_json(data), ttl)

    def gossip(self, entry: bytes, hops: int | None) -> bytes:
        """Return a `gossip` frame that pushes one entry."""
        return self._frame(b"gossip", entry, hops=hops)

    def sync(self, entries: Iterable[bytes], hops: int | None) -> Iterator[bytes]:
        """Yield `sync` frames that push these entries, each within the frame size limit."""
        for page in pages(entries, self._page_size):
            yield self._frame(b"sync", b"[%b]" % b",".join(page), hops=hops)


# Exchanges are messages between two gossipnode nodes. Their frames omit the fields that the
# connection already implies, such as the sender.


def framed(exchange: Exchange, about: str = "data") -> bytes:
    """Encode a message for another gossipnode node as a frame.

    `about` is the replicated set that the message refers to, `"data"` or `"members"`.
    """
    data = to_json(exchange)
    if about != "data":
        data = b'{"set":"%b",%b' % (about.encode(), data[1:])
    return b'{"type":"sync","data":%b,"ttl":0}' % data


def rows(entries: Iterable[bytes], hops: int | None, limits: Limits) -> Iterator[bytes]:
    """Yield frames that push these member table entries to non-legacy peers."""
    tail = b"" if hops is None else b',"hops":%d' % hops
    for page in pages(entries, limits.frame_sent):
        data = b'{"x":"rows","entries":[%b]}' % b",".join(page)
        yield b'{"type":"sync","data":%b,"ttl":0%b}' % (data, tail)


# Parts of frames


def encode_entry(entry: Entry) -> bytes:
    """Encode one entry. A tombstone has no `value`."""
    value = UNSET if entry.raw is None else Raw(entry.raw)
    deleted = entry.raw is None
    return to_json(
        WireEntry(
            entry.key,
            value,
            entry.version,
            entry.timestamp or None,
            entry.origin,
            deleted,
            entry.expires_at,
            entry.signature,
        )
    )


def _description(record: PeerRecord) -> dict[str, Any]:
    """Return the fields of a record that legacy nodes understand, except for the node ID."""
    return {
        "public_key": record.public_key,
        "api_endpoint": _legacy_safe(record.api_endpoint),
        "gossip_endpoint": _legacy_safe(record.gossip_endpoint),
        "region": record.region,
        "capabilities": record.capabilities,
        "version": record.version,
    }


def _legacy_safe(url: str | None) -> str | None:
    """Return the URL, or None if Node.js might reject it, which would crash a legacy node."""
    return url if url and node_js_takes(url) else None


def pages(items: Iterable[bytes], most: int) -> Iterator[list[bytes]]:
    """Split items into lists that each fit in a frame of `most` bytes, including the envelope.

    A single item always fits, because the limits on keys and values are far below the frame size.
    """
    room = most - 2_048
    page: list[bytes] = []
    size = 0
    for item in items:
        if page and (size + len(item) + 1 > room):
            yield page
            page, size = [], 0
        page.append(item)
        size += len(item) + 1
    if page:
        yield page
