"""A node works behind proxies that add a path prefix, compress, cache, authenticate or retry."""

import gzip
import re
import socket
import threading
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from urllib.parse import quote

import pytest

from gossip.api.responses import failure
from tests.integration.deployment.admin_login import log_in
from tests.support.clients.tls_client import TlsClient, dialed_by_tls
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import SERVERS, NodeProcess
from tests.support.servers.nginx import NAME, Nginx, below_a_path, nginx

pytestmark = pytest.mark.full

TOKEN = "a-token-of-the-test"
SECOND = "second.example"
COMPRESSES = "gzip on; gzip_types *; gzip_proxied any; gzip_min_length 0;\n"


def passed_on(text: str) -> str:
    """Make nginx forward the path prefix, as in docs/reference/servers.md, and gzip responses."""
    return COMPRESSES + below_a_path(text)


def taken_away(text: str) -> str:
    """Make nginx move the path prefix into `X-Forwarded-Prefix`, as some load balancers do."""
    stripped = "rewrite ^/node1(/.*) $1 break; proxy_pass"
    says_so = "proxy_set_header X-Forwarded-Prefix /node1;\n    proxy_set_header Host"
    text = passed_on(text).replace("proxy_pass", stripped)
    return text.replace("proxy_set_header Host", says_so)


