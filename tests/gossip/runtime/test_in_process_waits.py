"""A request to a new node waits for the initial sync or the first connections, if it needs them."""

import asyncio

import pytest

from gossip import services
from gossip.core import client_rules
from gossip.core.errors import Unsure
from gossip.core.machine.events import WriteRequested
from gossip.core.replica.entries import Entry
from gossip.services.reads import Listing, aslices_of
from tests.gossip.runtime.engine_with_fakes import World
from tests.support.waiting import DEADLINE

ENTRY = Entry("k", 1, b"1")


@pytest.fixture
async def world(monkeypatch):
    """A running engine whose node has neither connected to its peers nor received their data."""
    monkeypatch.setattr(client_rules, "SYNC_WAIT_TIMEOUT", 600)
    monkeypatch.setattr(client_rules, "START_TIMEOUT", 600)
    world = World()
    node = world.node
    node.catching_up = node.starting = True
    node.why_key_may_exist = lambda key=None: "behind" if node.catching_up else None
    node.entries = lambda prefix, after, live: iter(list(node.held.values()))
    await world.start()
    yield world
    await world.engine.finish()


async def start_waiting(request):
    """Start a request, check that it doesn't finish, and return its task."""
    task = asyncio.ensure_future(request)
    await asyncio.wait([task], timeout=5 * client_rules.POLL_INTERVAL)
    assert not task.done()
    return task


async def only_listed_entry(partial):
    [[entry]] = [chunk async for chunk in aslices_of(Listing(partial=partial))]
    return entry


READS = {
    "get": lambda: services.aget("k"),
    "listing": lambda: only_listed_entry(partial=False),
    "partial_listing": lambda: only_listed_entry(partial=True),
}
WRITES = {
    "conditional": (lambda: services.aset("k", 1, if_absent=True), "catching_up"),
    "delete": (lambda: services.adelete("k"), "catching_up"),
    "copies": (lambda: services.aset("k", 1, copies=2), "starting"),
}


@pytest.mark.parametrize("name", READS)
async def test_read_returns_key_that_arrives_during_initial_sync(world, name):
    task = await start_waiting(READS[name]())
    world.node.held["k"], world.node.catching_up = ENTRY, False
    assert await asyncio.wait_for(task, DEADLINE) == ENTRY


@pytest.mark.parametrize("name", READS)
async def test_read_raises_unsure_if_initial_sync_takes_too_long(world, name, monkeypatch):
    monkeypatch.setattr(client_rules, "SYNC_WAIT_TIMEOUT", client_rules.POLL_INTERVAL)
    with pytest.raises(Unsure) as raised:
        await asyncio.wait_for(READS[name](), DEADLINE)
    assert raised.value.reason == "behind"


async def test_waiting_read_raises_unsure_when_node_shuts_down(world):
    task = await start_waiting(services.aget("k"))
    await world.engine.finish()
    with pytest.raises(Unsure):
        await asyncio.wait_for(task, DEADLINE)


@pytest.mark.parametrize("name", WRITES)
async def test_write_reaches_core_only_after_node_can_decide_on_it(world, name):
    write, waits_while = WRITES[name]
    task = await start_waiting(write())
    assert not any(isinstance(event, WriteRequested) for event in world.node.events)
    world.node.held["k"] = ENTRY
    setattr(world.node, waits_while, False)
    await asyncio.wait_for(task, DEADLINE)
    assert [entry.key for entry in world.journal.calls] == ["k"]


async def test_plain_write_and_read_of_present_key_do_not_wait(world):
    world.node.held["k"] = ENTRY
    async with asyncio.timeout(DEADLINE):
        assert await world.engine.interface.get("k") == ENTRY
        await services.aset("other", 2)
    assert world.journal.calls == [Entry("other", 1, b"2")]
