"""Tests of every read endpoint with the headers that browsers send for cross-origin requests."""

from typing import Any

import pytest
from django.core.handlers.asgi import ASGIHandler

from gossip.api.handler import ApiHandler
from tests.gossip.api import access_table
from tests.support.clients import consul_access_table
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import FakeNode

APP = "https://app.example"
OPEN = (*access_table.PROBES, "/favicon.ico")
READS = [
    *(path for method, path, *_ in access_table.REQUESTS if method == "GET" and path not in OPEN),
    *(f"/v1/{path}" for method, path, _ in consul_access_table.REQUESTS if method == "GET"),
]


def fetch(site: str, mode: str, destination: str, **more: str) -> dict[str, str]:
    return {"sec-fetch-site": site, "sec-fetch-mode": mode, "sec-fetch-dest": destination, **more}


async def head(handler: Any, url: str, headers: dict[str, str]) -> Any:
    path, _, query = url.encode().partition(b"?")
    return await ask(handler, scope("HEAD", path, query=query, headers=headers))


@pytest.mark.slow
@pytest.mark.parametrize("kind", [ApiHandler, ASGIHandler])
async def test_cross_origin_script_load_gets_403_except_for_probes(
    fake: FakeNode, kind: type[ASGIHandler]
) -> None:
    handler, script = kind(), fetch("cross-site", "no-cors", "script")
    for path in (*READS, *OPEN):
        assert ((await head(handler, path, script)).status == 403) == (path in READS), path


@pytest.mark.slow
@pytest.mark.parametrize("kind", [ApiHandler, ASGIHandler])
async def test_read_responses_have_cross_origin_isolation_headers(
    fake: FakeNode, kind: type[ASGIHandler]
) -> None:
    handler = kind()
    # Skip the message stream, whose status and headers reveal nothing about the node's data.
    for path in sorted(set(READS) - {"/gossip/messages"}):
        headers = (await head(handler, path, {})).headers
        assert headers["cross-origin-resource-policy"] == "same-origin", path
        assert headers["x-frame-options"] == "DENY", path


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        (fetch("same-site", "no-cors", "image"), 403),
        (fetch("cross-site", "no-cors", "empty"), 403),
        (fetch("cross-site", "navigate", "iframe"), 403),
        (fetch("cross-site", "navigate", "object"), 403),
        (fetch("cross-site", "cors", "empty", origin="https://other.example"), 403),
        (fetch("cross-site", "cors", "empty", origin=APP), 200),
        (fetch("cross-site", "navigate", "document"), 200),
        (fetch("cross-site", "navigate", "empty"), 200),
        (fetch("same-origin", "no-cors", "script"), 200),
        (fetch("none", "navigate", "document"), 200),
        # Node.js's `fetch` sends only this header.
        ({"sec-fetch-mode": "cors"}, 200),
    ],
    ids=str,
)
async def test_browser_may_read_only_by_navigation_or_from_same_or_allowed_origin(
    configure: Configure, fake: FakeNode, headers: dict[str, str], status: int
) -> None:
    client = configure(cors_origins=frozenset({APP}))
    for path in ("/", "/gossip/data"):
        assert (await client.get(path, headers=headers)).status_code == status, path
    is_link = (headers.get("sec-fetch-site"), headers["sec-fetch-mode"]) == (
        "cross-site",
        "navigate",
    )
    answer = await client.get("/v1/kv/?keys", headers=headers)
    assert answer.status_code == (403 if is_link else status)


async def test_embedded_node_allows_cross_origin_fetch_but_not_cross_origin_script_tag(
    configure: Configure, fake: FakeNode
) -> None:
    client = configure(embedded=True)
    with_cors = fetch("cross-site", "cors", "empty", origin=APP)
    assert (await client.get("/gossip/data", headers=with_cors)).status_code == 200
    script = fetch("cross-site", "no-cors", "script")
    assert (await client.get("/gossip/data", headers=script)).status_code == 403
