"""Forwarding peer connections and calls to the worker, through a real `RpcServer`."""

import asyncio
import time
from collections.abc import AsyncIterator

import pytest
from structlog.testing import capture_logs

from gossip.core.errors import Unavailable, WriteRefused, WriteUnanswered
from gossip.rpc import client as upstream
from gossip.rpc import forwarding, protocol
from gossip.rpc.client import RpcClient
from gossip.rpc.forwarding import ForwardingHub
from gossip.rpc.protocol import Worker
from gossip.rpc.server import Address, RpcServer
from gossip.runtime.interfaces import OpenLink
from tests.support.fakes.fake_hub import Link, Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.network.ports import free_port
from tests.support.waiting import DEADLINE, until

WRITE = Worker.write, "k", b"1", None, None, None


class Wire:
    """A fake WebSocket to a peer, which records the frames and close codes that are sent to it."""

    def __init__(self) -> None:
        self.frames: list[str] = []
        self.codes: list[int] = []
        self.reads = asyncio.Event()
        self.reads.set()

    async def send(self, frame: str) -> None:
        await self.reads.wait()
        self.frames.append(frame)

    async def close(self, code: int, reason: str) -> None:
        self.codes.append(code)


class World:
    """An `RpcServer` for a fake node, with the RPC client and forwarding hub of another process."""

    def __init__(self) -> None:
        self.node = Listening()
        self.fake = FakeNode()
        self.rpc_server = RpcServer(self.node, self.fake, "secret")
        self.place: Address | None = None
        self.client = RpcClient(self._find)
        self.hub = ForwardingHub(self.client)

    async def _find(self) -> Address | None:
        return self.place

    async def open(self, epoch: int = 1) -> Address:
        """Start the RPC server, and make its address available to the client."""
        self.place = Address(epoch, "127.0.0.1", await self.rpc_server.open("127.0.0.1"), "secret")
        return self.place

    async def connected(self, wire: Wire, *, local: bool = False) -> tuple[OpenLink, Link]:
        """Connect a peer, and return its connections in the forwarding process and the worker."""
        before = len(self.node.links)
        near = self.hub.opened(wire, remote_is_loopback=local)
        await until(lambda: len(self.node.links) > before)
        return near, self.node.links[-1]

    async def close(self) -> None:
        await self.hub.close()
        await self.client.close()
        await self.rpc_server.close()


@pytest.fixture(autouse=True)
def hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the time that a closing hub waits for the worker's last frames."""
    monkeypatch.setattr(forwarding, "LINGER_TIME", 0.05)


@pytest.fixture
async def world() -> AsyncIterator[World]:
    made = World()
    await made.open()
    await made.client.begin()
    yield made
    await made.close()


