"""Tests how `MessageQueue` blocks, orders and limits outgoing messages during congestion."""

import asyncio
import weakref

import pytest

from gossip.core.machine.message_items import Outgoing
from gossip.runtime import message_queue
from gossip.runtime.message_queue import MessageQueue, SendRefused
from tests.support.waiting import until


class Node:
    """A fake node whose congestion the test controls, together with its `MessageQueue`."""

    def __init__(self) -> None:
        self.congested = False
        self.free: set[str] = set()
        """The destinations that stay unblocked while the node is congested."""
        self.gone: set[str] = set()
        self.announced: list[None] = []
        self.senders = MessageQueue(self, lambda: self.announced.append(None))

    def unreachable(self, to: str) -> str | None:
        return "gone" if to in self.gone else None

    def must_wait(self, to: str) -> bool:
        return to not in self.free

    async def waiting(self, topic: str, to: str = "", value: bytes = b"1") -> asyncio.Task[None]:
        """Start a sender, and return once it waits."""
        before = len(self.senders)
        task = asyncio.create_task(self.senders.send([Outgoing(topic, value, to)]))
        await until(lambda: len(self.senders) > before)
        return task

    def taken(self) -> list[str]:
        self.senders.admit()
        return [message.topic for message in self.senders.take().messages]


async def refusal(sending: asyncio.Task[None]) -> str:
    with pytest.raises(SendRefused) as refused:
        await sending
    return refused.value.reason


async def test_messages_are_batched_into_one_event_up_to_size_limit() -> None:
    node = Node()
    await node.senders.send([Outgoing("a", b"1")])
    await node.senders.send([Outgoing("b", b"1" * message_queue.BATCH_BYTES)])
    later = await node.waiting("c")
    assert len(node.announced) == 1
    assert [node.taken(), node.taken()] == [["a", "b"], ["c"]]
    await later


async def test_blocked_sends_resume_in_order_skipping_cancelled_and_failed() -> None:
    node = Node()
    node.congested = True
    first, cancelled = await node.waiting("first"), await node.waiting("cancelled")
    too_late = await node.waiting("too late", "b")
    assert node.taken() == []
    node.congested, node.gone = False, {"b"}
    last = await node.waiting("last")
    cancelled.cancel()
    assert node.taken() == ["first", "last"]
    await asyncio.gather(first, last)
    assert await refusal(too_late) == "unreachable"


async def test_congested_destination_does_not_block_sends_to_others() -> None:
    node = Node()
    node.congested, node.free = True, {"b"}
    slow = await node.waiting("slow", "c", b"1" * (message_queue.MAX_WAITING_BYTES - 2_000))
    both = asyncio.create_task(node.senders.send([Outgoing("both", b"1", to) for to in "bc"]))
    await until(lambda: len(node.senders) == 2)
    await node.senders.send([Outgoing("long", b"1" * message_queue.BATCH_BYTES, "b")])
    short = await node.waiting("short", "b", b"1" * 5_000)
    assert [node.taken(), node.taken(), node.taken()] == [["long"], ["short"], []]
    node.congested = False
    assert [node.taken(), node.taken()] == [["slow"], ["both", "both"]]
    await asyncio.gather(slow, both, short)


async def test_blocked_destinations_are_served_round_robin() -> None:
    node = Node()
    node.congested = True
    waiting = [await node.waiting(to, to, b"1" * message_queue.BATCH_BYTES) for to in "bbbc"]
    node.congested = False
    assert [node.taken() for _ in waiting] == [["b"], ["c"], ["b"], ["b"]]
    await asyncio.gather(*waiting)


async def test_send_is_rejected_if_total_size_of_waiting_messages_exceeds_limit() -> None:
    node = Node()
    node.congested = True
    third = b"1" * (message_queue.ALL_WAITING // 3)
    waiting = [await node.waiting("t", to, third) for to in "ab"]
    with pytest.raises(SendRefused, match="too many messages are waiting"):
        await node.senders.send([Outgoing("t", third, "c")])
    node.senders.close()
    assert [await refusal(each) for each in waiting] == ["stopping"] * 2


async def test_blocked_send_times_out_as_overloaded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(message_queue, "SEND_TIMEOUT", 0.01)
    node = Node()
    node.congested = True
    sending = asyncio.create_task(node.senders.send([Outgoing("a", b"1")]))
    assert await refusal(sending) == "overloaded"
    node.congested = False
    assert (node.taken(), len(node.senders), node.senders.refused) == ([], 0, 1)


async def test_full_destination_queue_rejects_send_and_close_fails_blocked_sends() -> None:
    node = Node()
    node.congested = True
    half = b"1" * (message_queue.MAX_WAITING_BYTES // 2)
    waiting = await node.waiting("a", value=half)
    with pytest.raises(SendRefused, match="too many messages are waiting"):
        await node.senders.send([Outgoing("b", half)])
    node.senders.close()
    assert await refusal(waiting) == "stopping"
    assert await refusal(asyncio.create_task(node.senders.send([]))) == "stopping"


class Destination(str):
    """A member ID that supports weak references, so that a test can see when it is released."""


class CongestedNode:
    congested = True

    def unreachable(self, to):
        return None

    def must_wait(self, to):
        return True


async def test_destination_is_released_after_blocked_send_finishes():
    node = CongestedNode()
    queue = MessageQueue(node, lambda: None)
    destination = Destination("peer")
    reference = weakref.ref(destination)
    sending = asyncio.create_task(queue.send([Outgoing("topic", b"1", destination)]))
    del destination
    await asyncio.sleep(0)
    assert len(queue) == 1
    node.congested = False
    queue.admit()
    await sending
    assert len(queue.take().messages) == 1
    assert reference() is None
