"""Tests the delivery of messages to listeners."""

import asyncio

import pytest
from structlog.testing import capture_logs

from gossip.core.machine.message_items import DeliveredMessage
from gossip.runtime.streams.listeners import MAX_QUEUED_BYTES, Listeners, Topics
from gossip.runtime.streams.watch import WatchRefused
from gossip.runtime.streams.watchers import MAX_HELD_BYTES
from gossip.services import Message


async def test_total_memory_limit_drops_stalled_listeners_and_keeps_active_one() -> None:
    listeners, loop, value = Listeners(), asyncio.get_running_loop(), b"1" * 131_072
    stalled = [listeners.listen(Topics(topic), loop) for topic in "abcdefgh"]
    prompt = listeners.listen(Topics(), loop)
    assert MAX_HELD_BYTES / len(stalled) < MAX_QUEUED_BYTES, "none reaches its own bound"
    for topic in "abcdefgh" * (MAX_HELD_BYTES // len(value) // len(stalled) + 1):
        listeners.deliver([DeliveredMessage("b", topic, value)])
        assert (await anext(prompt)).key == topic
    assert (listeners.counts.watching, listeners.counts.dropped) == (1, len(stalled))


async def test_expired_query_warnings_are_rate_limited(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    listeners, lines = Listeners(), []
    listener = listeners.listen(Topics(), asyncio.get_running_loop())
    for pause in 0.0, 1e9:
        monkeypatch.setattr("gossip.runtime.streams.listeners.LOG_EVERY", pause)
        listeners.deliver([DeliveredMessage("b", "late", b"1", "", "r", deadline=1)] * 3)
        listeners.deliver([DeliveredMessage("b", "of an earlier release", b"1", "", "r")])
        with capture_logs() as logged:
            assert (await anext(listener)).key == "of an earlier release"
        lines.append([(line["event"], line["topic"]) for line in logged])
    assert lines == [[("query_expired", "late")] * 3, []]


async def test_close_delivers_queued_messages_and_rejects_new_listeners() -> None:
    listeners, loop = Listeners(), asyncio.get_running_loop()
    listener = listeners.listen(Topics(), loop)
    listeners.deliver([DeliveredMessage("b", "a", b"1")])
    listeners.close()
    assert [item.key async for item in listener] == ["a"]
    with pytest.raises(WatchRefused):
        listeners.listen(Topics(), loop)


@pytest.mark.parametrize("part", ["topic", "value", "reply"])
async def test_listener_is_dropped_when_unread_messages_exceed_limit(part):
    listeners, large = Listeners(), "1" * (MAX_QUEUED_BYTES // 8)
    listeners.listen(Topics(), asyncio.get_running_loop())
    parts = {"topic": "t", "value": b"1", part: large.encode() if part == "value" else large}
    listeners.deliver([DeliveredMessage("b", **parts)] * 7)
    assert listeners.counts.dropped == 0
    listeners.deliver([DeliveredMessage("b", **parts)])
    assert listeners.counts.dropped == 1


def test_value_of_message_is_decoded():
    assert Message("sender", "topic", b"false").value is False
