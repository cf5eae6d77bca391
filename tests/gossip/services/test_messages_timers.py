"""A listener that is closed early leaves no timer behind to keep its messages in memory."""

import asyncio

from gossip import services
from tests.support.waiting import until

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
