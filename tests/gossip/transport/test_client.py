"""Tests `WebsocketDialer` against real WebSocket servers."""

import asyncio
import contextlib
import http
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from ipaddress import ip_network
from typing import Any

import pytest
from websockets.asyncio.server import ServerConnection, serve
from websockets.http11 import Request, Response

from gossip.core.machine.effects import Dial
from gossip.core.trust.admission_rules import Admission
from gossip.runtime.interfaces import DialRefused
from gossip.runtime.websocket import MESSAGE_LIMIT, PING_INTERVAL, PING_TIMEOUT, UNPROVEN_LIMIT
from gossip.transport.client import WebsocketDialer
from gossip.transport.resolver import Resolver
from gossip.utils import socket_owner
from tests.support.fakes.fake_hub import Link, Listening
from tests.support.fakes.loop_clock import advance_clock
from tests.support.network.ports import free_port
from tests.support.waiting import DEADLINE, until

Handler = Callable[[ServerConnection], Any]


async def echo(connection: ServerConnection) -> None:
    async for message in connection:
        await connection.send(message)


@asynccontextmanager
async def peer(handler: Handler = echo, **options: Any) -> AsyncIterator[int]:
    async with serve(handler, "127.0.0.1", 0, **options) as server:
        yield server.sockets[0].getsockname()[1]


@asynccontextmanager
async def dialed(
    port: int, host: str = "127.0.0.1", admission: Admission = Admission.OFF
) -> AsyncIterator[tuple[Link, asyncio.Task[None]]]:
    """Connect to a local server, and yield the link and the task that serves it."""
    hub = Listening()
    dialer = WebsocketDialer(Resolver(), admission=admission)
    serving = asyncio.create_task(dialer(dial(f"ws://{host}:{port}/ws"), hub))
    try:
        await until(lambda: hub.links or serving.done())
        yield hub.links[0], serving
    finally:
        serving.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await serving


def dial(url: str, *, loopback_allowed: bool = True) -> Dial:
    return Dial(url, loopback_allowed)


async def refusal(effect: Dial) -> DialRefused:
    hub = Listening()
    with pytest.raises(DialRefused) as refused:
        await WebsocketDialer(Resolver())(effect, hub)
    assert hub.links == []
    return refused.value


@pytest.mark.parametrize(
    ("addresses", "expected"),
    [
        (["127.0.0.1"], "127.0.0.1"),
        (["127.0.0.1", "127.0.0.2"], None),
        (["127.0.0.1", "127.0.0.3"], None),
    ],
    ids=["one", "several", "one of two is denied"],
)
async def test_link_reports_address_only_if_name_has_no_other(addresses, expected):
    async def look_up(host):
        return addresses

    async def close(connection):
        await connection.close()

    hub = Listening()
    dialer = WebsocketDialer(Resolver(deny=[ip_network("127.0.0.3")], look_up=look_up))
    async with peer(close) as port:
        await dialer(dial(f"ws://peer1:{port}/ws"), hub)
    assert [link.only_address for link in hub.links] == [expected]


async def test_connection_carries_frames_in_both_directions() -> None:
    async with peer() as port, dialed(port) as (link, _):
        assert link.dialed == f"ws://127.0.0.1:{port}/ws"
        assert link.remote_is_loopback
        await link.wire.send("ä")
        await link.wire.send("b")
        await until(lambda: link.frames == ["ä", "b"])


@pytest.mark.parametrize(
    ("admission", "frames", "arrives"),
    [(Admission.REQUIRE, 2, False), (Admission.REQUIRE, 3, True), (Admission.ACCEPT, 1, True)],
    ids=["greeting and proof", "and then the join", "no proof required"],
)
async def test_large_frame_is_refused_until_peer_authenticates_if_authentication_is_required(
    admission: Admission, frames: int, arrives: bool
) -> None:
    async def respond(connection: ServerConnection) -> None:
        for _ in range(frames):
            await connection.recv()
        await connection.send(bytes(UNPROVEN_LIMIT))
        await connection.wait_closed()

    async with peer(respond) as port, dialed(port, admission=admission) as (link, _):
        for _ in range(frames):
            await link.wire.send("frame")
        await until(lambda: link.frames or link.codes)
        assert bool(link.frames) == arrives
        assert bool(link.codes) == (not arrives)


