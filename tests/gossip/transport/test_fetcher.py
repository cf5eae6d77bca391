"""Tests `HttpFetcher` against real HTTP and HTTPS servers."""

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable
from pathlib import Path

import pytest

from gossip.conf.parsers import HostRule
from gossip.core.machine.effects import Fetch
from gossip.runtime.interfaces import FetchRefused
from gossip.transport.fetcher import LARGE_AT_ONCE, LARGE_BYTES, MIN_RATE, READ_SIZE, HttpFetcher
from gossip.transport.resolver import Resolver
from tests.gossip.transport.fetching import BODY, MOST, Pinned
from tests.support.fakes.loop_clock import advance_clock
from tests.support.network.ports import free_port
from tests.support.servers.certificate import certified
from tests.support.servers.raw_http_server import answer, chunked, chunks, http_peer, sized
from tests.support.waiting import DEADLINE, until

CHUNKED = "Transfer-Encoding: chunked"


def fetch(port: int, host: str = "127.0.0.1", *, loopback_allowed: bool = True) -> Fetch:
    return Fetch(f"http://{host}:{port}/gossip/state", loopback_allowed, MOST)


async def refusal(effect: Fetch, fetcher: HttpFetcher | None = None) -> str:
    with pytest.raises(FetchRefused) as refused:
        await (fetcher or HttpFetcher(Resolver()))(effect)
    return str(refused.value)


@pytest.mark.parametrize(
    "said",
    [
        sized(BODY),
        chunked(BODY[:3], BODY[3:]),
        answer(BODY),
        answer(BODY, media_type="Application/JSON; charset=utf-8"),
        b"HTTP/1.1 103 Early Hints\r\n\r\n" + sized(BODY),
        sized(BODY).replace(b"HTTP/1.1", b"HTTP/1.0"),
    ],
    ids=["sized", "chunked", "closed", "charset", "informed", "old"],
)
async def test_fetch_returns_whole_body_for_each_http_framing(said: bytes) -> None:
    async with http_peer(said) as peer:
        assert await HttpFetcher(Resolver())(fetch(peer.port)) == BODY


async def test_fetch_closes_connection_that_server_keeps_open() -> None:
    async with http_peer(sized(BODY), stays=True) as peer:
        assert await HttpFetcher(Resolver())(fetch(peer.port)) == BODY
        await asyncio.wait_for(peer.gone.wait(), DEADLINE)


async def test_fetch_sends_query_string() -> None:
    async with http_peer(sized(BODY)) as peer:
        await HttpFetcher(Resolver())(Fetch(f"http://127.0.0.1:{peer.port}/a?b=c", True, MOST))
    assert peer.requests[0].startswith(b"GET /a?b=c HTTP/1.1\r\n")


async def test_fetch_sends_only_required_headers() -> None:
    async with http_peer(sized(BODY)) as peer:
        await HttpFetcher(Resolver())(fetch(peer.port, "localhost"))
    [request] = peer.requests
    assert request.decode().splitlines() == [
        "GET /gossip/state HTTP/1.1",
        f"Host: localhost:{peer.port}",
        "Accept: application/json",
        "Accept-Encoding: identity",
        "Connection: close",
        "",
    ]


async def test_fetch_connects_to_address_returned_by_resolver() -> None:
    async with http_peer(sized(BODY)) as peer:
        fetcher = HttpFetcher(Pinned("127.0.0.1"))
        assert await fetcher(fetch(peer.port, "peer.invalid")) == BODY
    assert f"\r\nHost: peer.invalid:{peer.port}\r\n".encode() in peer.requests[0]


async def test_fetch_tries_next_address_if_port_is_closed() -> None:
    async with http_peer(sized(BODY)) as peer:
        fetcher = HttpFetcher(Pinned("::1", "127.0.0.1"))
        assert await fetcher(fetch(peer.port, "peer.invalid")) == BODY


