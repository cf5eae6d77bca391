"""What a writer, a reader and a peer see before and after the journal commits a write."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from random import Random

import pytest

from gossip.core.errors import WriteRefused, WriteUnconfirmed
from gossip.core.machine.effects import Commit
from gossip.core.machine.events import Committed, KeyWrite, Started, WriteRequested
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.runtime.driver import Driver
from gossip.runtime.engine import Engine
from gossip.runtime.scans import Scan
from gossip.runtime.streams.watch import ChangeFilter
from gossip.runtime.tasks import cancel
from gossip.runtime.timers import instant
from gossip.runtime.write_queue import SMALL_KEYS
from tests.support.core.core_harness import config
from tests.support.fakes.loop_clock import advance_clock
from tests.support.fakes.runtime_fakes import (
    MemoryJournal,
    MemoryWire,
    ScriptedNode,
    memory_components,
    no_fetcher,
)
from tests.support.waiting import DEADLINE, until

KEY = "uncommitted-key"


async def run_other_tasks():
    for _ in range(50):
        await asyncio.sleep(0)


class Cable(MemoryWire):
    """A fake socket that passes its frames to the connection `far` of another node."""

    async def send(self, frame):
        self.sent.append(frame)
        self.far.received(frame)


class Cluster:
    """An engine whose commits the test controls, and its connection to a real peer."""

    def __init__(self):
        parts = replace(memory_components(), config=config(), node=Node(config(), Random(1)))
        self.journal = parts.journal
        self.ours = Engine(parts)
        self.outgoing = Cable()

    async def start(self, peer):
        await self.ours.prepare()
        await self.ours.begin()
        peer.start(Started(instant().wall))
        incoming = Cable()
        incoming.far = self.ours.hub.opened(self.outgoing)
        self.outgoing.far = peer.opened(incoming, dialed="ws://me.example:3001/ws")
        await self.ours.interface.write("first-key", b"1")
        await until(lambda: "first-key" in str(self.outgoing.sent))

    async def pending_write(self):
        self.journal.held = True
        write = asyncio.create_task(self.ours.interface.write(KEY, b"1"))
        await until(lambda: self.journal.waiting)
        await run_other_tasks()
        return write


@pytest.fixture
async def cluster(monkeypatch):
    monkeypatch.setattr("gossip.core.replication.handover.HANDOVER_TIMEOUT", 0)
    made = Cluster()
    theirs = config(node_id="0xpeer", gossip_endpoint="ws://peer.example:3001/ws")
    async with running(Node(theirs, Random(2))) as peer:
        try:
            await made.start(peer)
            yield made
        finally:
            made.journal.held = False
            made.journal.release()
            await made.ours.finish()


async def test_write_is_not_acknowledged_before_commit(cluster):
    write = await cluster.pending_write()
    assert not write.done()
    cluster.journal.release()
    assert (await write).result.key == KEY


async def test_write_is_not_readable_before_commit(cluster):
    node = cluster.ours.interface
    watch = await node.watch(ChangeFilter(key=KEY), None, asyncio.get_running_loop())
    write = await cluster.pending_write()
    assert await node.get(KEY) is None
    assert [step async for step in node.scan(Scan(KEY))] == []
    assert not watch.has_changes
    cluster.journal.release()
    written = (await write).result
    assert await node.get(KEY) == written
    assert watch.has_changes


async def test_write_is_not_sent_to_peer_before_commit(cluster):
    write = await cluster.pending_write()
    # Fire the timer that collects writes into one frame.
    advance_clock(0.5)
    await run_other_tasks()
    assert KEY not in str(cluster.outgoing.sent)
    cluster.journal.release()
    await write
    await until(lambda: KEY in str(cluster.outgoing.sent))


async def test_write_whose_commit_fails_is_rejected_and_neither_readable_nor_sent(cluster):
    write = await cluster.pending_write()
    cluster.journal.refuse("disk full")
    with pytest.raises(WriteRefused, match="disk full"):
        await write
    assert await cluster.ours.interface.get(KEY) is None
    cluster.journal.held = False
    await cluster.ours.interface.write("later-key", b"1")
    await until(lambda: "later-key" in str(cluster.outgoing.sent))
    assert KEY not in str(cluster.outgoing.sent)


def awaiting_copies(event):
    """A script that commits each write but never replies, as if no peer had stored it yet."""
    if isinstance(event, WriteRequested):
        return [Commit(event.request, tuple(Entry(it.key, 1, it.raw) for it in event.writes))]
    return []


@asynccontextmanager
async def running(node):
    driver = Driver(node, dialer=None, fetcher=no_fetcher, journal=MemoryJournal())
    task = asyncio.create_task(driver.run())
    try:
        yield driver
    finally:
        driver.leave()
        await asyncio.wait_for(task, DEADLINE)
        await driver.close()


def commits(node):
    return sum(isinstance(event, Committed) for event in node.events)


async def test_shutdown_after_commit_raises_write_unconfirmed():
    async with running(node := ScriptedNode(awaiting_copies)) as driver:
        write = asyncio.create_task(driver.write_queue.write([KeyWrite("k", b"1")], 2))
        await until(lambda: commits(node))
    with pytest.raises(WriteUnconfirmed, match="before its copies were confirmed"):
        await write


async def test_large_batch_that_waits_for_copies_does_not_block_next_one():
    batches = [[KeyWrite(f"{name}{n}", b"1") for n in range(SMALL_KEYS + 1)] for name in "ab"]
    async with running(node := ScriptedNode(awaiting_copies)) as driver:
        writes = [asyncio.create_task(driver.write_queue.write(batch, 2)) for batch in batches]
        await until(lambda: commits(node) == 2)
        await cancel(*writes)
