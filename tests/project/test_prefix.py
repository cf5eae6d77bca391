"""The paths of a node that a proxy serves below a prefix."""

from typing import Any

import pytest

from gossip.project.prefix import Prefixed
from tests.support.asgi import ask, scope


async def echo(request: Any, _receive: Any, send: Any) -> None:
    """Answers with the path below the prefix, as it was sent."""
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
async def test_a_proxy_may_pass_the_prefix_on_or_remove_it(prefix: str, path: str) -> None:
    node = Prefixed(echo, prefix)
    for sent in (prefix + path, path):
        assert (await ask(node, scope("GET", sent.encode()))).body.decode() == path


async def test_a_proxy_that_says_that_it_removed_the_prefix_is_believed() -> None:
    request = scope("GET", b"/node1/admin/", headers={"x-forwarded-prefix": "/node1"})
    assert (await ask(Prefixed(echo, "/node1"), request)).body == b"/node1/admin/"