@pytest.fixture
async def lonely(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    """A `World` whose RPC server hasn't started yet, and whose client retries often."""
    monkeypatch.setattr(upstream, "RECONNECT_INTERVAL", 0.01)
    made = World()
    await made.client.begin()
    yield made
    await made.close()


async def send(link: OpenLink, *frames: str | bytes) -> None:
    """Pass frames from a peer to the connection, in the same way as a real transport."""
    for frame in frames:
        if not link.received(frame):
            await link.room()


async def test_frames_are_forwarded_both_ways_in_order(world: World) -> None:
    wire = Wire()
    near, far = await world.connected(wire, local=True)
    assert far.remote_is_loopback
    frames: list[str | bytes] = [f"text {number} \u20ac" for number in range(100)]
    frames.append(b"\xff")
    await send(near, *frames)
    await until(lambda: far.frames == frames)
    for frame in frames:
        await far.wire.send(frame)
    await until(lambda: wire.frames == frames)


@pytest.mark.parametrize("local", [False, True])
async def test_worker_is_told_whether_forwarded_peer_uses_tls(world: World, local: bool) -> None:
    await world.connected(Wire(), local=local)
    world.hub.opened(Wire(), remote_is_loopback=local, tls=True)
    await until(lambda: len(world.node.links) == 2)
    origins = [(link.remote_is_loopback, link.tls) for link in world.node.links]
    assert origins == [(local, False), (local, True)]


async def test_close_code_is_forwarded_in_both_directions(world: World) -> None:
    near, far = await world.connected(Wire())
    near.received("leave")
    near.closed(4410)
    await until(lambda: far.codes == [4410])
    assert far.frames == ["leave"]
    wire = Wire()
    _, far = await world.connected(wire)
    await far.wire.close(4401, "not admitted")
    await until(lambda: wire.codes == [4401])


async def test_frames_are_forwarded_if_peer_disconnects_immediately(world: World) -> None:
    near = world.hub.opened(Wire())
    near.received("leave")
    near.closed(1000)
    await until(lambda: world.node.links and world.node.links[0].frames == ["leave"])


async def test_slow_peer_does_not_delay_other_peers(world: World) -> None:
    slow, quick = Wire(), Wire()
    slow.reads.clear()
    _, first = await world.connected(slow)
    _, second = await world.connected(quick)
    flood = asyncio.create_task(send_much(first))
    await asyncio.sleep(0)
    await second.wire.send("hello")
    await until(lambda: quick.frames == ["hello"])
    assert not flood.done()
    slow.reads.set()
    await asyncio.wait_for(flood, DEADLINE)


async def send_much(link: Link) -> None:
    for _ in range(200):
        await link.wire.send("x" * 100_000)


@pytest.mark.slow
async def test_peer_connection_waits_for_worker_until_timeout(
    lonely: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forwarding, "WORKER_TIMEOUT", 30.0)
    wire = Wire()
    link = lonely.hub.opened(wire)
    sending = asyncio.create_task(send(link, "early"))
    await asyncio.sleep(0.05)
    assert not sending.done()
    await lonely.open()
    await sending
    await until(lambda: lonely.node.links and lonely.node.links[0].frames == ["early"])
    lonely.place = None
    await lonely.rpc_server.close()
    await until(lambda: not lonely.client.connected)
    monkeypatch.setattr(forwarding, "WORKER_TIMEOUT", 0.1)
    refused = Wire()
    link = lonely.hub.opened(refused)
    # The task that reads the socket must not wait for ever.
    await asyncio.wait_for(send(link, "late", "later"), DEADLINE)
    assert refused.codes == [1013]


async def test_last_frames_reach_peer_when_worker_and_forwarder_stop_together(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forwarding, "LINGER_TIME", 2 * DEADLINE)
    wire = Wire()
    _, far = await world.connected(wire)
    closing = asyncio.create_task(world.hub.close())
    await world.rpc_server.close()
    await far.wire.send("leave")
    await far.wire.close(1000, "goodbye")
    await asyncio.wait_for(closing, DEADLINE)
    assert (wire.frames, wire.codes) == (["leave"], [1000])


async def test_rpc_call_returns_result_or_raises_error_from_worker(world: World) -> None:
    assert (await world.client.call(*WRITE)).result == await world.fake.get("k")
    world.fake.refusal = WriteRefused("clock", "it is off")
    with pytest.raises(WriteRefused, match="it is off") as refused:
        await world.client.call(*WRITE)
    assert refused.value.reason == "clock"


@pytest.mark.slow
async def test_write_raises_write_unanswered_if_worker_stops_before_responding(
    world: World,
) -> None:
    world.fake.gate.clear()
    calling = asyncio.create_task(world.client.call(*WRITE))
    await until(lambda: world.fake.waiting)
    world.place = None
    await world.rpc_server.close()
    with pytest.raises(WriteUnanswered):
        await calling
    with pytest.raises(Unavailable):
        await world.client.call(*WRITE)
    world.fake.gate.set()


async def test_closing_client_waits_for_response_to_pending_write(world: World) -> None:
    world.fake.gate.clear()
    calling = asyncio.create_task(world.client.call(*WRITE))
    await until(lambda: world.fake.waiting)
    closing = asyncio.create_task(world.client.close())
    await asyncio.sleep(0)
    world.fake.gate.set()
    assert (await calling).result == await world.fake.get("k")
    await closing


async def test_unencodable_call_does_not_affect_other_calls(world: World) -> None:
    wrong = Worker.write, "\ud800", b"1", None, None, None
    asked = (world.client.call(*call) for call in (WRITE, wrong, WRITE))
    first, second, third = await asyncio.gather(*asked, return_exceptions=True)
    assert isinstance(second, UnicodeEncodeError)
    assert first.result.key == third.result.key == "k"  # type: ignore[union-attr]


async def test_calls_wait_for_new_worker(lonely: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upstream, "TAKEOVER_TIMEOUT", DEADLINE)
    asked = [asyncio.create_task(lonely.client.call(*WRITE)) for _ in range(3)]
    await asyncio.sleep(0.05)
    await lonely.open()
    assert all(await asyncio.gather(*asked))


@pytest.mark.slow
async def test_client_disconnects_from_unresponsive_worker_and_reconnects_later(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "RESPONSE_TIMEOUT", 0.05)
    answering = asyncio.Event()
    monkeypatch.setattr(world.rpc_server, "_check", answering.wait)
    calling = asyncio.create_task(world.client.call(*WRITE))
    with pytest.raises(WriteUnanswered):
        await calling
    assert not world.client.connected
    monkeypatch.setattr(upstream, "RESPONSE_TIMEOUT", DEADLINE)
    answering.set()
    await until(lambda: world.client.connected)


@pytest.mark.slow
async def test_local_event_loop_stall_is_not_logged_as_worker_outage(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "RESPONSE_TIMEOUT", 1.5)
    monkeypatch.setattr(upstream, "TAKEOVER_TIMEOUT", DEADLINE)
    # Cancel any health check that started with the original, longer timeout.
    world.client.reconnect_now()
    await world.client.call(*WRITE)
    stalls = [1.6]

    async def stall_once() -> None:
        # Simulate a burst of requests by blocking one iteration of the event loop.
        if stalls:
            time.sleep(stalls.pop())  # noqa: ASYNC251

    monkeypatch.setattr(world.rpc_server, "_check", stall_once)
    with capture_logs() as logged:
        await until(lambda: not stalls)
        await world.client.call(*WRITE)
    assert logged == []


async def test_rpc_server_uses_requested_port_or_falls_back_to_free_port(world: World) -> None:
    port = free_port()
    first, second = (RpcServer(world.node, world.fake, "secret") for _ in range(2))
    try:
        assert await first.open("127.0.0.1", port) == port
        assert await second.open("127.0.0.1", port) != port
    finally:
        await first.close()
        await second.close()


async def test_rpc_server_rejects_wrong_secret(world: World) -> None:
    assert world.place is not None
    guessed = Address(2, world.place.host, world.place.port, "guessed")

    async def find() -> Address:
        return guessed

    stranger = RpcClient(find)
    await stranger.begin()
    assert not stranger.connected
    await stranger.close()
    assert world.client.connected


async def test_malformed_request_closes_only_its_own_connection(world: World) -> None:
    connection = await world.client.connect(protocol.CALLS)
    await connection.send(b"\xc1")
    await asyncio.wait_for(connection.wait_closed(), DEADLINE)
    assert await world.client.call(*WRITE)


async def test_client_switches_to_newer_worker_and_never_back_to_replaced_one(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The connections to the former worker stay open, as if that worker were paused."""
    monkeypatch.setattr(upstream, "CHECK_INTERVAL", 0.01)
    wire, other = Wire(), World()
    await world.connected(wire)
    former, world.place = world.place, await other.open(epoch=2)
    await until(lambda: wire.codes == [1012])
    await world.client.call(*WRITE)
    assert await other.fake.get("k") is not None
    # After a fail-over, Redis may name the former worker again.
    world.place = former
    await asyncio.sleep(0.05)
    world.fake.refusal = WriteRefused("stopping")
    await world.client.call(*WRITE)
    await other.close()


async def test_reconnect_now_cancels_connection_attempt_to_paused_worker(
    lonely: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "CONNECT_TIMEOUT", 60.0)
    waiting: list[asyncio.StreamWriter] = []
    paused = await asyncio.start_server(lambda _, writer: waiting.append(writer), "127.0.0.1", 0)
    lonely.place = Address(1, "127.0.0.1", paused.sockets[0].getsockname()[1], "secret")
    await until(lambda: waiting)
    await lonely.open(epoch=2)
    lonely.client.reconnect_now()
    await lonely.client.wait_connected(5)
    waiting[0].close()
    paused.close()
