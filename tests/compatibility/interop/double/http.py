"""The part of a legacy node's HTTP API that native nodes and the migration guide read."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Any
from urllib.parse import unquote

from tests.compatibility.interop.double.javascript import UNDEFINED
from tests.compatibility.interop.double.jsontext import stringify
from tests.compatibility.interop.double.node import Node
from tests.compatibility.interop.double.peers import Peer
from tests.compatibility.interop.double.wire import now_ms, present

MAX_BODY = 100 * 1024


@dataclass(frozen=True)
class Request:
    """One request; `body` is None if it was larger than `MAX_BODY`."""

    method: str
    target: str
    content_type: str
    body: bytes | None


@dataclass(frozen=True)
class Response:
    status: int
    body: Any


class Api:
    """Routes HTTP requests and builds their responses."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._reads = {
            "/gossip/peers": self._peers,
            "/gossip/data": self._data,
            "/gossip/state": self._state,
            "/health": dict,  # We know only the status of the real response.
        }

    def answer(self, request: Request) -> bytes:
        """Return the raw HTTP response. Raises `RecursionError` if a value is nested too deeply."""
        return _serialised(self._respond(request), is_head=request.method == "HEAD")

    def _respond(self, request: Request) -> Response:
        path = request.target.partition("?")[0]
        route = path.removesuffix("/")
        if request.body is None:
            return _failure(413, "Payload Too Large", "request entity too large")
        if request.method in {"GET", "HEAD"}:
            if read := self._reads.get(route):
                return Response(200, {"success": True} | read())
            if match := re.fullmatch("/gossip/data/([^/]+)", route):
                return self._get(unquote(match[1]))
        return _failure(404, "Not Found", f"Cannot {request.method} {path}")

    def _get(self, key: str) -> Response:
        value = self._node.state.get(key)
        if value is UNDEFINED:
            return Response(200, {"success": False, "message": f"Key '{key}' not found"})
        return Response(200, {"success": True, "data": value})

    def _peers(self) -> dict[str, Any]:
        me = _listed(self._node.me) | {"lastSeen": _iso(now_ms())}
        return {"peers": [me, *map(_listed, self._node.peers.active())]}

    def _data(self) -> dict[str, Any]:
        entries = self._node.state.entries.values()
        return {"data": present(**{entry.key: entry.value for entry in entries})}

    def _state(self) -> dict[str, Any]:
        state = self._node.state
        return {
            "state": {
                "nodeId": self._node.first_id,
                "version": state.applied,
                "lastUpdated": _iso(state.last_updated),
                "dataCount": len(state.entries),
                "data": {key: entry.as_state() for key, entry in state.entries.items()},
            }
        }


def _listed(peer: Peer) -> dict[str, Any]:
    return present(
        nodeId=peer.node_id,
        publicKey=peer.public_key,
        apiEndpoint=peer.api_endpoint,
        gossipEndpoint=peer.gossip_endpoint,
        status=peer.status,
        lastSeen=_iso(peer.last_seen),
        region=peer.region,
        capabilities=peer.capabilities,
        version=peer.version,
        heartbeatCount=peer.heartbeat_count,
    )


def _iso(millis: int | None) -> str | None:
    if millis is None:
        return None
    moment = datetime.fromtimestamp(millis // 1_000, UTC)
    return f"{moment:%Y-%m-%dT%H:%M:%S}.{millis % 1_000:03}Z"


def _failure(status: int, error: str, message: str | list[str]) -> Response:
    return Response(status, {"message": message, "error": error, "statusCode": status})


def _serialised(response: Response, *, is_head: bool) -> bytes:
    body = stringify(response.body).encode()
    head = (
        f"HTTP/1.1 {response.status} {HTTPStatus(response.status).phrase}\r\n"
        "Access-Control-Allow-Origin: *\r\n"
        "Content-Type: application/json; charset=utf-8\r\n"
        f"Content-Length: {len(body)}\r\n\r\n"
    )
    return head.encode() + (b"" if is_head else body)
