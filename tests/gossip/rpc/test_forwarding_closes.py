"""How a forwarded peer connection ends when the worker is missing or lost."""

import asyncio
from types import SimpleNamespace

import pytest
from websockets.exceptions import ConnectionClosed

from gossip.core.errors import Unavailable
from gossip.rpc import forwarding
from gossip.rpc.forwarding import ForwardingHub
from tests.support.fakes.runtime_fakes import MemoryWire
from tests.support.waiting import until


class Upstream:
    """A fake RPC client that also serves as its own connection to the worker."""

    def __init__(self):
        self.connected = True
        self.refuses = False
        self.frames, self.codes = [], []
        self.lost, self.aborted = asyncio.Event(), asyncio.Event()
        self.transport = SimpleNamespace(abort=self.aborted.set)
        self.hub = ForwardingHub(self)

    async def wait_connected(self, within):
        await until(lambda: self.connected)

    async def connect(self, path):
        if self.refuses:
            raise Unavailable("no worker")
        return self

    async def send(self, frame):
        if self.lost.is_set():
            raise ConnectionClosed(None, None)
        self.frames.append(frame)

    async def recv(self):
        await self.lost.wait()
        raise ConnectionClosed(None, None)

    async def close(self, code):
        self.codes.append(code)


@pytest.fixture
async def upstream(monkeypatch):
    monkeypatch.setattr(forwarding, "LINGER_TIME", 0)
    made = Upstream()
    yield made
    await made.hub.close()


async def test_peer_is_told_to_try_later_without_worker(upstream):
    upstream.refuses = True
    link = upstream.hub.opened(wire := MemoryWire())
    link.received("join")
    await link.room()
    await until(lambda: wire.closed_with)
    assert wire.closed_with == (1013, "the node is not there")


async def test_peer_is_told_of_restart_if_worker_is_lost(upstream):
    link = upstream.hub.opened(wire := MemoryWire())
    upstream.lost.set()
    link.received("join")
    await link.room()
    await until(lambda: wire.closed_with)
    assert wire.closed_with == (1012, "the node restarts")


@pytest.mark.parametrize("code", [None, 1005, 1006])
async def test_reserved_close_code_is_forwarded_as_normal_closure(upstream, code):
    upstream.hub.opened(MemoryWire()).closed(code)
    await until(lambda: upstream.codes)
    assert upstream.codes == [1000]


async def test_frames_are_discarded_if_peer_disconnects_before_worker_arrives(upstream):
    upstream.connected = False
    link = upstream.hub.opened(MemoryWire())
    link.received("join")
    link.closed(1000)
    upstream.connected = True
    await until(lambda: upstream.codes)
    assert upstream.frames == []


async def test_closing_hub_closes_both_sides_of_open_connection(upstream):
    await upstream.hub.opened(wire := MemoryWire()).room()
    await upstream.hub.close()
    assert wire.closed_with == (1012, "the node restarts")
    assert upstream.aborted.is_set()


async def test_hub_rejects_outgoing_connection(upstream):
    with pytest.raises(ValueError, match="Only the process that runs the node"):
        upstream.hub.opened(MemoryWire(), dialed="ws://a.example/ws")
