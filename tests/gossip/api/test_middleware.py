"""Tests of the `Host` header check and of CORS."""

from typing import Any

import httpx2
import pytest

from gossip.api.handler import ApiHandler
from gossip.api.parsers import MAX_BODY
from gossip.core.errors import WriteRefused
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import FakeNode

APP = "https://app.example"
ALLOWED = "Access-Control-Allow-Origin"


async def get(
    client: httpx2.AsyncClient, host: str, path: str = "/gossip/stats"
) -> httpx2.Response:
    return await client.get(path, headers={"Host": host})


@pytest.mark.parametrize(
    "host",
    [
        "localhost",
        "LOCALHOST:3001",
        "localhost.",
        "127.0.0.1:9",
        "[::1]:3001",
        "node.example",
        "gossip.example:443",
        "extra.example",
        "a.b.wild.example",
        "gossip_node-1:3001",
        # Any IP address is allowed. A DNS rebinding attack would have a name in `Host` instead.
        "10.42.0.17:3001",
        "[2001:db8::1]:3001",
    ],
)
async def test_host_header_with_a_configured_host_name_is_accepted(
    configure: Configure, fake: FakeNode, host: str
) -> None:
    client = configure(
        public_url="https://node.example",
        gossip_public_url="wss://gossip.example/ws",
        extra_hosts=("extra.example", ".wild.example", "gossip_node-1"),
        read_access="open",
    )
    assert (await get(client, host)).status_code == 200


@pytest.mark.parametrize(
    "host",
    [
        *("evil.example", "localhost.evil.example", "localhost@evil.example", "a b", ""),
        *("localhost:x", "10.0.0.1.evil.example", "[::1", "localhost/", "localhost, localhost"),
    ],
)
async def test_a_request_to_another_host_name_is_refused(
    client: httpx2.AsyncClient, host: str
) -> None:
    answer = await get(client, host)
    assert answer.status_code == 400
    assert answer.json()["success"] is False
    assert "GOSSIP_ALLOWED_HOSTS" in answer.json()["message"]


async def test_a_request_with_two_host_headers_is_refused(fake: FakeNode) -> None:
    request = scope("GET", b"/gossip/stats")
    request["headers"].append((b"host", b"evil.example"))
    assert (await ask(ApiHandler(), request)).status == 400


async def test_a_request_without_a_host_header_is_accepted(fake: FakeNode) -> None:
    """Health checks may omit `Host`. Allowing that is safe, as browsers always send it."""
    request = scope("GET", b"/gossip/health", http_version="1.0")
    request["headers"].clear()
    assert (await ask(ApiHandler(), request)).status == 200


@pytest.mark.parametrize("path", ["/healthz", "/readyz/", "/gossip/health", "/gossip/health/"])
async def test_health_endpoints_accept_any_host_header(
    client: httpx2.AsyncClient, path: str
) -> None:
    assert (await get(client, "node-7.pods.example:3001", path)).status_code == 200


async def test_post_to_health_endpoint_with_unknown_host_header_gets_400(
    client: httpx2.AsyncClient,
) -> None:
    answer = await client.post("/gossip/health", headers={"Host": "node-7.pods.example"})
    assert answer.status_code == 400


async def test_cross_origin_reading_is_off_by_default(client: httpx2.AsyncClient) -> None:
    answer = await client.get("/gossip/stats", headers={"Origin": APP})
    assert answer.status_code == 200
    assert not [name for name in answer.headers if name.startswith("access-control")]
    assert "Vary" not in answer.headers


@pytest.mark.parametrize("path", ["/gossip/data", "/gossip/data/unknown"])
async def test_allowed_origin_gets_cors_headers(
    configure: Configure, fake: FakeNode, path: str
) -> None:
    client = configure(cors_origins=frozenset({APP}))
    answer = await client.get(path, headers={"Origin": APP})
    assert answer.headers["Access-Control-Allow-Origin"] == APP
    exposed = answer.headers["Access-Control-Expose-Headers"]
    assert exposed == (
        "Age, ETag, Expires-At, Gossip-Stale, Retry-After, X-Consul-Index,"
        " X-Consul-Results-Filtered-By-ACLs"
    )
    assert answer.headers["Vary"] == "Origin"


