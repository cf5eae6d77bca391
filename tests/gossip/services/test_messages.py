"""How the iteration of the synchronous `listen()` waits and ends."""

import asyncio

import pytest

from gossip import services


async def test_iteration_ends_without_error_when_node_stops(fake):
    with await asyncio.to_thread(services.listen) as messages:
        fake.listeners.close()
        assert await asyncio.to_thread(list, messages) == []


async def test_iteration_outlasts_poll_interval_and_ends_after_wait(fake, monkeypatch):
    monkeypatch.setattr("gossip.services.messages._POLL_INTERVAL", 0.001)
    with await asyncio.to_thread(services.listen, wait=0.03) as messages:
        assert await asyncio.to_thread(list, messages) == []


async def test_iteration_raises_if_listener_is_dropped(fake, monkeypatch):
    async def batch(*_):
        raise services.WatchEnded("slow", "the listener fell behind")

    monkeypatch.setattr(services.Subscription, "batch", batch)
    with (
        await asyncio.to_thread(services.listen) as messages,
        pytest.raises(services.WatchEnded, match="fell behind"),
    ):
        await asyncio.to_thread(list, messages)


async def test_iteration_ends_if_node_cancels_read(fake, monkeypatch):
    async def batch(*_):
        raise asyncio.CancelledError

    monkeypatch.setattr(services.Subscription, "batch", batch)
    with await asyncio.to_thread(services.listen) as messages:
        assert await asyncio.to_thread(list, messages) == []