@pytest.fixture(scope="module", params=SERVERS)
def node(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Iterator[NodeProcess]:
    settings = {
        "PUBLIC_URL": f"https://{NAME}/node1",
        "GOSSIP_PUBLIC_URL": f"wss://{NAME}/node1/ws",
        "GOSSIP_ALLOWED_HOSTS": SECOND,
        "GOSSIP_API_TOKENS": TOKEN,
        # The fake peer that joins through the proxy has no cluster key.
        "GOSSIP_ADMISSION": "off",
        "DJANGO_SUPERUSER_USERNAME": "admin",
        "DJANGO_SUPERUSER_PASSWORD": "of-the-admin",
    }
    directory = tmp_path_factory.mktemp("proxies") / "node"
    with NodeProcess(free_port(), directory, launch=request.param, settings=settings) as node:
        node.client.token = TOKEN
        yield node


@pytest.fixture(scope="module", params=[passed_on, taken_away])
def proxy(node: NodeProcess, request: pytest.FixtureRequest) -> Iterator[Nginx]:
    with nginx([node.port], request.param) as proxy:
        yield proxy


@pytest.fixture
def client(proxy: Nginx) -> TlsClient:
    return TlsClient(proxy, TOKEN)


# Serving under a path prefix


def test_all_page_links_work_under_path_prefix(node: NodeProcess, client: TlsClient) -> None:
    node.client.request("PUT", "/gossip/data/a%20b", b"1")
    for page in ("/node1/", "/node1/api/docs", "/node1/admin/login/"):
        text = client.get(page).body.decode()
        links = set(re.findall(r'(?:href|src)="(/[^"#]*)"', text))
        assert len(links) > 3
        assert {link: client.get(link).status for link in links if not reached(client, link)} == {}


def reached(client: TlsClient, link: str) -> bool:
    answer = client.get(link)
    there = answer.headers.get("Location", "")
    return answer.status == 200 or (there.startswith("/node1/") and reached(client, there))


def test_api_works_under_path_prefix_and_advertises_prefixed_url(client: TlsClient) -> None:
    written = client.request("PUT", "/node1/gossip/data/k", b"[1]")
    assert written.status == 201, written
    assert client.get("/node1/gossip/data/k").json["data"] == [1]
    assert client.get("/node1/api/schema").json["servers"] == [{"url": "/node1"}]
    [me, *_] = client.get("/node1/gossip/peers").json["peers"]
    assert me["apiEndpoint"] == f"https://{NAME}/node1"
    assert client.get("/gossip/health").status == 404


def test_peer_joins_under_path_prefix(proxy: Nginx) -> None:
    with dialed_by_tls(proxy, "/node1/ws", f"peer-{proxy.port}") as peer:
        peer.join()
        assert peer.receive()["type"] == "join"


def test_websocket_request_without_upgrade_gets_426_listing_missing_headers(
    client: TlsClient,
) -> None:
    for path in ("/node1/ws", "/node1/ws/"):
        refused = client.get(path)
        assert refused.status == 426
        assert "Upgrade and Connection" in refused.json["message"]


@pytest.mark.parametrize("path", ["/metrics", "/metrics/", "//metrics", "/node1/metrics"])
def test_proxy_blocks_metrics_under_path_prefix(client: TlsClient, path: str) -> None:
    assert client.get(f"/node1{path}").status == 404


def test_admin_is_not_reachable_through_doubled_path_prefix(client: TlsClient) -> None:
    assert client.get("/node1/admin/login/").status == 200
    assert client.get("/node1/node1/admin/login/").status == 404


def test_unusual_keys_pass_the_proxy_unchanged(node: NodeProcess) -> None:
    keys = ["a/", "a//b", "a/../b", "ü %", "a%2Fb", "/"]
    with nginx([node.port], below_a_path) as proxy:
        for key in keys:
            path = f"/node1/gossip/data/{quote(key, safe='')}"
            assert TlsClient(proxy, TOKEN).request("PUT", path, b'"here"').status == 201
    assert [node.client.read(key).json["data"] for key in keys] == ["here"] * len(keys)


# The admin


@pytest.mark.parametrize("host", [NAME, SECOND, f"{SECOND}:8443", "10.42.0.17", "localhost"])
def test_the_admin_accepts_logins_under_every_allowed_host_name(
    client: TlsClient, host: str
) -> None:
    answer = log_in(client, host, f"https://{host}")
    assert (answer.status, answer.headers.get("Location")) == (302, "/node1/admin/"), answer.body
    session = answer.headers["Set-Cookie"].partition(";")[0]
    assert b"Log out" in client.request("GET", "/node1/admin/", Host=host, Cookie=session).body


@pytest.mark.parametrize("origin", ["https://evil.example", f"https://{SECOND}:9", "null"])
def test_the_admin_refuses_forms_from_other_origins(client: TlsClient, origin: str) -> None:
    answer = log_in(client, SECOND, origin)
    assert answer.status == 403
    assert origin.encode() in answer.body
    assert b"PUBLIC_URL" in answer.body


def test_login_without_cookies_gets_403_explaining_https_requirement(client: TlsClient) -> None:
    form = {"Content-Type": "application/x-www-form-urlencoded", "Origin": f"https://{NAME}"}
    answer = client.request("POST", "/node1/admin/login/", b"username=admin", **form)
    assert answer.status == 403
    assert b"cookies are sent only over HTTPS" in answer.body


# Compression


def test_weak_etag_of_gzipped_response_works_in_if_match(client: TlsClient) -> None:
    path = "/node1/gossip/data/compressed"
    assert client.request("PUT", path, b"1").status == 201
    read = client.request("GET", path, **{"Accept-Encoding": "gzip"})
    assert gzip.decompress(read.body) == b'{"success":true,"data":1}'
    assert read.headers["ETag"].startswith("W/")
    known = {"If-Match": read.headers["ETag"]}
    assert client.request("PUT", path, b"2", **known).status == 201
    assert client.request("PUT", path, b"3", **known).status == 412


def test_compressed_events_arrive_without_delay(client: TlsClient) -> None:
    path = "/node1/gossip/events?prefix=compressed-events"
    with client.asked("GET", path, **{"Accept-Encoding": "gzip"}) as stream:
        assert stream.headers["Content-Encoding"] == "gzip"
        decompress = zlib.decompressobj(zlib.MAX_WBITS | 16).decompress
        parts = (decompress(part) for part in iter(lambda: stream.read1(65_536), b""))
        assert any(b"event: hello\n" in part for part in parts)
        client.request("PUT", "/node1/gossip/data/compressed-events", b"1")
        assert any(b"event: data_set\n" in part for part in parts)


# Proxies with their own authentication


def test_proxy_with_basic_auth_can_substitute_api_token(node: NodeProcess) -> None:
    def logging_in(text: str) -> str:
        token = f'proxy_set_header Authorization "Bearer {TOKEN}";\n'
        return text.replace("    proxy_set_header Host", f"    {token}    proxy_set_header Host")

    login = {"Authorization": "Basic b3BlcmF0b3I6eA=="}
    refused = node.client.request("PUT", "/gossip/data/login", b"1", **login)
    assert refused.status == 401
    assert "login of a proxy" in refused.json["message"]
    with nginx([node.port], logging_in) as proxy:
        answer = TlsClient(proxy).request("PUT", "/gossip/data/login", b"1", **login)
        assert answer.status == 201


# Caches


def caching(text: str) -> str:
    return (
        "proxy_cache_path cache keys_zone=all:1m;\n"
        "proxy_cache all;\n"
        "proxy_cache_valid any 10m;\n" + text
    )


def test_a_caching_proxy_serves_no_outdated_data(node: NodeProcess) -> None:
    with nginx([node.port], caching) as proxy:
        client = TlsClient(proxy, TOKEN)
        for path in ("/gossip/data/report.csv", "/gossip/data?prefix=report", "/gossip/state"):
            client.get(path)
        assert client.read("report.csv").status == 404
        for value in (b"1", b"2"):
            assert client.request("PUT", "/gossip/data/report.csv", value).status == 201
            assert client.read("report.csv").json["data"] == int(value)
            assert client.data("report") == {"report.csv": int(value)}
            assert client.state()["report.csv"]["value"] == int(value)


# Lost responses and retries


class Forgetful:
    """A proxy that forwards every request to a node, but replaces the first responses.

    Each item of `answers` replaces one response. An empty item simulates a lost response, and None
    lets the real response through.
    """

    def __init__(self, target: int, answers: Sequence[bytes | None]) -> None:
        self._target = target
        self._answers = list(answers)

    def serve(self, listener: socket.socket) -> None:
        while True:
            try:
                accepted, _ = listener.accept()
            except OSError:
                return
            with accepted:
                answer = self._pass_on(accepted.recv(65_536))
                instead = self._answers.pop(0) if self._answers else None
                accepted.sendall(answer if instead is None else instead)

    def _pass_on(self, request: bytes) -> bytes:
        with socket.create_connection(("127.0.0.1", self._target), timeout=15) as node:
            node.sendall(request)
            return b"".join(iter(lambda: node.recv(65_536), b""))


@contextmanager
def forgetful(target: int, answers: Sequence[bytes | None] = (b"",)) -> Iterator[list[int]]:
    """Run one `Forgetful` proxy on two ports, which nginx treats as two web processes."""
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
    between = Forgetful(target, answers)
    threads = [threading.Thread(target=between.serve, args=(each,)) for each in listeners]
    for thread in threads:
        thread.start()
    yield [listener.getsockname()[1] for listener in listeners]
    for listener, thread in zip(listeners, threads, strict=True):
        listener.shutdown(socket.SHUT_RDWR)
        listener.close()
        thread.join()


@pytest.mark.parametrize(
    ("query", "condition", "status"),
    [("", {}, 201), ("", {"If-None-Match": "*"}, 502), ("?ifVersion=0", {}, 502)],
)
def test_proxy_retries_write_after_lost_response_only_if_unconditional(
    node: NodeProcess, query: str, condition: dict[str, str], status: int
) -> None:
    # nginx must not retry a conditional write. The retry would report a conflict, because the first
    # attempt has already created the key.
    path = f"/gossip/data/lost-{len(query)}-{status}"
    with forgetful(node.port) as ports, nginx(ports) as proxy:
        answer = TlsClient(proxy, TOKEN).request("PUT", path + query, b'"mine"', **condition)
    assert answer.status == status
    assert node.client.get(path).json["data"] == "mine"


@pytest.mark.parametrize(
    ("method", "query", "status"),
    [("PUT", "", 200), ("PUT", "?cas=0", 502), ("DELETE", "?dc=dc1&cas=5", 502)],
)
def test_proxy_retries_consul_write_after_lost_response_unless_write_is_check_and_set(
    node: NodeProcess, method: str, query: str, status: int
) -> None:
    with forgetful(node.port) as ports, nginx(ports) as proxy:
        answer = TlsClient(proxy, TOKEN).request(method, f"/v1/kv/lost-{status}{query}", b"")
    assert answer.status == status


def impatient(text: str) -> str:
    """Shorten nginx's read timeout from the default of one minute to one second."""
    return "proxy_read_timeout 1s;\n" + below_a_path(text)


def test_consul_blocking_query_is_exempt_from_default_proxy_read_timeout(node: NodeProcess) -> None:
    index = node.client.get("/v1/kv/quiet").headers["X-Consul-Index"]
    with nginx([node.port], impatient) as proxy:
        answer = TlsClient(proxy, TOKEN).get(f"/node1/v1/kv/quiet?index={index}&wait=2s")
    assert (answer.status, answer.headers.get("X-Consul-Index")) == (404, index)


@pytest.mark.parametrize("path", ["/gossip/data/k", "/v1/kv/k", "/v1/kv/k?index=0"])
def test_non_blocking_read_of_frozen_process_times_out_with_504(path: str) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as frozen,
        nginx([frozen.getsockname()[1]], impatient) as proxy,
    ):
        assert TlsClient(proxy).get(f"/node1{path}").status == 504


