"""Builds the frames that native and legacy nodes send, for delivery to a node under test."""

import json
from base64 import b64encode
from collections.abc import Iterable
from hashlib import sha256
from itertools import count
from typing import Any

from gossip.core.fields import RANGE, pack, to_json
from gossip.core.members.record import NATIVE, NodeKey, PeerRecord
from gossip.core.replica.digests import PARTS
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.wire.encoding import encode_entry

WALL = 1_795_327_401_824
"""Milliseconds: the wall clock at the beginning of a test."""

Frame = dict[str, Any]

_message_numbers = count(1)


def message(kind: str, sender: str, data: object, ttl: object = 0, **extra: Any) -> Frame:
    """Build a message with all the standard fields and a new message ID."""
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
    """Return a signing key that is derived from the node ID, so it is the same every time."""
    return NodeKey(sha256(node_id.encode()).digest())


def record(node_id: str, **changes: Any) -> PeerRecord:
    """Return the member descriptor of a native node. `changes` override its fields."""
    fields = {
        "node_id": node_id,
        "node_key": key_of(node_id).public,
        "public_key": "0xpub",
        "api_endpoint": f"http://{node_id}.example:3001",
        "gossip_endpoint": endpoint(node_id),
        "region": "local",
        "capabilities": (NATIVE,),
        "heartbeat": 10_000,
        "version": "1.0.0",
        "incarnation": WALL,
    }
    return PeerRecord(**(fields | changes))


def row(
    said: PeerRecord | str, verdict: int = 0, until: int | None = None, key: NodeKey | None = None
) -> Entry:
    """Build a membership entry: a signed descriptor, with `verdict` as the member's status."""
    said = record(said) if isinstance(said, str) else said
    sealed = to_json((key or key_of(said.node_id)).seal(said))
    return Entry(said.node_id, 4 * said.incarnation + verdict, sealed, until or said.left, WALL)


def rows(*members: Entry, hops: int = 0) -> Frame:
    """Build a frame that pushes these membership entries."""
    return exchange("", "rows", entries=[wire(member) for member in members]) | {"hops": hops}


def join(node_id: str, *, ttl: object = 0, anew: bool = False, **changes: Any) -> Frame:
    """Build the `join` of a native node. `changes` override fields of its descriptor."""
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
    """Build a data entry. If `value` is None, the entry is a tombstone."""
    return Entry(key, version, value, **fields)


def sync(sender: str, *entries: Entry, **extra: Any) -> Frame:
    """A `sync` with an array of entries."""
    return message("sync", sender, [wire(entry) for entry in entries], **extra)


def exchange(sender: str, x: str, **fields: Any) -> Frame:
    """Build a message of kind `x` between native nodes. It has no field for the `sender`."""
    return {"type": "sync", "data": {"x": x} | fields, "ttl": 0}


def packed(numbers: Iterable[int]) -> str:
    """Encode the elements or cells of a set digest (a sketch) as base64, as frames carry them."""
    return b64encode(pack(numbers)).decode()


def parts(*numbers: int) -> str:
    """Encode the `ranges` field of a sync request for these hash partitions, by default all."""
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


def state_of(*entries: Entry) -> StateMap:
    """Return the state that results from merging these entries in order."""
    state = StateMap()
    for each in entries:
        state.merge(each)
    return state
