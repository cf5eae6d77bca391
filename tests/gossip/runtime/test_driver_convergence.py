"""Tests real nodes and drivers that are connected in memory instead of by sockets."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

import pytest

from gossip.core.machine.config import Config
from gossip.core.machine.effects import Dial
from gossip.core.machine.events import KeyWrite, Started
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.runtime.driver import Driver
from gossip.runtime.interfaces import DialRefused, Hub, OpenLink
from tests.support.fakes.runtime_fakes import MemoryJournal, no_fetcher
from tests.support.waiting import DEADLINE, until


class End:
    """One end of a connection: frames sent here arrive at the other end."""

    def __init__(self) -> None:
        self.here: OpenLink | None = None
        self.there: OpenLink | None = None
        self.closed = asyncio.Event()

    async def send(self, frame: str) -> None:
        if self.there is not None and not self.closed.is_set():
            self.there.received(frame)

    async def close(self, code: int, reason: str) -> None:
        if self.closed.is_set() or self.here is None or self.there is None:
            return
        self.closed.set()
        self.here.closed(code)
        self.there.closed(code)


class Net:
    """The drivers of all nodes by URL, and the dialer that connects them."""

    def __init__(self) -> None:
        self.drivers: dict[str, Driver] = {}

    async def dial(self, dial: Dial, hub: Hub) -> None:
        if dial.url not in self.drivers:
            raise DialRefused("nothing listens", refused=True)
        near, far = End(), End()
        far.closed = near.closed
        near.here = far.there = hub.opened(near, dialed=dial.url, remote_is_loopback=True)
        far.here = near.there = self.drivers[dial.url].opened(far, remote_is_loopback=True)
        await near.closed.wait()

    @asynccontextmanager
    async def node(self, port: int, *bootstrap: int) -> AsyncIterator[tuple[Node, Driver]]:
        """Run a node that listens at this port until the body ends."""
        url = f"ws://localhost:{port}/ws"
        config = Config(
            node_id=f"node-{port}",
            public_key="",
            gossip_endpoint=url,
            api_endpoint=f"http://localhost:{port}",
            bootstrap=tuple(f"ws://localhost:{other}/ws" for other in bootstrap),
        )
        node = Node(config, Random(port))
        driver = self.drivers[url] = Driver(
            node, dialer=self.dial, fetcher=no_fetcher, journal=MemoryJournal()
        )
        driver.start(Started(incarnation=1))
        task = asyncio.create_task(driver.run())
        yield node, driver
        del self.drivers[url]
        await driver.settle()
        driver.leave()
        await asyncio.wait_for(task, DEADLINE)
        await driver.close()


def active(node: Node) -> list[str]:
    return [view.record.node_id for view in node.members() if view.status == "active"]


async def write(driver: Driver, key: str, value: bytes | None) -> Entry:
    [entry] = (await driver.write_queue.write([KeyWrite(key, value)])).result
    return entry


async def test_two_nodes_connect_and_replicate_writes_and_deletes() -> None:
    net = Net()
    async with net.node(1) as (one, first), net.node(2, 1) as (two, second):
        await until(lambda: active(one) == ["node-2"] and active(two) == ["node-1"])
        written = await write(first, "k", b'{"a":1}')
        await until(lambda: two.get("k") == written)
        tombstone = await write(second, "k", None)
        await until(lambda: one.get("k") == tombstone)
        assert tombstone.version > written.version


@pytest.mark.slow
async def test_two_nodes_converge_after_thousand_concurrent_writes() -> None:
    net = Net()
    async with net.node(1) as (one, first), net.node(2, 1) as (two, second):
        await until(lambda: active(one) and active(two))
        await asyncio.gather(
            *(write(first, f"a{number}", b"1") for number in range(500)),
            *(write(second, f"b{number}", b"2") for number in range(500)),
        )
        await until(lambda: len(list(one.entries())) == len(list(two.entries())) == 1_000)
        assert list(one.entries()) == list(two.entries())


async def test_new_node_downloads_all_data_and_is_inactive_after_stopping() -> None:
    net = Net()
    async with net.node(1) as (one, first):
        for number in range(20):
            await write(first, f"k{number}", b"1")
        async with net.node(2, 1) as (two, _):
            await until(lambda: len(list(two.entries())) == 20)
        await until(lambda: active(one) == [])