def unavailable(message: str) -> bytes:
    """Return a raw 503 response like the one that a web process sends."""
    reason = "unanswered" if "may still happen" in message else "unavailable"
    body = failure(503, message, reason=reason).content
    head = f"HTTP/1.1 503 \r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
@pytest.mark.parametrize("first", ["lost", "unknown"])
def test_proxy_reports_that_write_may_have_happened_if_its_retry_also_fails(
    node: NodeProcess, method: str, first: str
) -> None:
    unknown = unavailable("The worker was lost: the write may still happen")
    answers = [b"" if first == "lost" else unknown, unavailable("No worker runs the node")]
    with forgetful(node.port, answers) as ports, nginx(ports) as proxy:
        answer = TlsClient(proxy, TOKEN).request(method, "/gossip/data/hidden", b"1")
    assert answer.status == 503
    assert "the write may still happen" in answer.json["message"]
    assert answer.effect == "unknown"


def test_proxy_skips_unreachable_process_and_returns_write_response_unchanged(
    node: NodeProcess,
) -> None:
    with (
        forgetful(node.port, [unavailable("No worker runs the node")] * 4) as [port, _],
        nginx([free_port(), port]) as proxy,
    ):
        client = TlsClient(proxy, TOKEN)
        answers = [client.request("PUT", "/gossip/data/passed", b"1") for _ in range(8)]
    assert {answer.json["message"] for answer in answers[:4]} == {"No worker runs the node"}
    assert {answer.effect for answer in answers[:4]} == {"none"}
    assert {(answer.status, "Content-Length" in answer.headers) for answer in answers[4:]} == {
        (201, True)
    }


# Scrapers and health checks


@pytest.mark.parametrize("host", ["10.42.0.17:3001", "[fd00::17]:3001"])
def test_metrics_and_status_page_accept_ip_address_as_host(node: NodeProcess, host: str) -> None:
    assert b"gossip_ready 1.0" in node.client.request("GET", "/metrics", Host=host).body
    assert node.client.request("GET", "/", Host=host).status == 200


def test_scraper_needs_no_host_header(node: NodeProcess) -> None:
    with socket.create_connection(("127.0.0.1", node.port), timeout=15) as scraper:
        scraper.sendall(f"GET /metrics HTTP/1.0\r\nAuthorization: Bearer {TOKEN}\r\n\r\n".encode())
        assert re.match(rb"HTTP/1.\d 200 ", scraper.recv(65_536))


@pytest.mark.parametrize("line", [b"OPTIONS / HTTP/1.0", b"GET /readyz HTTP/1.0"])
def test_a_health_check_needs_no_host_header(node: NodeProcess, line: bytes) -> None:
    with socket.create_connection(("127.0.0.1", node.port), timeout=15) as probe:
        probe.sendall(line + b"\r\n\r\n")
        assert re.match(rb"HTTP/1.\d 20\d ", probe.recv(65_536))
