"""When a `Subscription` ends, and which reason its reader sees."""

import asyncio
from types import SimpleNamespace

import pytest

from gossip.runtime.streams.watch import ChangeFilter, Subscription, WatchEnded

ITEM = SimpleNamespace(key="k", size=10)


@pytest.fixture
async def subscription():
    loop = asyncio.get_running_loop()
    return Subscription(ChangeFilter(), lambda _: None, reader=loop, bound=2 * ITEM.size)


async def test_sweep_keeps_reader_that_read_everything_from_previous_sweep(subscription):
    subscription.put(ITEM)
    assert subscription.sweep(strict=True)
    await subscription.batch()
    subscription.put(ITEM)
    assert subscription.sweep(strict=True)


async def test_only_strict_sweep_drops_stalled_reader(subscription):
    subscription.put(ITEM)
    assert subscription.sweep(strict=False)
    assert subscription.sweep(strict=False)
    assert not subscription.sweep(strict=True)


async def test_overflow_is_reported_even_if_node_stops_afterwards(subscription):
    assert [subscription.put(ITEM) for _ in range(3)] == [True, True, False]
    subscription.end(WatchEnded("stopping", "the node is stopping"))
    with pytest.raises(WatchEnded, match="too slow"):
        await anext(subscription)


async def test_ended_subscription_delivers_only_earlier_items(subscription):
    subscription.put(ITEM)
    subscription.end(WatchEnded("stopping", "the node is stopping"))
    subscription.put(ITEM)
    assert [item async for item in subscription] == [ITEM]