async def test_handshake_has_host_header_and_no_credentials() -> None:
    requests: list[Request] = []

    def remember(_: ServerConnection, request: Request) -> None:
        requests.append(request)

    async with peer(process_request=remember) as port, dialed(port, "localhost"):
        [request] = requests
        assert request.path == "/ws"
        assert request.headers["Host"] == f"localhost:{port}"
        assert not {"Authorization", "Origin", "Sec-WebSocket-Extensions"} & set(request.headers)


async def test_dialer_ignores_proxy_environment_variables(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{free_port()}")
    async with peer() as port, dialed(port) as (link, _):
        assert link.codes == []


async def test_peer_close_code_is_reported() -> None:
    async def leave(connection: ServerConnection) -> None:
        await connection.close(4409, "duplicate")

    async with peer(leave) as port, dialed(port) as (link, serving):
        await serving
        assert link.codes == [4409]


async def test_broken_connection_is_reported_without_close_code() -> None:
    async def break_off(connection: ServerConnection) -> None:
        connection.transport.abort()

    async with peer(break_off) as port, dialed(port) as (link, serving):
        await serving
        assert link.codes == [None]


async def test_close_frame_follows_earlier_frames_and_second_close_is_ignored() -> None:
    received: list[object] = []

    async def collect(connection: ServerConnection) -> None:
        received.extend([message async for message in connection])
        received.append((connection.close_code, connection.close_reason))

    async with peer(collect) as port, dialed(port) as (link, serving):
        for number in range(100):
            await link.wire.send(str(number))
        await link.wire.close(1000, "ü" * 100)
        await link.wire.send("too late")
        await link.wire.close(1000, "again")
        await serving
        await until(lambda: len(received) == 101)
        assert received == [*map(str, range(100)), (1000, "ü" * 61)]
        assert link.codes == [1000]


@pytest.mark.slow
async def test_close_times_out_if_peer_does_not_respond() -> None:
    connected: list[ServerConnection] = []

    async def freeze(connection: ServerConnection) -> None:
        connected.append(connection)
        connection.transport.pause_reading()
        await connection.wait_closed()

    async with peer(freeze, close_timeout=0.1) as port, dialed(port) as (link, serving):
        await until(lambda: connected)
        await link.wire.close(4413, "slow reader")
        await serving
        assert link.codes == [4413]


@pytest.mark.slow
async def test_message_over_size_limit_closes_connection() -> None:
    async def state(connection: ServerConnection) -> None:
        await connection.send("x" * MESSAGE_LIMIT)
        await connection.send("x" * (MESSAGE_LIMIT + 1))

    async with peer(state) as port, dialed(port) as (link, serving):
        await serving
        assert [len(frame) for frame in link.frames] == [MESSAGE_LIMIT]
        assert link.codes == [1009]


async def test_reading_pauses_while_receive_queue_is_full() -> None:
    sent = 0

    async def flood(connection: ServerConnection) -> None:
        nonlocal sent
        while True:
            await connection.send("x" * 65_536)
            sent += 1

    class Busy(Link):
        def received(self, data: str | bytes) -> bool:
            return False

        async def room(self) -> None:
            await asyncio.Event().wait()

    hub = Listening()
    hub.link_type = Busy
    async with peer(flood) as port:
        serving = asyncio.create_task(
            WebsocketDialer(Resolver())(dial(f"ws://127.0.0.1:{port}/ws"), hub)
        )
        await until(lambda: sent)
        before = 0
        while sent != before:
            before = sent
            # Run the event loop many times. The outer loop ends once the server can't send any
            # more.
            for _ in range(1_000):
                await asyncio.sleep(0)
        assert 0 < sent * 65_536 < 16 * 1_048_576
        serving.cancel()
        await asyncio.wait([serving])


async def test_cancelling_dialer_closes_connection() -> None:
    ended = asyncio.Event()

    async def wait(connection: ServerConnection) -> None:
        await connection.wait_closed()
        ended.set()

    async with peer(wait) as port:
        async with dialed(port) as (link, _):
            pass
        await asyncio.wait_for(ended.wait(), DEADLINE)
        assert link.codes == [None]


async def test_closed_port_is_reported_as_connection_refused() -> None:
    refused = await refusal(dial(f"ws://127.0.0.1:{free_port()}/ws"))
    assert refused.refused


async def test_http_error_is_not_reported_as_connection_refused() -> None:
    def not_found(connection: ServerConnection, _: Request) -> Response:
        return connection.respond(http.HTTPStatus.NOT_FOUND, "")

    async with peer(process_request=not_found) as port:
        refused = await refusal(dial(f"ws://127.0.0.1:{port}/ws"))
    assert not refused.refused
    assert "404" in str(refused)


async def test_redirect_is_not_followed_and_error_includes_target() -> None:
    paths: list[str] = []

    def away(connection: ServerConnection, request: Request) -> Response | None:
        paths.append(request.path)
        response = connection.respond(http.HTTPStatus.FOUND, "")
        response.headers["Location"] = "/elsewhere/ws"
        return response

    async with peer(process_request=away) as port:
        refused = await refusal(dial(f"ws://127.0.0.1:{port}/ws"))
    assert paths == ["/ws"]
    assert not refused.refused
    # The target tells the operator which URL to use.
    assert str(refused).endswith("HTTP 302 to /elsewhere/ws")


async def test_redirect_with_two_location_headers_reports_both_targets():
    def away(connection, _request):
        response = connection.respond(http.HTTPStatus.FOUND, "")
        # Each assignment adds another header.
        response.headers["Location"] = "/one/ws"
        response.headers["Location"] = "/two/ws"
        return response

    async with peer(process_request=away) as port:
        refused = await refusal(dial(f"ws://127.0.0.1:{port}/ws"))
    assert str(refused).endswith("HTTP 302 to /one/ws or /two/ws")


async def test_dialer_does_not_connect_to_forbidden_address() -> None:
    asked: list[ServerConnection] = []
    async with peer(asked.append) as port:
        refused = await refusal(dial(f"ws://localhost:{port}/ws", loopback_allowed=False))
    assert "loopback" in str(refused)
    assert not refused.refused
    assert asked == []


async def test_missing_pongs_close_connection_unless_peer_is_sending_data() -> None:
    limit = PING_INTERVAL + PING_TIMEOUT
    accepted: asyncio.Future[ServerConnection] = asyncio.Future()

    async def ignore_pings(connection: ServerConnection) -> None:
        connection.transport.pause_reading()
        accepted.set_result(connection)
        await connection.wait_closed()

    async with peer(ignore_pings, ping_interval=None) as port, dialed(port) as (link, serving):
        connection = await accepted
        try:
            for _ in range(12):
                advance_clock(limit / 4)
                link.frames.clear()
                await connection.send("more")
                await until(lambda: link.frames or serving.done())
                assert not serving.done()
            advance_clock(limit)
            await until(serving.done)
        finally:
            connection.transport.abort()


@pytest.mark.skipif(not socket_owner.can_identify_users(), reason="NOT TESTED: needs sock_diag")
async def test_dialer_trusts_only_own_user_if_asked_to(monkeypatch: pytest.MonkeyPatch) -> None:
    async def is_trusted(*, own_user_only: bool) -> bool:
        hub = Listening()
        async with peer(lambda connection: until(lambda: hub.links or refused)) as port:
            dialer = WebsocketDialer(Resolver(), own_user_only=own_user_only)
            try:
                await dialer(dial(f"ws://127.0.0.1:{port}/ws"), hub)
            except DialRefused as error:
                refused.append(str(error))
        return any(link.remote_is_loopback for link in hub.links)

    refused: list[str] = []
    assert await is_trusted(own_user_only=True)
    monkeypatch.setattr(socket_owner, "_owner", lambda *_: socket_owner.UNKNOWN)
    assert not await is_trusted(own_user_only=True)
    monkeypatch.setattr(socket_owner, "_owner", lambda *_: 54_321)
    assert await is_trusted(own_user_only=False)
    assert not await is_trusted(own_user_only=True)
    assert refused == ["it runs as the user 54321"]
