import asyncio

import pytest
import pytest_asyncio

from gossip.core.machine.events import FrameReceived, LinkClosed, LinkId, LinkOpened
from gossip.runtime.connections import WAITING_FRAMES, WAITING_SIZE, LinkConnection
from gossip.runtime.inbox import Inbox
from tests.gossip.runtime.queue_readers import drain
from tests.support.fakes.runtime_fakes import MemoryWire
from tests.support.waiting import DEADLINE, until

ID = LinkId(7)


@pytest.fixture
def inbox() -> Inbox:
    return Inbox()


@pytest_asyncio.fixture
async def link(inbox: Inbox) -> LinkConnection:
    return LinkConnection(LinkOpened(ID), MemoryWire(), inbox)


async def test_connection_events_keep_arrival_order(inbox: Inbox, link: LinkConnection) -> None:
    link.received("a")
    link.received(b"b")
    link.closed(1001)
    assert drain(inbox) == [
        LinkOpened(ID),
        FrameReceived(ID, "a"),
        FrameReceived(ID, b"b"),
        LinkClosed(ID, 1001),
    ]


async def test_closed_connection_queues_no_further_events(
    inbox: Inbox, link: LinkConnection
) -> None:
    link.closed(None)
    link.closed(1000)
    link.received("late")
    assert drain(inbox) == [LinkOpened(ID), LinkClosed(ID, None)]


async def test_reading_pauses_when_receive_queue_exceeds_frame_limit(
    inbox: Inbox, link: LinkConnection
) -> None:
    inbox.next()
    for _ in range(WAITING_FRAMES):
        assert link.received("x")
    assert not link.received("x")
    over = asyncio.create_task(link.room())
    await asyncio.sleep(0)
    assert not over.done()
    drain(inbox)
    await asyncio.wait_for(over, DEADLINE)


async def test_reading_pauses_when_receive_queue_exceeds_size_limit(
    inbox: Inbox, link: LinkConnection
) -> None:
    assert link.received("x" * WAITING_SIZE)
    assert not link.received("x")
    over = asyncio.create_task(link.room())
    await asyncio.sleep(0)
    assert not over.done()
    drain(inbox)
    await asyncio.wait_for(over, DEADLINE)


async def test_closing_connection_wakes_paused_reader(inbox: Inbox, link: LinkConnection) -> None:
    assert not link.received("x" * (WAITING_SIZE + 1))
    over = asyncio.create_task(link.room())
    await asyncio.sleep(0)
    link.close(4409, "duplicate")
    await asyncio.wait_for(over, DEADLINE)
    assert link.received("after")
    assert len(drain(inbox)) == 2


async def test_reading_does_not_pause_while_receive_queue_has_room(link: LinkConnection) -> None:
    link.received("x")
    await asyncio.wait_for(link.room(), DEADLINE)


async def test_broken_connection_discards_queued_outgoing_frames(inbox: Inbox) -> None:
    wire = MemoryWire(stuck=True)
    link = LinkConnection(LinkOpened(ID), wire, inbox)
    link.send("a")
    await asyncio.sleep(0)
    link.closed(None)
    await until(link.outbound.task.done)
    wire.reads.set()
    assert wire.sent == []
    assert wire.closed_with is None