async def test_fetcher_ignores_proxy_environment_variables(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("http_proxy", "all_proxy"):
        monkeypatch.setenv(name, f"http://127.0.0.1:{free_port()}")
    async with http_peer(sized(BODY)) as peer:
        assert await HttpFetcher(Resolver())(fetch(peer.port)) == BODY


@pytest.mark.parametrize("status", ["204 No Content", "404 Not Found", "500 Oops", "206 Partial"])
async def test_fetch_rejects_status_other_than_200(status: str) -> None:
    async with http_peer(answer(b"", status=status)) as peer:
        assert await refusal(fetch(peer.port)) == f"status {status[:3]}"


async def test_fetch_does_not_follow_redirects() -> None:
    async with http_peer(answer(b"", "Location: /elsewhere", status="302 Found")) as peer:
        assert await refusal(fetch(peer.port)) == "status 302"
    assert len(peer.requests) == 1


@pytest.mark.parametrize(
    ("said", "reason"),
    [
        (answer(BODY, media_type="text/html"), "not JSON"),
        (b"HTTP/1.1 200 OK\r\n\r\n" + BODY, "not JSON"),
        (answer(BODY, "Content-Encoding: gzip"), "the response is compressed"),
        (b"", "not HTTP"),
        (b"220 mail.example ESMTP\r\n\r\n", "not HTTP"),
        (sized(BODY)[:-1], "not HTTP"),
        (answer(chunks(BODY), CHUNKED), "not HTTP"),
        (answer(b"xyz\r\n", CHUNKED), "not HTTP"),
        (answer(BODY, "Content-Length: -1"), "not HTTP"),
        (answer(b"", "Connection: upgrade", status="101 Switching Protocols"), "not HTTP"),
        (answer(BODY, "X: " + "x" * 1_000_000), "not HTTP"),
    ],
    ids=[
        *("html", "untyped", "packed", "silent", "mail", "cut", "cut-chunk", "bad-chunk"),
        *("bad-length", "switching", "large-head"),
    ],
)
async def test_fetch_rejects_malformed_truncated_or_non_json_response(
    said: bytes, reason: str
) -> None:
    async with http_peer(said) as peer:
        assert (await refusal(fetch(peer.port))).startswith(reason)


@pytest.mark.parametrize("frame", [sized, chunked, answer])
async def test_body_one_byte_over_limit_is_rejected(frame: Callable[[bytes], bytes]) -> None:
    async with http_peer(frame(b"x" * MOST)) as peer:
        assert await HttpFetcher(Resolver())(fetch(peer.port)) == b"x" * MOST
    async with http_peer(frame(b"x" * (MOST + 1))) as peer:
        assert await refusal(fetch(peer.port)) == f"over {MOST} bytes"


async def test_content_length_over_limit_is_rejected_before_reading_body() -> None:
    head = answer(b"", f"Content-Length: {MOST + 1}")
    async with http_peer(head, stays=True) as peer:
        assert await refusal(fetch(peer.port)) == f"over {MOST} bytes"
        await asyncio.wait_for(peer.gone.wait(), DEADLINE)


@pytest.mark.parametrize(
    ("head", "endless"),
    [
        (answer(b"", CHUNKED), chunks(b"x" * 100)),
        (answer(b""), b"x" * 100),
    ],
    ids=["chunked", "closed"],
)
async def test_endless_body_is_aborted_at_size_limit(head: bytes, endless: bytes) -> None:
    async with http_peer(head, endless=endless) as peer:
        assert await refusal(fetch(peer.port)) == f"over {MOST} bytes"
        await asyncio.wait_for(peer.gone.wait(), DEADLINE)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("said", "endless"),
    [
        (b"", b""),
        (sized(BODY)[:-1], b""),
        (b"", b"HTTP/1.1 103 Early Hints\r\n\r\n"),
    ],
    ids=["nothing", "not-all", "hints"],
)
async def test_fetch_timeout_closes_connection(said: bytes, endless: bytes) -> None:
    async with http_peer(said, stays=True, endless=endless) as peer:
        fetcher = HttpFetcher(Resolver(), timeout=10 * DEADLINE)
        refused = asyncio.create_task(refusal(fetch(peer.port), fetcher))
        await until(lambda: peer.requests)
        advance_clock(10 * DEADLINE)
        assert await asyncio.wait_for(refused, DEADLINE) == "timed out"
        await asyncio.wait_for(peer.gone.wait(), DEADLINE)


