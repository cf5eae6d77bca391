"""`MessageQueue` keeps nothing for a sender that has stopped waiting."""

import asyncio
import weakref

from gossip.core.machine.message_items import Outgoing
from gossip.runtime.message_queue import MessageQueue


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
