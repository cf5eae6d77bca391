"""Connecting to a name with several addresses: one that works is enough."""

import socket
import ssl
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from websockets.asyncio.server import ServerConnection
from websockets.http11 import Request, Response

from gossip.core.machine.effects import Dial, Fetch
from gossip.core.peering.dial_failures import explain_failure
from gossip.runtime.interfaces import DialRefused
from gossip.transport.client import WebsocketDialer
from gossip.transport.fetcher import HttpFetcher
from gossip.transport.resolver import Lookups, Resolver
from tests.gossip.transport.loopback_links import HERE, linked, node
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_resolver import leading_to, silent
from tests.support.network.ports import free_port
from tests.support.servers.certificate import certified
from tests.support.servers.raw_http_server import http_peer, sized
from tests.support.waiting import DEADLINE

THERE = "127.0.9.2"


async def refusal(
    url: str, resolver: Resolver | None = None, *, within: float = 5.0
) -> DialRefused:
    dialer = WebsocketDialer(resolver or Resolver(), timeout=within)
    with pytest.raises(DialRefused) as refused:
        await dialer(Dial(url, loopback_allowed=True), Listening())
    return refused.value


async def test_unresponsive_address_does_not_delay_connecting_to_another() -> None:
    async with node(HERE) as port:
        with silent(THERE, port):
            began = time.monotonic()
            async with linked(leading_to(THERE, HERE), port):
                assert time.monotonic() - began < 3


@pytest.mark.slow
async def test_unresponsive_address_does_not_delay_fetch() -> None:
    async with http_peer(sized(b"{}")) as peer:
        with silent(THERE, peer.port):
            effect = Fetch(f"http://all.example:{peer.port}/", loopback_allowed=True, most=100)
            fetcher = HttpFetcher(leading_to(THERE, HERE), timeout=3.0)
            assert await fetcher(effect) == b"{}"


async def test_slow_dns_lookup_does_not_count_towards_connect_timeout() -> None:
    resolver = leading_to(HERE, after=2 * DEADLINE)
    async with node(HERE) as port, linked(resolver, port, timeout=DEADLINE) as link:
        assert link.codes == []


async def test_dialer_tries_next_address_after_failed_handshake() -> None:
    def not_found(connection: ServerConnection, _: Request) -> Response:
        return connection.respond(404, "")  # type: ignore[arg-type]

    async with node(HERE) as port, node(THERE, port, process_request=not_found):
        # Connect several times, because the addresses are tried in random order.
        for _ in range(8):
            async with linked(leading_to(THERE, HERE), port) as link:
                assert link.codes == []


async def test_repeated_connections_to_host_name_reach_all_addresses() -> None:
    met: set[str] = set()

    def remember(connection: ServerConnection, _: Request) -> None:
        met.add(connection.local_address[0])

    resolver = leading_to(HERE, THERE, "127.0.9.3")
    async with (
        node(HERE, process_request=remember) as port,
        node(THERE, port, process_request=remember),
        node("127.0.9.3", port, process_request=remember),
    ):
        for _ in range(100):
            async with linked(resolver, port):
                pass
            if len(met) == 3:
                return
    pytest.fail(f"only {met}")


async def test_hundreds_of_refused_addresses_produce_one_short_error() -> None:
    addresses = [f"127.0.8.{number}" for number in range(1, 255)]
    refused = await refusal(f"ws://all.example:{free_port()}/ws", leading_to(*addresses))
    assert (str(refused), refused.refused) == ("connection refused", True)


async def test_host_header_omits_trailing_dot() -> None:
    hosts: list[str] = []

    def remember(_: ServerConnection, request: Request) -> None:
        hosts.append(request.headers["Host"])

    async with node(HERE, process_request=remember) as port:
        async with linked(leading_to(HERE), port, "Node1.example.") as link:
            assert link.dialed == f"ws://Node1.example.:{port}/ws"
        assert hosts == [f"node1.example:{port}"]


# Error messages for failed connection attempts, as shown in the log and the health report


@pytest.mark.parametrize(
    ("host", "cause"),
    [
        ("nobody.invalid", "name or service not known"),
        ("a..example", "no host name: a part of it is empty or too long"),
    ],
)
async def test_unresolvable_host_error_includes_cause(host: str, cause: str) -> None:
    # With this flag, the system reports every name as unknown without asking a name server.
    getaddrinfo = partial(socket.getaddrinfo, flags=socket.AI_NUMERICHOST)
    resolver = Resolver(look_up=Lookups(getaddrinfo))
    refused = await refusal(f"ws://{host}:{free_port()}/ws", resolver)
    assert str(refused) == cause
    assert refused.refused is False


@pytest.mark.slow
async def test_connect_timeout_error_includes_duration() -> None:
    port = free_port()
    with silent(THERE, port):
        assert str(await refusal(f"ws://{THERE}:{port}/ws", within=0.2)) == "no answer within 0.2 s"


async def test_non_http_server_is_reported_as_invalid_http_response() -> None:
    async with http_peer(b"220 mail.example ESMTP\r\n") as peer:
        said = str(await refusal(f"ws://{HERE}:{peer.port}/ws"))
    assert said.startswith("did not receive a valid HTTP response")


async def test_http_1_0_web_server_is_explained_as_not_being_node() -> None:
    async with http_peer(b"HTTP/1.0 404 File not found\r\n\r\n") as peer:
        url = f"ws://{HERE}:{peer.port}/ws"
        cause = str(await refusal(url))
    expected = f"The server at {url} isn't a gossipnode node (HTTP 404). Check the port."
    assert explain_failure(url, cause).startswith(expected)
    # The host name may have a second address, at which nothing listens.
    assert explain_failure(url, f"connection refused; {cause}").startswith(expected)


def trusted(monkeypatch: pytest.MonkeyPatch, file: Path) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(file))


def distrusted(monkeypatch: pytest.MonkeyPatch, file: Path) -> None:
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)


@pytest.mark.parametrize(
    ("trust", "host", "cause"),
    [
        (
            distrusted,
            "peer.invalid",
            "self-signed certificate; its issuer isn't in GOSSIP_CA_FILE",
        ),
        (
            trusted,
            "other.invalid",
            "Hostname mismatch, certificate is not valid for 'other.invalid'.",
        ),
    ],
)
async def test_connection_error_describes_certificate_problem(
    trust: Callable[[pytest.MonkeyPatch, Path], None],
    host: str,
    cause: str,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    file = certified("peer.invalid", tmp_path)
    trust(monkeypatch, file)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    async with node(HERE, ssl=context) as port:
        assert str(await refusal(f"wss://{host}:{port}/ws", leading_to(HERE))) == cause


async def test_tls_connection_to_plaintext_port_fails() -> None:
    async with node(HERE) as port:
        assert await refusal(f"wss://{HERE}:{port}/ws")
