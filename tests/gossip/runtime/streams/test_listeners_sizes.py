"""Every part of a message counts towards the limit on a listener's queue."""

import asyncio

import pytest

from gossip.core.machine.message_items import DeliveredMessage
from gossip.runtime.streams.listeners import MAX_QUEUED_BYTES, Listeners, Topics


@pytest.mark.parametrize("part", ["topic", "value", "reply"])
async def test_listener_is_dropped_when_unread_messages_exceed_limit(part):
    listeners, large = Listeners(), "1" * (MAX_QUEUED_BYTES // 8)
    listeners.listen(Topics(), asyncio.get_running_loop())
    parts = {"topic": "t", "value": b"1", part: large.encode() if part == "value" else large}
    listeners.deliver([DeliveredMessage("b", **parts)] * 7)
    assert listeners.counts.dropped == 0
    listeners.deliver([DeliveredMessage("b", **parts)])
    assert listeners.counts.dropped == 1
