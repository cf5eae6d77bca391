"""Tests for serving a node under a path prefix, behind a proxy."""

from typing import Any

import pytest

from gossip.project.prefix import Prefixed
from tests.support.fakes.asgi import ask, scope


async def echo(request: Any, _receive: Any, send: Any) -> None:
    """Respond with the raw request path, without the prefix."""
    assert request["path"].startswith(request["root_path"] + "/")
    raw = request["raw_path"].decode().removeprefix(request["root_path"])
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": raw.encode()})


@pytest.mark.parametrize("prefix", ["/node1", "/gossip", "/api", "/v1", "/sites/node-1"])
@pytest.mark.parametrize(
    "path",
    [
        *("/", "/gossip/health", "/gossip/data/a%2Fb/", "/api/docs", "/metrics", "/healthz"),
        *("/admin/", "/admin/gossip/entryrow/", "/static/gossip/icon.svg"),
    ],
)
async def test_paths_work_whether_proxy_keeps_or_strips_prefix(prefix: str, path: str) -> None:
    node = Prefixed(echo, prefix)
    for sent in (prefix + path, path):
        assert (await ask(node, scope("GET", sent.encode()))).body.decode() == path


async def test_prefix_is_not_stripped_again_if_x_forwarded_prefix_is_set() -> None:
    request = scope("GET", b"/node1/admin/", headers={"x-forwarded-prefix": "/node1"})
    assert (await ask(Prefixed(echo, "/node1"), request)).body == b"/node1/admin/"
