"""Watchers and listeners in a process other than the worker."""

import asyncio

import msgspec
import pytest

from gossip.core import user_messages
from gossip.core.replica.entries import Entry
from gossip.runtime.listeners import Gap, Message, Topics
from gossip.runtime.timers import instant
from gossip.runtime.watch import ChangeFilter, WatchEnded
from tests.rpc.test_remote import World, alias, world
from tests.support.runtime_fakes import until

__all__ = ["alias", "world"]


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
        [user_messages.DeliveredMessage("b", "a", b"1"), user_messages.DeliveryGap("b")]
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
async def test_query_deadline_is_adjusted_for_worker_clock_skew(world: World, skew: int) -> None:
    def update_last_seen() -> int:
        now = instant().wall + skew
        world.node.set_overview(me=msgspec.structs.replace(me, last_seen=now))
        return now

    me = (await world.node.overview()).me
    await until(lambda: update_last_seen() and abs(world.remote.client.skew - skew) < 100)
    listener = await world.remote.listen(Topics(), world.remote.loop)
    now = update_last_seen()
    world.node.listeners.deliver(
        user_messages.DeliveredMessage("b", topic, b"1", "", "r", deadline=now + left)
        for topic, left in (("first", 60_000), ("abandoned", 300), ("wanted", 60_000))
    )
    assert (await anext(listener)).key == "first"
    await asyncio.sleep(0.6)  # Let the second query expire.
    assert (await anext(listener)).key == "wanted"
    await world.stop()
