"""An HTTP client for nodes, and a peer that sends raw frames."""

import http.client
import itertools
import json
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec
from django.utils.datastructures import CaseInsensitiveMapping
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import ClientConnection, connect

from gossip import __version__
from gossip.core.members.record import PeerRecord
from tests.support.core.frames import key_of, row, wire
from tests.support.waiting import DEADLINE

CAPABILITIES = ("gx2",)
"""The capabilities that a real node announces."""
HEARTBEAT = 10_000
"""The default heartbeat interval, in milliseconds."""

_message_ids = itertools.count(1)
_encode = msgspec.json.Encoder().encode


class Answer(NamedTuple):
    """One HTTP response."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        """The body, read as JSON."""
        return msgspec.json.decode(self.body)

    @property
    def effect(self) -> str:
        """The `effect` of an error. Legacy nodes don't report one, so theirs is `unknown`."""
        effect: str = self.json.get("effect", "unknown")
        return effect


class Client:
    """An HTTP client for the node on a loopback port.

    Each request uses a new connection, so the client keeps working after the node restarts.
    """

    def __init__(self, port: int, *, timeout: float = DEADLINE) -> None:
        self.port = port
        self.token = ""
        """If set, every request has this bearer token, unless it has its own `Authorization`."""
        self._timeout = timeout

    def request(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Answer:
        """Send one request. Raises `OSError` if nobody answers."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=self._timeout)
        if self.token:
            headers = {"Authorization": f"Bearer {self.token}"} | headers
        if body is not None:
            headers = {"Content-Type": "application/json"} | headers
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return Answer(
                response.status,
                CaseInsensitiveMapping(dict(response.getheaders())),
                response.read(),
            )
        except http.client.HTTPException as error:
            raise ConnectionError(f"no answer from port {self.port}: {error!r}") from error
        finally:
            connection.close()

    def get(self, path: str) -> Answer:
        """`GET` a path."""
        return self.request("GET", path)

    def post(self, key: str, value: object) -> Answer:
        """`POST` one key."""
        return self.request("POST", "/gossip/data", _encode({"key": key, "value": value}))

    def set(self, key: str, value: object) -> int:
        """`POST` one key, assert success and return its version."""
        answer = self.post(key, value)
        assert answer.status == 201, answer
        version: int = answer.json["version"]
        return version

    def read(self, key: str) -> Answer:
        """`GET` one key."""
        return self.get(f"/gossip/data/{quote(key, safe='')}")

    def delete(self, key: str) -> Answer:
        """`DELETE` one key."""
        return self.request("DELETE", f"/gossip/data/{quote(key, safe='')}")

    def data(self, prefix: str = "") -> dict[str, Any]:
        """All keys with this prefix, with their values."""
        query = f"?prefix={quote(prefix)}" if prefix else ""
        data: dict[str, Any] = self.get(f"/gossip/data{query}").json["data"]
        return data

    def state(self) -> dict[str, Any]:
        """All keys with versions, values and time stamps, tombstones included."""
        data: dict[str, Any] = self.get("/gossip/state").json["state"]["data"]
        return data

    def stats(self) -> dict[str, Any]:
        """The counters of the node."""
        stats: dict[str, Any] = self.get("/gossip/stats").json["stats"]
        return stats

    def health(self) -> dict[str, Any]:
        """The node's health."""
        health: dict[str, Any] = self.get("/gossip/health").json["health"]
        return health

    def node_id(self) -> str:
        """The node's own id."""
        own: str = self.get("/gossip/peers").json["peers"][0]["nodeId"]
        return own

    def statuses(self) -> dict[str, str]:
        """The status of every other member, by node id; lost ones included."""
        peers = self.get("/gossip/peers?status=all").json["peers"]
        return {peer["nodeId"]: peer["status"] for peer in peers[1:]}

    def is_ready(self) -> bool:
        """Whether the node is ready; False also if nobody listens."""
        try:
            return self.get("/readyz").status == 200
        except OSError:
            return False


def frame(kind: str, data: object, sender: str, **envelope: object) -> str:
    """One encoded message, with the fields of the envelope in the order of legacy nodes."""
    fields = {
        "type": kind,
        "from": sender,
        "data": data,
        "timestamp": 0,
        "ttl": 0,
        "messageId": f"{sender}-{next(_message_ids)}",
        "version": 1,
    }
    return _encode(fields | envelope).decode()


@contextmanager
def dialed(port: int, node_id: str = "test-peer", *, reads: bool = True) -> Iterator[Peer]:
    """Open a WebSocket connection to the node on this loopback port, and yield a `Peer`.

    Pass `reads=False` to simulate a peer that has stopped reading. It buffers only one frame, so
    further frames pile up in the kernel's socket buffers.
    """
    url = f"ws://127.0.0.1:{port}/ws"
    queue = 16 if reads else 1
    with connect(
        url,
        compression=None,
        proxy=None,
        max_size=None,
        open_timeout=DEADLINE,
        max_queue=queue,
        # A peer that doesn't read would miss the pongs, and close the connection after 40 seconds.
        ping_interval=20 if reads else None,
        close_timeout=DEADLINE if reads else 0.01,
    ) as connection:
        yield Peer(connection, node_id)


class Peer:
    """One WebSocket connection to a node, on which the test sends and reads frames."""

    def __init__(self, connection: ClientConnection, node_id: str) -> None:
        self.node_id = node_id
        self._connection = connection

    def send(self, kind: str, data: object, **envelope: object) -> None:
        """Send one message from this peer. Do nothing if the node has closed the connection."""
        self.send_raw(frame(kind, data, self.node_id, **envelope))

    def join(self, **fields: object) -> None:
        """Send a `join` as a native node without a cluster key. By default, it has no URL."""
        data = {"nodeId": self.node_id, "capabilities": CAPABILITIES, **fields}
        now = time.time_ns() // 10**6
        signed = {
            "nodeKey": key_of(self.node_id).public,
            "software": __version__,
            "heartbeat": HEARTBEAT,
            "incarnation": now,
            "started": now,
        }
        self.row = row(msgspec.convert(signed | data, PeerRecord))
        self.send("join", data | {"row": wire(self.row)})

    def send_raw(self, message: str | bytes) -> None:
        """Send a string as a text frame, or bytes as a binary frame. Do nothing if closed."""
        try:
            self._connection.send(message)
        except ConnectionClosed:
            # The node may close the connection on bad input. Tests check its counters to see how it
            # handled the message.
            return

    def receive(self) -> Any:
        """The next message from the node. Raises `TimeoutError`, or `ConnectionClosed`."""
        return msgspec.json.decode(self._connection.recv(timeout=DEADLINE))

    def close_code(self) -> int:
        """Read until the node closes the connection; return the close code."""
        try:
            while True:
                self._connection.recv(timeout=DEADLINE)
        except ConnectionClosed as closed:
            return closed.rcvd.code if closed.rcvd is not None else 1006


def batch_delete(client: Client, key: str) -> int:
    """Delete a key in a batch, and return the version in its result."""
    body = json.dumps({"writes": [{"key": key, "delete": True}]}).encode()
    [result] = client.request("POST", "/gossip/batch", body).json["results"]
    return result["version"]
