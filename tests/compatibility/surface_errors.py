"""Lists the HTTP errors for `surface`: their statuses, messages, reasons and effects."""

import ast
import asyncio
from collections.abc import Iterator
from pathlib import Path

from gossip.api.handler import ApiHandler
from gossip.testing import memory_node
from tests.support.fakes.asgi import ask, scope

ROOT = Path(__file__).parents[2]
REQUESTS = (
    "GET /gossip/nothing",
    "GET /gossip/data/missing",
    "GET /gossip/data?limit=0",
    "GET /gossip/data?prefx=a",
    "GET /gossip/peers?status=asleep",
    "GET /ws",
    "GET /v1/session/list",
    "POST /gossip/data/k 1",
    "POST /gossip/data []",
    'POST /gossip/data {"key":"k"}',
    'POST /gossip/data {"key":"","value":1}',
    'POST /gossip/data {"key":"k","value":1,"tll":5}',
    'POST /gossip/data {"key":"stored","value":1,"ifVersion":0}',
    "PUT /gossip/data/k {",
    "PUT /gossip/data/k?ttl=0 1",
    "PUT /gossip/data/k?ttl=soon 1",
    "PUT /gossip/data/k?copies=0 1",
    "PUT /gossip/data/k?copies=3 1",
    "PUT /gossip/data/k?ifVersion=-1 1",
    "PUT /gossip/data/stored?ifVersion=5 1",
    "DELETE /gossip/data/missing",
    "DELETE /gossip/data/missing?ifVersion=5",
    'POST /gossip/batch {"writes":[{"key":"k"}]}',
    'POST /gossip/batch {"writes":[{"key":"k","value":1},{"key":"k","value":2}]}',
    'POST /gossip/batch {"writes":[{"key":"k","delete":true,"ttl":5}]}',
    'POST /gossip/batch {"entries":[{"key":"k","value":1}]}',
    'POST /gossip/messages {"topic":"","value":1}',
    'POST /gossip/messages {"topic":"t","value":1,"wait":999}',
    'POST /gossip/messages {"topic":"t","value":1,"to":"nobody"}',
    'PUT /gossip/tags/-name "web"',
    "PUT /gossip/tags/role 1",
    "DELETE /gossip/peers/nobody",
    "DELETE /gossip/peers/test-node",
)
"""Requests that fail on any node. Each has a method, a URL and optionally a JSON body."""
SOURCES = {
    "gossip/api": {
        "failure",
        "unavailable",
        "ParseError",
        "parse_error",
        "OutOfScope",
        "PermissionDenied",
        "NotAuthenticated",
    },
    "gossip/consul": {"ParseError", "UnsupportedFeature"},
    "gossip/core": {"WriteRefused"},
    "gossip/runtime": {"WriteRefused", "SendRefused", "WriteUnanswered"},
}
"""For each package, the functions and exceptions whose text becomes the `message` of a response."""


def responses() -> Iterator[tuple[str, dict[str, str | None]]]:
    """Send each of `REQUESTS` to an in-memory node, and yield the public parts of its response."""
    with memory_node():
        asyncio.run(_send("PUT /gossip/data/stored 1"))
        for request in REQUESTS:
            yield f"error of {request}", asyncio.run(_send(request))


async def _send(request: str) -> dict[str, str | None]:
    method, url, *body = request.split(" ", 2)
    path, _, query = url.encode().partition(b"?")
    sent = scope(method, path, query=query, headers={"content-type": "application/json"})
    response = await ask(ApiHandler(), sent, "".join(body).encode())
    fields = {"status": response.status, **response.json()}
    return {name: str(value) for name, value in fields.items() if name not in {"success", "hint"}}


def messages() -> Iterator[str]:
    """Yield the messages that are written out in the calls of `SOURCES`, with `{}` for values.

    This covers errors that need a fault or an overload, which `responses` can't provoke.
    """
    for package, names in SOURCES.items():
        for file in (ROOT / package).rglob("*.py"):
            for call in ast.walk(ast.parse(file.read_text())):
                if isinstance(call, ast.Call) and ast.unparse(call.func) in names:
                    yield from (text for text in map(_template, call.args) if " " in text)


def _template(node: ast.expr) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(_template(part) or "{}" for part in node.values)
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""
