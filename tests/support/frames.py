"""Frames of native and of legacy nodes."""

import json
from base64 import b64encode
from collections.abc import Iterable
from hashlib import sha256
from itertools import count
from typing import Any

from gossip.core.members.record import NATIVE, NodeKey, PeerRecord
from gossip.core.replica.digests import PARTS
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.fields import RANGE, pack, to_json

WALL = 1_795_327_401_824
"""Milliseconds: the wall clock at the beginning of a test."""

Frame = dict[str, Any]

_message_numbers = count(1)


def message(kind: str, sender: str, data: object, ttl: object = 0, **extra: Any) -> Frame:
    """An envelope with a new message id."""
    fields = {
        "type": kind,
        "from": sender,
        "data": data,
        "timestamp": WALL,
        "ttl": ttl,
        "messageId": f"m{next(_message_numbers)}",
        "version": 1,
    }
    return fields | extra


def endpoint(node_id: str) -> str:
    """The default gossip endpoint of the peer with this id."""
    return f"ws://{node_id}.example:3001/ws"


MOVED = "ws://elsewhere.example:3001/ws"
"""The gossip endpoint of a peer that moved."""


def key_of(node_id: str) -> NodeKey:
    """The key of the node with this id."""
    return NodeKey(sha256(node_id.encode()).digest())


def record(node_id: str, **changes: Any) -> PeerRecord:
    """The record of a native node."""
    fields = {
        "node_id": node_id,
        "node_key": key_of(node_id).public,
        "public_key": "0xpub",
        "api_endpoint": f"http://{node_id}.example:3001",
        "gossip_endpoint": endpoint(node_id),
        "region": "local",
        "capabilities": (NATIVE,),
        "version": "1.0.0",
        "incarnation": WALL,
    }
    return PeerRecord(**(fields | changes))


def row(
    said: PeerRecord | str, verdict: int = 0, until: int | None = None, key: NodeKey | None = None
) -> Entry:
    """The row of a member: its signed record and a verdict."""
    said = record(said) if isinstance(said, str) else said
    sealed = to_json((key or key_of(said.node_id)).seal(said))
    return Entry(said.node_id, 4 * said.incarnation + verdict, sealed, until or said.left, WALL)


def rows(*members: Entry, hops: int = 0) -> Frame:
    """A frame with rows of members."""
    return exchange("", "rows", entries=[wire(member) for member in members]) | {"hops": hops}


def join(node_id: str, *, ttl: object = 0, anew: bool = False, **changes: Any) -> Frame:
    """The `join` of a native node; `changes` are fields of its record."""
    said = record(node_id, **changes)
    data = {
        "nodeId": node_id,
        "publicKey": said.public_key,
        "apiEndpoint": said.api_endpoint,
        "gossipEndpoint": said.gossip_endpoint,
        "region": said.region,
        "capabilities": list(said.capabilities),
        "version": said.version,
        "status": "active",
        "row": wire(row(said)),
    }
    return message("join", node_id, data | ({"anew": True} if anew else {}), ttl)


def legacy_join(node_id: str, *, ttl: object = 0, **changes: Any) -> Frame:
    """The `join` of a legacy node."""
    data = {
        "nodeId": node_id,
        "publicKey": "0xpub",
        "apiEndpoint": f"http://{node_id}.example:3001",
        "gossipEndpoint": endpoint(node_id),
        "region": "local",
        "capabilities": ["bls-signing", "message-aggregation"],
        "version": "1.0.0",
        "status": "active",
    }
    return message("join", node_id, data | changes, ttl)


def names(sender: str, node_ids: Iterable[str], **changes: Any) -> Frame:
    """The `peer_discovery` of a legacy node."""
    peers = [{"id": id_, "gossipEndpoint": endpoint(id_)} | changes for id_ in node_ids]
    return message("join", sender, {"type": "peer_discovery", "peers": peers})


def heartbeat(sender: str, *, timestamp: int = WALL, ttl: int = 0, **roots: Any) -> Frame:
    data = {"timestamp": timestamp, "status": "active", "version": 1} | roots
    return message("heartbeat", sender, data, ttl, timestamp=timestamp)


def entry(key: str = "k", version: int = 1, value: bytes | None = b"1", **fields: Any) -> Entry:
    """An entry of the state; without a value it deletes its key."""
    return Entry(key, version, value, **fields)


def sync(sender: str, *entries: Entry, **extra: Any) -> Frame:
    """A `sync` with an array of entries."""
    return message("sync", sender, [wire(entry) for entry in entries], **extra)


def exchange(sender: str, x: str, **fields: Any) -> Frame:
    """A message between two native nodes, which does not contain the sender's id."""
    return {"type": "sync", "data": {"x": x} | fields, "ttl": 0}


def packed(numbers: Iterable[int]) -> str:
    """Elements or cells of a sketch, encoded for a frame."""
    return b64encode(pack(numbers)).decode()


def parts(*numbers: int) -> str:
    """Whole parts of a set, encoded as ranges; all parts by default."""
    return b64encode(pack([part << 8 for part in numbers or range(PARTS)], RANGE)).decode()


def page(sender: str, *entries: Entry, **fields: Any) -> Frame:
    return exchange(sender, "page", entries=[wire(entry) for entry in entries], **fields)


def wire(entry: Entry) -> Frame:
    """An entry, encoded for a frame."""
    fields: Frame = json.loads(encode_entry(entry))
    return fields


def root(number: int, total: int = 1) -> Frame:
    return {"n": number, "sum": f"{total:x}"}


def pushed_in(frame: Frame) -> list[Frame]:
    """The entries that a frame pushes: the one of a `gossip`, or the array of a `sync`."""
    data = [frame["data"]] if frame["type"] == "gossip" else frame["data"]
    return data if isinstance(data, list) else []