@pytest.mark.parametrize("origin", ["https://evil.example", "null", f"{APP}.evil.example"])
async def test_unlisted_origin_gets_no_cors_headers(
    configure: Configure, fake: FakeNode, origin: str
) -> None:
    client = configure(cors_origins=frozenset({APP}))
    answer = await client.get("/gossip/data", headers={"Origin": origin})
    assert "Access-Control-Allow-Origin" not in answer.headers
    assert answer.headers["Vary"] == "Origin"


async def test_a_preflight_request_allows_put_with_a_token(
    configure: Configure, fake: FakeNode
) -> None:
    client = configure(cors_origins=frozenset({APP}))
    asked = {"Origin": APP, "Access-Control-Request-Method": "PUT"}
    answer = await client.options("/gossip/data/k", headers=asked)
    assert (answer.status_code, answer.content) == (204, b"")
    assert answer.headers["Access-Control-Allow-Origin"] == APP
    assert "PUT" in answer.headers["Access-Control-Allow-Methods"]
    allowed = answer.headers["Access-Control-Allow-Headers"].split(", ")
    assert {"Authorization", "X-Consul-Token"} <= set(allowed)


async def refusals(fake: FakeNode, client: httpx2.AsyncClient) -> dict[int, httpx2.Response]:
    """Trigger each kind of error with `Origin: APP`, and return the responses by status code."""
    fake.refusal = WriteRefused("journal", "the disk is full")
    json = {"content": b"1", "headers": {"Origin": APP, "Content-Type": "application/json"}}
    token = {"Authorization": "Bearer right"}
    authorised: dict[str, Any] = json | {"headers": json["headers"] | token}
    text = authorised | {"headers": authorised["headers"] | {"Content-Type": "text/plain"}}
    answers = [
        await client.put("/gossip/data/k", **json),
        await client.put("/gossip/data/k", **authorised),
        await client.put("/gossip/data/k", **text),
        await client.put("/gossip/data/k", **authorised | {"content": b"x" * (MAX_BODY + 1)}),
        await client.post("/gossip/data", **authorised),
        await client.get("/gossip/data", headers={"Origin": APP, "Host": "evil.example"}),
        await client.get("/gossip/data?limit=0", headers={"Origin": APP}),
        await client.get("/gossip/data/%FF", headers={"Origin": APP}),
        await client.get("/nothing", headers={"Origin": APP}),
        await client.patch("/gossip/data", headers={"Origin": APP}),
    ]
    unreadable = [each for each in answers if each.headers.get(ALLOWED) != APP]
    assert unreadable == []
    return {answer.status_code: answer for answer in answers}


async def test_error_responses_have_cors_headers_for_allowed_origin(
    configure: Configure, fake: FakeNode
) -> None:
    client = configure(cors_origins=frozenset({APP}), api_tokens=frozenset({"right"}))
    found = await refusals(fake, client)
    assert found.keys() == {400, 401, 404, 405, 413, 415, 503}
    assert all(answer.json()["message"] for answer in found.values())


async def test_invalid_utf8_query_error_has_cors_headers(
    configure: Configure, fake: FakeNode
) -> None:
    configure(cors_origins=frozenset({APP}))
    request = scope("GET", b"/gossip/data", query=b"prefix=\xff", headers={"origin": APP})
    answer = await ask(ApiHandler(), request)
    assert (answer.status, answer.headers[ALLOWED.lower()]) == (400, APP)
    assert answer.json() == error_body("The query string is not valid UTF-8", "invalid")


async def test_refused_remote_write_has_cors_headers(configure: Configure, fake: FakeNode) -> None:
    client = configure(cors_origins=frozenset({APP}), address="192.0.2.7")
    answer = await client.delete("/gossip/data/k", headers={"Origin": APP})
    assert (answer.status_code, answer.headers[ALLOWED]) == (403, APP)
