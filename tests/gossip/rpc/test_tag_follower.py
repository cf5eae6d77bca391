"""The worker copies its tags to a follower, which keeps them for a takeover."""

import asyncio
from contextlib import AsyncExitStack
from time import monotonic
from types import SimpleNamespace

import pytest

from gossip.core.events import TagRequested
from gossip.rpc import protocol, tag_follower
from gossip.rpc.client import RpcClient
from gossip.rpc.server import Address, RpcServer
from gossip.rpc.tag_follower import FollowerHello, TagFollower, serve_follower
from gossip.runtime.shared_tags import SharedTags, TagTable
from gossip.runtime.tasks import cancel
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, until

ROLE = TagRequested("role", "web", None)
HELLO = FollowerHello(TagTable(), standby=False)


@pytest.fixture(autouse=True)
def pause_tolerant_timeouts(monkeypatch):
    monkeypatch.setattr(tag_follower, "STALL_TIMEOUT", 2 * DEADLINE)
    monkeypatch.setattr(tag_follower, "CONFIRM_TIMEOUT", 2 * DEADLINE)


@pytest.fixture
def tags():
    shared = SharedTags(lambda _: True)
    shared.begin(2, TagTable())
    return shared


class Follower:
    """The worker's end of a fake connection. Tables are confirmed while `confirms` is set."""

    def __init__(self):
        self.tables = []
        self.confirms = asyncio.Event()

    async def send(self, table):
        self.tables.append(table)
        await asyncio.sleep(0)

    async def recv(self):
        await self.confirms.wait()

    async def wait_closed(self):
        await asyncio.Event().wait()


async def run_other_tasks():
    for _ in range(20):
        await asyncio.sleep(0)


async def test_worker_sends_table_once_at_start_and_once_per_change(tags):
    follower = Follower()
    follower.confirms.set()
    serving = asyncio.create_task(serve_follower(follower, tags, HELLO))
    await run_other_tasks()
    assert len(follower.tables) == 1
    await asyncio.wait_for(tags.changed(ROLE), DEADLINE)
    await run_other_tasks()
    assert len(follower.tables) == 2
    await cancel(serving)


async def test_tag_change_waits_for_confirmation(tags):
    follower = Follower()
    serving = asyncio.create_task(serve_follower(follower, tags, HELLO))
    await until(lambda: follower.tables)
    change = asyncio.create_task(tags.changed(ROLE))
    await run_other_tasks()
    assert not change.done()
    follower.confirms.set()
    await asyncio.wait_for(change, DEADLINE)
    await cancel(serving)


async def test_follower_that_never_confirms_stops_delaying_tag_change(tags, monkeypatch):
    monkeypatch.setattr(tag_follower, "CONFIRM_TIMEOUT", 0.01)
    follower = Follower()
    serving = asyncio.create_task(serve_follower(follower, tags, HELLO))
    await until(lambda: follower.tables)
    await asyncio.wait_for(asyncio.gather(tags.changed(ROLE), serving), DEADLINE)


async def test_worker_restores_tags_that_follower_offers(tags):
    follower = Follower()
    hello = FollowerHello(TagTable((1, 1), {"role": ("web", 3_600.0)}), standby=False)
    serving = asyncio.create_task(serve_follower(follower, tags, hello))
    await until(lambda: follower.tables)
    await cancel(serving)
    assert tags.table.tags["role"][1] == pytest.approx(monotonic() + 3_600, abs=DEADLINE)


@pytest.fixture
async def world(tags):
    """A follower that has received the first table from a real RPC server."""
    shared = SimpleNamespace(tags=tags, counters=SimpleNamespace(extend=lambda _: None))
    server = RpcServer(Listening(), FakeNode(), shared=shared)
    address = Address(1, "127.0.0.1", await server.open("127.0.0.1"))

    async def find():
        return address

    notified = []
    client, follower = RpcClient(find), TagFollower(lambda: notified.append(None), standby=True)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(server.close)
        stack.push_async_callback(client.close)
        await client.begin()
        await stack.enter_async_context(follower.following(client))
        await until(lambda: follower.table.revision == tags.table.revision)
        yield SimpleNamespace(server=server, follower=follower, notified=notified)


async def test_follower_has_tag_when_change_returns(world, tags):
    assert world.notified == []
    await asyncio.wait_for(tags.changed(ROLE), DEADLINE)
    assert world.follower.table.tags == {"role": ("web", None)}
    assert len(world.notified) == 1


async def test_follower_may_exit_and_disconnects_while_worker_keeps_tags(world, tags):
    await asyncio.wait_for(tags.changed(ROLE), DEADLINE)
    assert world.server.standbys == 1
    assert world.follower.release()
    await until(lambda: world.server.standbys == 0)


async def test_follower_may_not_exit_while_exiting_worker_relies_on_it(world, tags):
    await asyncio.wait_for(tags.changed(ROLE), DEADLINE)
    await until(tags.release)
    assert not world.follower.release()


async def test_follower_without_worker_may_not_exit_with_tags(world, tags):
    await asyncio.wait_for(tags.changed(ROLE), DEADLINE)
    with pytest.MonkeyPatch.context() as patch:
        aborted = []
        patch.setattr(protocol, "abort", aborted.append)
        await world.server.close()
        await until(lambda: any(each.request.path == protocol.TAGS for each in aborted))
    assert not world.follower.release()


def test_follower_without_tags_may_exit():
    assert TagFollower(lambda: None).release()


async def test_paused_follower_discards_tags_and_disconnects(world, tags, monkeypatch):
    await asyncio.wait_for(tags.changed(ROLE), DEADLINE)
    monkeypatch.setattr(tag_follower, "_RETRY_DELAY", DEADLINE)
    monkeypatch.setattr(tag_follower, "monotonic", lambda: monotonic() + 3 * DEADLINE)
    assert world.follower.table.tags == {}
    await until(lambda: world.server.standbys == 0)
