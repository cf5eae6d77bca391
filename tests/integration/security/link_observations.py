"""Reports how a node's connections are encrypted, and which frames arrive on them."""

import msgspec
from websockets.exceptions import ConnectionClosed
from websockets.sync.connection import Connection

from tests.support.clients.node_client import Client
from tests.support.waiting import PROMPTLY


def encryption(client: Client) -> list[str]:
    """Return the sorted `encryption` fields of the other active members ("" if not connected)."""
    peers = client.get("/gossip/peers").json["peers"][1:]
    return sorted(peer.get("encryption", "") for peer in peers)


def kind(frame: str | bytes) -> str:
    """Return "encrypted" for a binary frame, or else the message's `x` field or its type."""
    if isinstance(frame, bytes):
        return "encrypted"
    message = msgspec.json.decode(frame)
    data = message["data"]
    return str((isinstance(data, dict) and data.get("x")) or message["type"])


def rest(connection: Connection) -> tuple[list[str], int | None]:
    """Read until the other end closes, and return the kind of each frame and the close code."""
    kinds = []
    try:
        while True:
            kinds.append(kind(connection.recv(timeout=PROMPTLY)))
    except ConnectionClosed as closed:
        return kinds, closed.rcvd and closed.rcvd.code
