"""Tests of which clients may write and read, with and without tokens."""

import httpx2
import pytest
from django.test import AsyncClient

from gossip.api.handler import ApiHandler
from gossip.api.schema import document
from gossip.core.replica.entries import Entry
from tests.support.clients.api_tokens import password
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import FakeNode

TOKENS = frozenset({"first-token", "second-token"})
REMOTE = "192.0.2.7"


async def write(client: httpx2.AsyncClient, **headers: str) -> httpx2.Response:
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return await client.post("/gossip/data", json={"key": "k", "value": 1}, headers=named)


# Without tokens


@pytest.mark.parametrize("address", ["127.0.0.1", "127.8.9.10", "::1", "::ffff:127.0.0.1"])
async def test_a_client_on_this_machine_may_write_without_a_token(
    configure: Configure, fake: FakeNode, address: str
) -> None:
    assert (await write(configure(address=address))).status_code == 201


async def assert_refused(client: httpx2.AsyncClient, fake: FakeNode, cause: str) -> None:
    """Check that the client can neither read nor write, and is told the cause and the remedy."""
    for answer in await write(client), await client.get("/gossip/data"):
        assert answer.status_code == 403
        assert cause in answer.json()["message"]
        assert "GOSSIP_API_TOKENS" in answer.json()["hint"]
    assert await fake.get("k") is None


@pytest.mark.parametrize("address", [REMOTE, "::ffff:192.0.2.7", "2001:db8::1", "", "unix:"])
async def test_remote_client_is_refused_without_token(
    configure: Configure, fake: FakeNode, address: str
) -> None:
    await assert_refused(configure(address=address), fake, "direct requests to localhost")


async def test_a_client_without_an_address_may_not_write(fake: FakeNode) -> None:
    request = scope("DELETE", b"/gossip/data/k", client=None)
    assert (await ask(ApiHandler(), request)).status == 403


@pytest.mark.parametrize(
    "header",
    [
        *("X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host"),
        *("Forwarded", "Via", "X-Real-IP", "Host"),
    ],
)
async def test_proxy_on_this_machine_is_refused_without_token(
    client: httpx2.AsyncClient, fake: FakeNode, header: str
) -> None:
    client.headers[header] = "192.0.2.1" if header == "Host" else "127.0.0.1"
    await assert_refused(client, fake, "direct requests to localhost")


@pytest.mark.parametrize(
    ("exposed", "cause"),
    [
        ({"host": "0.0.0.0"}, "HOST lets other machines connect"),
        ({"host": "::"}, "HOST lets other machines connect"),
        ({"public_url": "https://node.example"}, "its PUBLIC_URL"),
        ({"gossip_public_url": "wss://node.example/ws"}, "its GOSSIP_PUBLIC_URL"),
        ({"knows_host": False}, "HOST doesn't say"),
        ({"in_site_server": True, "http_access": "local"}, "production server"),
    ],
)
async def test_exposed_node_refuses_local_client_without_token(
    configure: Configure, fake: FakeNode, exposed: dict[str, object], cause: str
) -> None:
    await assert_refused(configure(**exposed), fake, cause)


