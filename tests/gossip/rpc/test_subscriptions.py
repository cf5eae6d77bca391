"""Watchers and listeners in a process other than the worker."""

import asyncio
import os
import tracemalloc

import msgspec
import pytest

from gossip.core.errors import Unavailable
from gossip.core.machine import message_items
from gossip.core.machine.events import Instant
from gossip.core.replica.entries import Entry
from gossip.rpc.server import SOCKET, RpcServer, serve_locally
from gossip.runtime.streams.listeners import Gap, Message, Topics
from gossip.runtime.streams.watch import ChangeFilter, WatchEnded, WatchRefused
from gossip.runtime.timers import instant
from tests.gossip.rpc.fake_worker import World, alias, world
from tests.support.fakes.fake_hub import Listening
from tests.support.waiting import DEADLINE, until

__all__ = ["alias", "world"]

LARGE = b"1" * 100_000


def watching(world, after=None, **interest):
    return world.remote.watch(ChangeFilter(**interest), after, world.remote.loop)


async def assert_receives_next_change(world, watch):
    entry = (await world.remote.write("next", b"1")).result
    assert (await anext(watch)).entry == entry


async def test_watchers_share_one_copy_of_a_change(world: World) -> None:
    first, second = [
        await world.remote.watch(ChangeFilter(key="k"), None, world.remote.loop) for _ in range(2)
    ]
    world.node.hold(Entry("k2", 1, b"1"), Entry("k", 1, b"1"))
    await until(lambda: first.has_changes and second.has_changes)
    [[one], [other]] = await first.batch(), await second.batch()
    assert one.subject == "k"
    assert one is other
    await world.stop()


async def test_listeners_receive_same_message_object_and_end_when_worker_stops(
    world: World,
) -> None:
    first, second = [await world.remote.listen(Topics(), world.remote.loop) for _ in range(2)]
    world.node.listeners.deliver(
        [message_items.DeliveredMessage("b", "a", b"1"), message_items.DeliveryGap("b")]
    )
    await until(lambda: first.has_changes and second.has_changes)
    one, other = await first.batch(), await second.batch()
    assert one == [Message("b", "a", b"1"), Gap("b")]
    assert one[0] is other[0]
    await world.stop()
    with pytest.raises(WatchEnded) as ended:
        await anext(first)
    assert ended.value.reason == "lost"


