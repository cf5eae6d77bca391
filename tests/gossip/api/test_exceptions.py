"""Tests that all error responses have the same JSON format."""

import httpx2
import pytest

from gossip.api.handler import ApiHandler
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import FakeNode

PATHS = {
    "/gossip/peers": "GET, HEAD, OPTIONS",
    "/gossip/stats": "GET, HEAD, OPTIONS",
    "/gossip/health": "GET, HEAD, OPTIONS",
    "/gossip/history": "GET, HEAD, OPTIONS",
    "/gossip/state": "GET, HEAD, OPTIONS",
    "/gossip/data": "GET, POST, HEAD, OPTIONS",
    "/gossip/data/k": "GET, PUT, DELETE, HEAD, OPTIONS",
    "/p2p/peers": "GET, HEAD, OPTIONS",
    "/p2p/stats": "GET, HEAD, OPTIONS",
    "/healthz": "GET, HEAD, OPTIONS",
    "/readyz": "GET, HEAD, OPTIONS",
}
OF_THE_NODE = (
    *(path for path in PATHS if path not in {"/healthz", "/readyz"}),
    *("/gossip/events", "/metrics"),
)


@pytest.mark.parametrize("slash", ["", "/"])
@pytest.mark.parametrize(("path", "allowed"), PATHS.items())
async def test_an_unsupported_method_gets_405_and_the_allowed_methods(
    client: httpx2.AsyncClient, path: str, allowed: str, slash: str
) -> None:
    for method in ("POST", "PUT", "PATCH", "DELETE", "TRACE", "BREW"):
        if method in allowed:
            continue
        answer = await client.request(method, path + slash)
        assert answer.status_code == 405
        assert answer.headers["Allow"] == allowed
        assert answer.json() == error_body(f'Method "{method}" not allowed.', "method")


@pytest.mark.parametrize(("path", "allowed"), PATHS.items())
async def test_an_options_request_gets_the_allowed_methods(
    client: httpx2.AsyncClient, path: str, allowed: str
) -> None:
    answer = await client.options(path)
    assert (answer.status_code, answer.content) == (204, b"")
    assert answer.headers["Allow"] == allowed
    assert "Content-Type" not in answer.headers


@pytest.mark.parametrize(
    "path", ["/x", "/gossip", "/gossip/", "/gossip/stats//", "/gossip/stats/x", "/GOSSIP/stats"]
)
async def test_an_unknown_path_gets_404(client: httpx2.AsyncClient, path: str) -> None:
    answer = await client.get(path)
    assert answer.status_code == 404
    assert answer.headers["Content-Type"] == "application/json"
    assert answer.json() == error_body(f"Cannot GET {path}", "no-route")


async def test_a_path_with_a_line_break_at_its_end_gets_404(fake: FakeNode) -> None:
    assert (await ask(ApiHandler(), scope("GET", b"/gossip/stats%0A"))).status == 404


@pytest.mark.parametrize("accept", ["text/html", "application/xml", "nonsense", "*/*;q=0"])
async def test_response_is_json_regardless_of_accept_header(
    client: httpx2.AsyncClient, accept: str
) -> None:
    answer = await client.get("/gossip/stats", headers={"Accept": accept})
    assert (answer.status_code, answer.headers["Content-Type"]) == (200, "application/json")


@pytest.mark.parametrize("path", OF_THE_NODE)
async def test_requests_get_503_if_no_node_runs(configure: Configure, path: str) -> None:
    answer = await configure().get(path)
    assert answer.status_code == 503
    assert answer.headers["Retry-After"] == "1"
    assert answer.json()["message"].startswith("No node ")


async def test_a_query_with_too_many_parameters_is_refused(client: httpx2.AsyncClient) -> None:
    answer = await client.get("/gossip/data?" + "a&" * 1_001)
    assert answer.status_code == 400
    assert answer.json()["success"] is False


async def test_an_internal_error_reveals_no_details(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.views = None  # type: ignore[assignment]
    answer = await client.get("/gossip/peers")
    assert answer.status_code == 500
    assert answer.json() == error_body("Internal server error", "internal", "unknown")
    assert "Traceback" not in answer.text
    assert "NoneType" not in answer.text