@pytest.mark.parametrize("site", [{}, {"embedded": True, "in_site_server": True}])
async def test_django_test_client_counts_as_local(
    configure: Configure, fake: FakeNode, site: dict[str, object]
) -> None:
    configure(extra_hosts=("testserver",), **site)
    assert (await AsyncClient().get("/gossip/data")).status_code == 200


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_remote_put_and_delete_without_token_are_refused(
    configure: Configure, fake: FakeNode, method: str
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    client = configure(address=REMOTE)
    assert (await client.request(method, "/gossip/data/k", json=2)).status_code == 403
    assert await fake.get("k") == Entry("k", 5, b"1")


@pytest.mark.parametrize("tokens", [TOKENS, frozenset()])
async def test_read_access_open_lets_anybody_read_but_not_write(
    configure: Configure, fake: FakeNode, tokens: frozenset[str]
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    client = configure(address=REMOTE, host="0.0.0.0", api_tokens=tokens, read_access="open")
    for path in ("/gossip/data", "/gossip/data/k", "/gossip/state", "/gossip/peers"):
        assert (await client.get(path)).status_code == 200
    assert (await write(client)).status_code == (401 if tokens else 403)


# With tokens


@pytest.mark.parametrize(
    "header", ["Bearer first-token", "bearer  second-token", "BEARER first-token"]
)
async def test_a_valid_token_lets_any_client_write(
    configure: Configure, fake: FakeNode, header: str
) -> None:
    client = configure(address=REMOTE, host="0.0.0.0", api_tokens=TOKENS)
    answer = await write(client, Authorization=header, X_Forwarded_For="192.0.2.9")
    assert answer.status_code == 201


@pytest.mark.parametrize(
    "header",
    [
        "",
        "Bearer",
        "Bearer ",
        "Bearer wrong",
        "Bearer first-token,second-token",
        "Bearer first-toke",
        "Bearer first-tokenn",
        "Basic first-token",
        "first-token",
    ],
)
async def test_a_missing_or_wrong_token_is_refused_with_401(
    configure: Configure, fake: FakeNode, header: str
) -> None:
    answer = await write(configure(api_tokens=TOKENS), Authorization=header)
    assert answer.status_code == 401
    assert answer.headers["WWW-Authenticate"] == 'Bearer realm="gossip"'
    assert "GOSSIP_API_TOKENS" in answer.json()["message"]
    assert "first-token" not in answer.text
    assert await fake.get("k") is None


async def test_basic_auth_meant_for_proxy_is_not_accepted_as_token(
    configure: Configure, fake: FakeNode
) -> None:
    answer = await write(configure(api_tokens=TOKENS), Authorization="Basic b3BlcmF0b3I6eA==")
    assert answer.status_code == 401
    assert "login of a proxy" in answer.json()["message"]


async def test_a_token_of_non_ascii_bytes_is_refused(configure: Configure, fake: FakeNode) -> None:
    headers = {"Authorization": b"Bearer \xff\xe9"}
    answer = await configure(api_tokens=TOKENS).delete("/gossip/data/k", headers=headers)  # type: ignore[arg-type]
    assert answer.status_code == 401


async def test_an_unsupported_method_gets_405_without_a_token(
    configure: Configure, fake: FakeNode
) -> None:
    assert (await configure(api_tokens=TOKENS).put("/gossip/data")).status_code == 405


# Pages of other sites


@pytest.mark.parametrize(
    "origin",
    [
        *("https://evil.example", "http://localhost:8080", "https://localhost"),
        *("null", "", "x", "http://[", "http://[localhost]:3001"),
    ],
)
async def test_write_from_foreign_origin_is_refused(
    client: httpx2.AsyncClient, fake: FakeNode, origin: str
) -> None:
    answer = await write(client, Origin=origin)
    assert answer.status_code == 403
    assert "GOSSIP_CORS_ORIGINS" in answer.json()["hint"]
    assert await fake.get("k") is None


async def test_write_from_foreign_origin_is_refused_even_with_token(
    configure: Configure, fake: FakeNode
) -> None:
    client = configure(api_tokens=TOKENS)
    answer = await write(client, Origin="https://evil.example", Authorization="Bearer first-token")
    assert answer.status_code == 403


@pytest.mark.parametrize(
    "origin",
    [
        *("http://localhost:3001", "https://app.example", "https://node.example"),
        # A proxy terminates TLS and forwards `Host`, but doesn't report the original scheme.
        "https://localhost:3001",
    ],
)
async def test_write_from_own_origin_or_cors_origin_is_accepted(
    configure: Configure, fake: FakeNode, origin: str
) -> None:
    client = configure(
        cors_origins=frozenset({"https://app.example"}),
        public_url="https://node.example/node1",
        api_tokens=TOKENS,
    )
    answer = await write(client, Origin=origin, Authorization="Bearer first-token")
    assert answer.status_code == 201


# Reading with a token

PROBES = ("/healthz", "/readyz")
READS = (
    *("/", "/help", "/api/docs", "/gossip/data/unknown"),
    *(
        path.replace("{key}", "k")
        for path, methods in document()["paths"].items()
        if "get" in methods and path not in {*PROBES, "/gossip/messages"}
    ),
)


@pytest.fixture
def closed(configure: Configure, fake: FakeNode) -> httpx2.AsyncClient:
    fake.hold(Entry("k", 5, b"1"))
    return configure(api_tokens=TOKENS)


@pytest.mark.parametrize("path", [path for path in READS if path != "/gossip/health"])
@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_local_read_without_token_gets_401_if_node_has_tokens(
    closed: httpx2.AsyncClient, method: str, path: str
) -> None:
    refused = await closed.request(method, path)
    assert refused.status_code == 401
    assert refused.headers["WWW-Authenticate"].startswith("Basic ")
    if method == "HEAD":
        assert refused.content == b""
    else:
        assert "GOSSIP_API_TOKENS" in refused.json()["message"]


@pytest.mark.parametrize("path", [path for path in READS if path != "/gossip/events"])
@pytest.mark.parametrize("header", ["Bearer first-token", password("second-token")])
async def test_a_token_as_bearer_or_as_password_allows_reading(
    closed: httpx2.AsyncClient, path: str, header: str
) -> None:
    answer = await closed.get(path, headers={"Authorization": header})
    assert answer.status_code == (404 if path.endswith("unknown") else 200)


@pytest.mark.parametrize(
    "header",
    [
        *("Basic", "Basic first-token", "Basic Zg", "Basic \xff", "Bearer wrong"),
        *(password(""), password("wrong"), password("", user="first-token")),
    ],
)
async def test_a_wrong_password_does_not_allow_reading(
    closed: httpx2.AsyncClient, header: str
) -> None:
    raw = {b"Authorization": header.encode("latin-1")}
    assert (await closed.get("/gossip/data/k", headers=raw)).status_code == 401  # type: ignore[arg-type]


async def test_token_sent_as_basic_auth_password_cannot_write(
    closed: httpx2.AsyncClient, fake: FakeNode
) -> None:
    answer = await closed.put(
        "/gossip/data/k", json=2, headers={"Authorization": password("first-token")}
    )
    assert answer.status_code == 401
    assert answer.headers["WWW-Authenticate"].startswith("Bearer ")
    assert await fake.get("k") == Entry("k", 5, b"1")


@pytest.mark.parametrize("path", PROBES)
async def test_health_probes_of_orchestrators_need_no_token(
    closed: httpx2.AsyncClient, path: str
) -> None:
    assert (await closed.get(path)).status_code == 200


async def test_plain_http_request_to_websocket_path_gets_426_even_without_token(
    closed: httpx2.AsyncClient,
) -> None:
    assert (await closed.get("/ws")).status_code == 426


@pytest.mark.parametrize("writers", [TOKENS, frozenset()])
async def test_a_read_token_reads_and_cannot_write(
    configure: Configure, fake: FakeNode, writers: frozenset[str]
) -> None:
    client = configure(api_tokens=writers, read_tokens=frozenset({"reader"}), read_access="token")
    for header in (password("reader"), "Bearer reader"):
        client.headers["Authorization"] = header
        assert (await client.get("/metrics")).status_code == 200
    for method, path in (("PUT", "data/k"), ("POST", "batch"), ("DELETE", "peers/0xa")):
        refused = await client.request(method, f"/gossip/{path}", json=1)
        assert refused.status_code == 403
        assert "can only read" in refused.json()["message"]


async def test_the_refusal_of_a_head_request_has_no_body(configure: Configure) -> None:
    configure(api_tokens=TOKENS, read_access="token")
    # Call the handler directly, because httpx2 would drop the body of a HEAD response itself.
    refused = await ask(ApiHandler(), scope("HEAD", b"/gossip/data"))
    assert (refused.status, refused.body) == (401, b"")


async def test_write_gets_401_if_tokens_become_required_while_body_is_uploading(
    configure: Configure, client: httpx2.AsyncClient
) -> None:
    async def body():
        yield b'{"key": "k",'
        configure(api_tokens=TOKENS)
        yield b'"value": 1}'

    headers = {"Content-Type": "application/json"}
    assert (await client.post("/gossip/data", content=body(), headers=headers)).status_code == 401