@pytest.mark.parametrize("skew", [0, 3_600_000])
async def test_query_deadline_is_adjusted_for_worker_clock_skew(
    world: World, skew: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def update_last_seen() -> int:
        now = instant().wall + skew
        world.node.set_overview(me=msgspec.structs.replace(me, last_seen=now))
        return now

    me = (await world.node.overview()).me
    await until(lambda: update_last_seen() and abs(world.remote.client.skew - skew) < 100)
    listener = await world.remote.listen(Topics(), world.remote.loop)
    now = update_last_seen()
    world.node.listeners.deliver(
        message_items.DeliveredMessage("b", topic, b"1", "", "r", deadline=now + left)
        for topic, left in (("first", 600_000), ("abandoned", 60_000), ("wanted", 600_000))
    )
    assert (await anext(listener)).key == "first"
    # Let the second query expire.
    later = Instant(instant().monotonic, instant().wall + 120_000)
    monkeypatch.setattr("gossip.runtime.streams.listeners.instant", lambda: later)
    assert (await anext(listener)).key == "wanted"
    await world.stop()


async def test_watchers_and_listeners_share_one_connection(world):
    before = len(os.listdir("/dev/fd"))  # noqa: PTH208
    await asyncio.gather(
        *(watching(world) for _ in range(20)),
        *(world.remote.listen(Topics(), world.remote.loop) for _ in range(20)),
    )
    # Both ends of the connection are in this process.
    assert len(os.listdir("/dev/fd")) <= before + 2  # noqa: PTH208
    await world.stop()


async def test_memory_for_large_changes_does_not_grow_with_number_of_watchers(world):
    watches = await asyncio.gather(*(watching(world) for _ in range(100)))
    tracemalloc.start()
    try:
        world.node.hold(*(Entry(f"k{number}", 1, LARGE) for number in range(10)))
        await until(lambda: all(watch.unread > 10 * len(LARGE) for watch in watches))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 8_000_000
    await world.stop()


async def test_stalled_watcher_is_dropped_without_delaying_others(world):
    stalled, fast = await watching(world), await watching(world)
    for version in range(1, 51):
        world.node.hold(Entry("k", version, LARGE))
        assert (await anext(fast)).entry.version == version
    with pytest.raises(WatchEnded, match="too slow"):
        await stalled.batch()
    assert world.remote.watch_counts.dropped == 1
    await until(lambda: world.node.watch_counts.watching == 1)
    await world.stop()


async def test_each_watcher_resumes_with_own_position_and_filter(world):
    first = await watching(world)
    world.node.hold(*(Entry(key, 1, LARGE) for key in ("a1", "b1", "a2")))
    position = (await anext(first)).id
    watches = await asyncio.gather(
        watching(world, first.start, prefix="a"), watching(world, position), watching(world, "old")
    )
    assert [watch.resumed for watch in watches] == [True, True, False]
    assert [watch.start for watch in watches[:2]] == [first.start, position]
    world.node.hold(Entry("a3", 1, b"1"))
    world.node.feed.close()
    received = [[change.key async for change in watch] for watch in watches]
    assert received == [["a1", "a2", "a3"], ["b1", "a2", "a3"], ["a3"]]
    await world.stop()


@pytest.mark.parametrize("count", [1, 40])
async def test_stopping_worker_sends_queued_changes_and_ends_watches_normally(world, count):
    watches = [await watching(world) for _ in range(count)]
    entries = [Entry(f"k{number}", 1, b"1" * 10_000) for number in range(30)]
    world.node.hold(*entries)
    world.node.feed.close()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("gossip.rpc.server.STOP_TIMEOUT", 10)
        await world.stop()
    for watch in watches:
        assert [change.entry async for change in watch] == entries


async def test_cancelling_watcher_at_any_step_does_not_affect_others(world):
    started, steps = False, 0
    while not started:
        cancelled, other = (asyncio.create_task(watching(world)) for _ in range(2))
        for _ in range(steps := steps + 1):
            await asyncio.sleep(0)
        if started := not cancelled.cancel():
            cancelled.result().close()
        await assert_receives_next_change(world, await other)
        await until(lambda: world.node.watch_counts.watching == 1)
        other.result().close()
        assert world.remote.watch_counts.watching == 0
    await until(lambda: world.node.watch_counts.watching == 0)
    await world.stop()


@pytest.mark.parametrize(
    ("part", "times", "error"),
    [("\ud800", 1, UnicodeEncodeError), (5, 1, Unavailable), ("x", 20_000_000, WatchRefused)],
)
async def test_invalid_watch_request_does_not_affect_other_watchers(world, part, times, error):
    other = await watching(world)
    with pytest.raises(error):
        await watching(world, after=part * times)
    await assert_receives_next_change(world, other)
    await world.stop()


async def test_watcher_in_another_thread_receives_changes_and_unsubscribes(world):
    async def read_one():
        starting = world.remote.watch(ChangeFilter(), None, asyncio.get_running_loop())
        watch = asyncio.run_coroutine_threadsafe(starting, world.remote.loop).result(DEADLINE)
        world.remote.loop.call_soon_threadsafe(world.node.hold, Entry("k", 1, b"1"))
        change = await asyncio.wait_for(anext(watch), DEADLINE)
        watch.close()
        return change

    other = await watching(world)
    assert await asyncio.to_thread(asyncio.run, read_one()) == await anext(other)
    await until(lambda: world.node.watch_counts.watching == 1)
    await world.stop()


@pytest.mark.slow
async def test_all_watches_end_with_lost_worker_and_new_ones_use_next_worker(world):
    watches = [await watching(world), await watching(world, internal=True)]
    await world.stop()
    for watch in watches:
        with pytest.raises(WatchEnded, match="the worker was lost"):
            await anext(watch)
    async with serve_locally(RpcServer(Listening(), world.node), world.path):
        await world.remote.client.wait_connected(10)
        await assert_receives_next_change(world, await watching(world))


async def test_failure_to_connect_is_reported_to_all_waiting_watchers(world):
    moved = (world.path / SOCKET).rename(world.path / "moved")
    errors = await asyncio.gather(watching(world), watching(world), return_exceptions=True)
    assert [type(error) for error in errors] == [Unavailable, Unavailable]
    moved.rename(world.path / SOCKET)
    await assert_receives_next_change(world, await watching(world))
    await world.stop()
