"""The driver must invalidate other processes' read caches before it reports a change."""

import os
from collections.abc import AsyncIterator
from typing import Any

import pytest

from gossip.core.machine.effects import NotifyWatchers, StoreEntry
from gossip.core.machine.events import LinksWanted, StopRequested
from gossip.core.replica.entries import Entry
from gossip.runtime.change_counters import CounterReader
from gossip.runtime.driver import Driver
from gossip.runtime.tasks import Tasks
from tests.support.fakes.runtime_fakes import MemoryJournal, ScriptedNode, no_fetcher
from tests.support.waiting import until


class World:
    def __init__(self) -> None:
        self.node: Any = ScriptedNode()
        self.node.catching_up, self.node.stale = False, None
        nobody: Any = None
        self.driver = Driver(self.node, dialer=nobody, fetcher=no_fetcher, journal=MemoryJournal())
        location = self.driver.counters.location()
        assert location is not None
        self.count = CounterReader(os.dup(location.descriptor)).count


@pytest.fixture
async def world() -> AsyncIterator[World]:
    made, tasks = World(), Tasks()
    tasks.start(made.driver.run())
    made.driver.enqueue(LinksWanted())
    await until(lambda: made.count("any"))
    yield made
    made.driver.enqueue(StopRequested())
    await tasks.stop()
    made.driver.counters.close()


async def test_all_changed_keys_are_invalidated_before_first_watcher_notification(
    world: World,
) -> None:
    first, second = Entry("a", 1, b"1"), Entry("b", 1, b"1")
    world.node.script = lambda _: [NotifyWatchers(first), StoreEntry(second, notified=True)]
    before, seen = world.count("any"), []
    feed: Any = world.driver.feed
    feed.watched, feed.entry = True, lambda _: seen.extend(map(world.count, "abc"))
    world.driver.enqueue(LinksWanted())
    await until(lambda: seen)
    assert seen == [before + 1, before + 1, before]


@pytest.mark.parametrize(("doubt", "value"), [("catching_up", True), ("stale", "minority")])
async def test_read_caches_are_invalidated_when_node_becomes_stale_or_starts_syncing(
    world: World, doubt: str, value: object
) -> None:
    before = world.count("any")
    setattr(world.node, doubt, value)
    world.driver.enqueue(LinksWanted())
    await until(lambda: world.count("any") > before)
