"""How an `RpcClient` checks on the worker, and reports its outages."""

import asyncio
from contextlib import AsyncExitStack
from unittest.mock import AsyncMock, Mock

import pytest
from structlog.testing import capture_logs

from gossip.core.errors import Unavailable
from gossip.rpc.client import RECONNECT_INTERVAL, RpcClient
from gossip.rpc.protocol import Worker
from gossip.rpc.server import Address, RpcServer
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import DEADLINE, until

INTERVAL = 10 * DEADLINE


class World:
    """A fake worker, and the callbacks of its client."""

    def __init__(self, stack):
        self.stack, self.node = stack, FakeNode()
        self.server = RpcServer(Listening(), self.node, "secret")
        self.find, self.on_silence = AsyncMock(), Mock()

    async def connect(self, name="worker"):
        """Return a client that has finished its first background check."""
        client = RpcClient(self.find, self.on_silence, name)
        self.stack.push_async_callback(client.close)
        await client.begin()
        first = client.kept_at(Worker.overview)
        await until(lambda: client.kept_at(Worker.overview) > first)
        return client

    async def fail_check(self, client):
        self.node.unavailable = Unavailable("the node is stopping")
        client.reconnect_now()
        await until(lambda: not client.connected)


@pytest.fixture
async def world(monkeypatch):
    monkeypatch.setattr("gossip.rpc.client.CHECK_INTERVAL", INTERVAL)
    monkeypatch.setattr("gossip.rpc.client.RESPONSE_TIMEOUT", INTERVAL)
    async with AsyncExitStack() as stack:
        made = World(stack)
        made.find.return_value = Address(
            1, "127.0.0.1", await made.server.open("127.0.0.1"), "secret"
        )
        stack.push_async_callback(made.server.close)
        yield made


async def test_connected_client_does_not_poll_at_reconnect_interval(world):
    await world.connect()
    world.find.reset_mock()
    for _ in range(5):
        advance_clock(RECONNECT_INTERVAL)
        await asyncio.sleep(0)
    world.find.assert_not_called()


async def test_error_response_to_check_is_not_reported_as_silence(world):
    await world.fail_check(await world.connect())
    world.on_silence.assert_not_called()


@pytest.mark.parametrize(
    ("name", "events"), [("worker", ["worker_failing", "worker_recovered"]), ("", [])]
)
async def test_outage_and_recovery_are_logged_only_by_named_client(world, name, events):
    client = await world.connect(name)
    with capture_logs() as logs:
        await world.fail_check(client)
        world.node.unavailable = None
        client.reconnect_now()
        await client.wait_connected(DEADLINE)
    assert [line["event"] for line in logs] == events


async def test_arrival_of_missing_worker_is_logged(world):
    client = RpcClient(world.find, name="")
    world.stack.push_async_callback(client.close)
    with capture_logs() as logs:
        client.report_missing()
        await client.begin()
    assert [line["event"] for line in logs] == ["worker_missing", "worker_recovered"]


async def test_call_raises_unavailable_if_worker_is_lost_as_wait_ends(monkeypatch):
    client = RpcClient(AsyncMock(return_value=None))
    monkeypatch.setattr(client, "wait_connected", AsyncMock())
    with pytest.raises(Unavailable, match="no worker of this node answers"):
        await client.call(Worker.get, "k")


async def search_three_times(world, client):
    world.find.reset_mock()
    for count in (1, 2, 3):
        client.reconnect_now()
        await until(lambda count=count: world.find.await_count >= count)


@pytest.mark.parametrize(("seconds", "events"), [(0, ["worker_failing"]), (INTERVAL, [])])
async def test_graceful_stop_is_logged_as_outage_only_after_restart_timeout(
    world, monkeypatch, seconds, events
):
    monkeypatch.setattr("gossip.rpc.client.RESTART_TIMEOUT", seconds)
    client = await world.connect()
    world.find.return_value = None
    with capture_logs() as logs:
        await world.server.close()
        await until(lambda: not client.connected)
        await search_three_times(world, client)
    assert [line["event"] for line in logs] == events


async def test_client_that_never_found_worker_logs_no_outage(world, monkeypatch):
    monkeypatch.setattr("gossip.rpc.client.RESTART_TIMEOUT", 0)
    world.find.return_value = None
    client = RpcClient(world.find)
    world.stack.push_async_callback(client.close)
    with capture_logs() as logs:
        await client.begin()
        await search_three_times(world, client)
    assert logs == []
