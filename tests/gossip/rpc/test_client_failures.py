"""What an `RpcClient` reports and closes when it can't use the worker."""

import asyncio
import errno
import os

import msgspec
import pytest

from gossip.core.errors import Unavailable
from gossip.rpc import protocol
from gossip.rpc.client import RpcClient, WrongWorker
from gossip.rpc.protocol import Worker
from gossip.rpc.server import Address, RpcServer
from gossip.runtime.scans import Scan
from gossip.runtime.streams.watch import ChangeFilter
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, until


class World:
    """A worker and a client. The client's search returns `found`, or raises it."""

    def __init__(self):
        self.server = RpcServer(Listening(), FakeNode(), "secret")
        self.client = RpcClient(self.find)
        self.found = None

    async def find(self):
        if isinstance(self.found, Exception):
            raise self.found
        return self.found

    async def search_fails(self, error):
        self.found = error
        self.client.reconnect_now()
        await until(lambda: self.client.last_error == str(error))


@pytest.fixture
async def world():
    made = World()
    made.found = Address(1, "127.0.0.1", await made.server.open("127.0.0.1"), "secret")
    yield made
    await made.client.close()
    await made.server.close()


async def test_wrong_worker_closes_all_connections(world):
    await world.client.begin()
    relayed = await world.client.connect(protocol.PEER)
    await world.search_fails(WrongWorker("another database"))
    await asyncio.wait_for(relayed.wait_closed(), DEADLINE)
    await until(lambda: world.server.processes == 0)
    with pytest.raises(Unavailable, match="another database"):
        await world.client.connect(protocol.PEER)
    with pytest.raises(Unavailable, match="another database"):
        world.client.last(Worker.overview)


async def test_failed_search_keeps_connection_to_worker(world):
    await world.client.begin()
    await world.search_fails(Unavailable("Redis is down"))
    assert await world.client.call(Worker.get, "k") is None


async def test_closed_client_closes_all_connections_and_rejects_calls(world):
    await world.client.begin()
    relayed = await world.client.connect(protocol.PEER)
    await world.client.close()
    await asyncio.wait_for(relayed.wait_closed(), DEADLINE)
    with pytest.raises(Unavailable, match="this process is stopping"):
        await world.client.call(Worker.get, "k")


async def test_rejected_secret_is_reported_with_http_status(world):
    world.found = msgspec.structs.replace(world.found, secret="other")
    await world.client.begin()
    with pytest.raises(Unavailable, match="HTTP 403"):
        await world.client.wait_connected(0)


@pytest.mark.parametrize(
    ("number", "cause"),
    [(errno.ECONNREFUSED, ""), (errno.EHOSTUNREACH, f" ({os.strerror(errno.EHOSTUNREACH)})")],
    ids=["refused", "unreachable"],
)
async def test_connection_error_is_reported_without_worker_address(
    world, monkeypatch, number, cause
):
    async def fail(url, **_):
        raise OSError(number, f"Connect call failed {url}")

    monkeypatch.setattr("gossip.rpc.client.connect", fail)
    await world.client.begin()
    assert world.client.last_error.startswith(f"no worker of this node answers{cause}, so")


async def test_listing_raises_unavailable_if_worker_is_lost(world, monkeypatch):
    async def stalled(*_, **__):
        asked.set()
        await resumed.wait()
        yield []

    asked, resumed = asyncio.Event(), asyncio.Event()
    monkeypatch.setattr(FakeNode, "entries", stalled)
    await world.client.begin()
    listing = asyncio.create_task(world.client.call(Worker.steps, b"cursor", Scan(), 1))
    await asked.wait()
    await world.search_fails(WrongWorker("another database"))
    resumed.set()
    with pytest.raises(Unavailable, match="the worker was lost"):
        await listing


async def test_unexpected_worker_exception_ends_subscription_with_unavailable(world, monkeypatch):
    async def broken(*_):
        raise ZeroDivisionError

    monkeypatch.setattr(FakeNode, "watch", broken)
    await world.client.begin()
    results = asyncio.Queue()
    request = protocol.call(0, Worker.changes, (ChangeFilter(), None))
    unsubscribe = await world.client.subscribe(request, results.put_nowait)
    error = await asyncio.wait_for(results.get(), DEADLINE)
    unsubscribe()
    assert isinstance(error, Unavailable)
    assert str(error) == "the worker hit an unexpected error"
