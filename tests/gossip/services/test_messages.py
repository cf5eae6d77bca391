"""How a listener waits for messages, and how it ends."""

import asyncio

import pytest

from gossip import services
from tests.support.waiting import until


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


WAIT = 59


async def test_closing_listener_cancels_timer(fake, monkeypatch):
    timers, call_later = [], fake.loop.call_later

    def recording(delay, *arguments, **options):
        timer = call_later(delay, *arguments, **options)
        if delay == WAIT:
            timers.append(timer)
        return timer

    monkeypatch.setattr(fake.loop, "call_later", recording)
    with await asyncio.to_thread(services.listen, wait=WAIT):
        [timer] = timers
        assert not timer.cancelled()
    await until(timer.cancelled)