async def test_connection_reset_is_reported_as_broken_off() -> None:
    async def reset(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        # With a linger time of zero, a close sends a reset.
        linger = struct.pack("ii", 1, 0)
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
        writer.transport.abort()

    async with await asyncio.start_server(reset, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        assert (await refusal(fetch(port))).startswith("connection lost: ")


async def test_cancelled_fetch_closes_connection() -> None:
    async with http_peer(b"", stays=True) as peer:
        fetcher = HttpFetcher(Resolver(), timeout=10 * DEADLINE)
        fetching = asyncio.ensure_future(fetcher(fetch(peer.port)))
        await until(lambda: peer.requests)
        fetching.cancel()
        await asyncio.wait([fetching])
        assert fetching.cancelled()
        await asyncio.wait_for(peer.gone.wait(), DEADLINE)


@pytest.mark.slow
async def test_parsing_many_small_chunks_yields_to_event_loop() -> None:
    turns = 0

    async def count() -> None:
        nonlocal turns
        while True:
            await asyncio.sleep(0)
            turns += 1

    pieces = [b"x"] * 30_000
    async with http_peer(chunked(*pieces)) as peer:
        counting = asyncio.create_task(count())
        effect = Fetch(f"http://127.0.0.1:{peer.port}/", loopback_allowed=True, most=len(pieces))
        assert len(await HttpFetcher(Resolver(), timeout=DEADLINE)(effect)) == len(pieces)
        counting.cancel()
    assert turns > len(chunks(*pieces)) / READ_SIZE


@pytest.mark.parametrize(
    ("loopback_allowed", "deny", "reason"),
    [(False, [], "loopback"), (True, ["localhost"], "GOSSIP_DIAL_DENY")],
)
async def test_fetcher_does_not_connect_to_forbidden_address(
    loopback_allowed: bool, deny: list[HostRule], reason: str
) -> None:
    async with http_peer(sized(BODY)) as peer:
        effect = fetch(peer.port, "localhost", loopback_allowed=loopback_allowed)
        assert reason in await refusal(effect, HttpFetcher(Resolver(deny=deny)))
    assert peer.requests == []


async def test_fetch_timeout_grows_with_bytes_received(monkeypatch) -> None:
    # At this rate, the first part extends the timeout of 500 seconds by 1,000 seconds.
    monkeypatch.setattr("gossip.transport.fetcher.MIN_RATE", 1)
    part = b"x" * 1_000
    head = answer(b"", f"Content-Length: {2 * len(part)}")

    async def let_fetcher_run() -> None:
        # Count iterations of the event loop, because a pause could use up a single long sleep.
        for _ in range(20):
            await asyncio.sleep(0.001)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(head + part)
        await let_fetcher_run()
        advance_clock(600)
        await let_fetcher_run()
        writer.write(part)
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        port = server.sockets[0].getsockname()[1]
        fetch = Fetch(f"http://127.0.0.1:{port}/gossip/state", True, 10 * MIN_RATE)
        assert await HttpFetcher(Resolver(), timeout=500)(fetch) == 2 * part


async def test_stalled_large_downloads_do_not_block_small_fetch() -> None:
    go_on, size = asyncio.Event(), LARGE_BYTES + 2 * MIN_RATE
    arrived = 0

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal arrived
        request = await reader.readuntil(b"\r\n\r\n")
        if b"small" in request:
            writer.write(sized(b"{}"))
        else:
            writer.write(answer(b"x" * (LARGE_BYTES + 1), f"Content-Length: {size}"))
            arrived += 1
            await go_on.wait()
            writer.write(b"x" * (size - LARGE_BYTES - 1))
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        fetcher = HttpFetcher(Resolver(), timeout=5)
        large = [
            asyncio.create_task(fetcher(Fetch(f"{url}/large", True, size)))
            for _ in range(LARGE_AT_ONCE + 1)
        ]
        await until(lambda: arrived == len(large))
        assert await fetcher(Fetch(f"{url}/small", True, size)) == b"{}"
        go_on.set()
        assert [len(body) for body in await asyncio.gather(*large)] == [size] * len(large)


@pytest.fixture
def tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ssl.SSLContext:
    """The context of a server named `peer.invalid`, whose certificate this process trusts."""
    file = certified("peer.invalid", tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    return context


async def test_https_fetch_sends_url_host_name_as_sni(tls: ssl.SSLContext) -> None:
    names: list[str | None] = []

    def remember(_: ssl.SSLObject, name: str | None, __: ssl.SSLContext) -> None:
        names.append(name)

    tls.sni_callback = remember
    async with http_peer(sized(BODY), tls=tls) as peer:
        effect = Fetch(f"https://peer.invalid:{peer.port}/", loopback_allowed=True, most=MOST)
        assert await HttpFetcher(Pinned("127.0.0.1"))(effect) == BODY
    assert names == ["peer.invalid"]


@pytest.mark.parametrize("host", ["other.invalid", "127.0.0.1"])
async def test_certificate_for_wrong_host_name_is_rejected(tls: ssl.SSLContext, host: str) -> None:
    async with http_peer(sized(BODY), tls=tls) as peer:
        effect = Fetch(f"https://{host}:{peer.port}/", loopback_allowed=True, most=MOST)
        with pytest.raises(FetchRefused, match="certificate"):
            await HttpFetcher(Pinned("127.0.0.1"))(effect)
    assert peer.requests == []
