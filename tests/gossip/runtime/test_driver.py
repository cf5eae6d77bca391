import asyncio
import itertools
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

import pytest
from structlog.testing import capture_logs

from gossip.core.errors import WriteRefused, WriteUnanswered
from gossip.core.machine.effects import (
    CloseLink,
    Commit,
    Dial,
    Effect,
    Fetch,
    ForgetEntry,
    ForgetPeer,
    Notice,
    NoticeKind,
    Reply,
    ScheduleResume,
    Send,
    SetTimer,
    StoreEntry,
    StorePeer,
)
from gossip.core.machine.events import (
    CommitFailed,
    Committed,
    DialFailed,
    Event,
    Fetched,
    FrameReceived,
    KeyWrite,
    LinkBlocked,
    LinkClosed,
    LinkId,
    LinkOpened,
    LinkWritable,
    RequestId,
    Resumed,
    Started,
    StopRequested,
    TimerFired,
    WriteRequested,
)
from gossip.core.machine.message_items import Outgoing
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.runtime.connections import HIGH_WATER
from gossip.runtime.driver import SLICE_EVENTS, Driver
from gossip.runtime.interfaces import DialRefused, Hub, TakenOver
from gossip.runtime.message_queue import SendRefused
from gossip.runtime.streams.watch import ChangeFilter, ChangeKind, Watch
from tests.gossip.runtime.engine_with_fakes import World
from tests.support.fakes.runtime_fakes import (
    MemoryJournal,
    MemoryWire,
    ScriptedNode,
    explode,
    no_fetcher,
    writing,
)
from tests.support.waiting import DEADLINE, until

ENTRY = Entry("k", 1, b"1")
STARTED = Started(1)


async def no_dialer(dial: Dial, hub: Hub) -> None:
    raise DialRefused("nothing listens", refused=True)


async def write_one(driver: Driver) -> Entry:
    [entry] = (await driver.write_queue.write([KeyWrite("k", b"1")])).result
    return entry


def make(node: ScriptedNode, journal: MemoryJournal | None = None, **bounds: int) -> Driver:
    journal = MemoryJournal() if journal is None else journal
    return Driver(node, dialer=no_dialer, fetcher=no_fetcher, journal=journal, **bounds)


@asynccontextmanager
async def running(driver: Driver) -> AsyncIterator[None]:
    """Run the driver for the duration of the block, and then shut it down cleanly."""
    task = asyncio.create_task(driver.run())
    try:
        yield
    finally:
        driver.leave()
        await asyncio.wait((task,), timeout=DEADLINE)
        await driver.close()
    task.result()


def once(effects: list[Effect]) -> Callable[[Event], list[Effect]]:
    """Return a `ScriptedNode` script that produces these effects on the `Started` event."""
    return lambda event: effects if isinstance(event, Started) else []


async def test_node_receives_connection_events_in_order() -> None:
    node = ScriptedNode()
    driver = make(node)
    async with running(driver):
        link = driver.opened(MemoryWire(), dialed="ws://a.example/ws", remote_is_loopback=True)
        link.received("one")
        link.received(b"two")
        link.closed(1001)
        await until(lambda: len(node.events) == 4)
    number = LinkId(1)
    assert node.events == [
        LinkOpened(number, "ws://a.example/ws", remote_is_loopback=True),
        FrameReceived(number, "one"),
        FrameReceived(number, b"two"),
        LinkClosed(number, 1001),
        StopRequested(),
    ]


async def test_event_timestamps_never_decrease() -> None:
    node = ScriptedNode()
    driver = make(node)
    async with running(driver):
        link = driver.opened(MemoryWire())
        for _ in range(100):
            link.received("x")
        await until(lambda: len(node.frames) == 100)
    assert node.instants == sorted(node.instants)


async def test_frames_are_sent_to_target_connections_in_effect_order() -> None:
    first, second = LinkId(1), LinkId(2)

    def script(event: Event) -> list[Effect]:
        if not isinstance(event, FrameReceived):
            return []
        return [
            Send((first, second), b"both"),
            Send((second, LinkId(99)), "zweite €".encode()),
            CloseLink(second, 4409, "duplicate"),
            Send((first, second), b"last"),
        ]

    driver = make(ScriptedNode(script))
    wires = [MemoryWire(), MemoryWire()]
    async with running(driver):
        links = [driver.opened(wire) for wire in wires]
        links[0].received("go")
        await until(lambda: wires[1].closed_with and len(wires[0].sent) == 2)
    assert wires[0].sent == ["both", "last"]
    assert wires[1].sent == ["both", "zweite €"]
    assert wires[1].closed_with == (4409, "duplicate")


async def test_slow_connection_does_not_delay_sends_on_others() -> None:
    def echo(event: Event) -> list[Effect]:
        return [Send((LinkId(1), LinkId(2)), b"x")] if isinstance(event, FrameReceived) else []

    driver = make(ScriptedNode(echo))
    slow, quick = MemoryWire(stuck=True), MemoryWire()
    async with running(driver):
        driver.opened(slow)
        link = driver.opened(quick)
        for _ in range(100):
            link.received("x")
        await until(lambda: len(quick.sent) == 100)
        assert slow.sent == []
        slow.reads.set()


async def test_flooding_connection_does_not_starve_other_connections() -> None:
    node = ScriptedNode()
    driver = make(node)
    flood, modest = driver.opened(MemoryWire()), driver.opened(MemoryWire())
    for _ in range(1_000):
        flood.received("flood")
    modest.received("modest")
    async with running(driver):
        await until(lambda: "modest" in node.frames)
    assert node.frames.index("modest") <= 1


async def test_driver_yields_to_event_loop_during_frame_flood() -> None:
    node = ScriptedNode()
    driver = make(node)
    link = driver.opened(MemoryWire())
    for _ in range(1_500):
        link.received("x")
    seen = [0]
    async with running(driver):
        while len(node.frames) < 1_500:
            await asyncio.sleep(0)
            seen.append(len(node.events))
    assert max(after - before for before, after in itertools.pairwise(seen)) <= SLICE_EVENTS


async def test_node_is_told_when_send_queue_fills_up_and_when_it_drains() -> None:
    def script(event: Event) -> list[Effect]:
        frame = b"x" * (HIGH_WATER + 1)
        return [Send((LinkId(1),), frame)] if isinstance(event, LinkOpened) else []

    node = ScriptedNode(script)
    driver = make(node)
    wire = MemoryWire(stuck=True)
    async with running(driver):
        driver.opened(wire)
        await until(lambda: LinkBlocked(LinkId(1)) in node.events)
        wire.reads.set()
        await until(lambda: LinkWritable(LinkId(1)) in node.events)


class BigFrame:
    """A script that needs three `Resumed` events to finish processing the frame "big"."""

    left = 3

    def __call__(self, event: Event) -> list[Effect]:
        if isinstance(event, Resumed):
            self.left -= 1
        big = isinstance(event, FrameReceived) and event.data == "big"
        return [ScheduleResume()] if big or (isinstance(event, Resumed) and self.left) else []


async def test_next_frame_of_connection_waits_until_previous_frame_is_fully_processed() -> None:
    node = ScriptedNode(BigFrame())
    driver = make(node)
    heavy, light = driver.opened(MemoryWire()), driver.opened(MemoryWire())
    for frame in ("big", "next"):
        heavy.received(frame)
    light.received("light")
    async with running(driver):
        await until(lambda: "next" in node.frames)
    kinds = [event.data if isinstance(event, FrameReceived) else event for event in node.events[2:]]
    assert kinds[:6] == ["big", "light", Resumed(), Resumed(), Resumed(), "next"]


async def test_unfinished_work_from_one_connection_does_not_pause_another(monkeypatch) -> None:
    # Disable the time limit of slices. On a slow machine, reading the frames would otherwise take
    # more slices than the three in which the unfinished work is resumed.
    monkeypatch.setattr("gossip.runtime.driver.SLICE_SECONDS", math.inf)
    big = BigFrame()
    node = ScriptedNode(big)
    driver = make(node)
    heavy, light = driver.opened(MemoryWire()), driver.opened(MemoryWire())
    heavy.received("big")
    # Queue more frames than fit into one time slice, so that the unfinished work is resumed before
    # all of them are handled.
    for _ in range(2 * SLICE_EVENTS):
        light.received("light")
    async with running(driver):
        await until(lambda: node.frames.count("light") == 2 * SLICE_EVENTS and not big.left)
        assert node.events[-1] == Resumed()


async def test_setting_a_timer_again_replaces_the_pending_timer() -> None:
    node = ScriptedNode(once([SetTimer("round", 1, 0.0), SetTimer("round", 2, 0.0)]))
    driver = make(node)
    driver.start(STARTED)
    async with running(driver):
        await until(lambda: len(node.events) == 2)
    assert node.events[1] == TimerFired("round", 2)


async def test_storage_effects_reach_journal_in_order() -> None:
    peer = PeerRecord(node_id="p")
    effects = [
        StoreEntry(ENTRY),
        ForgetEntry(ENTRY),
        StorePeer(peer),
        ForgetPeer("q"),
        Commit(RequestId(9), (ENTRY,)),
    ]
    journal = MemoryJournal()
    node = ScriptedNode(once(list[Effect](effects)))
    driver = make(node, journal)
    driver.start(STARTED)
    async with running(driver):
        await until(lambda: Committed((RequestId(9),)) in node.events)
    assert journal.calls == [ENTRY, ("forget", ENTRY), peer, "q", ENTRY]
    assert journal.closed


async def test_journal_failure_sends_commit_failed_event_to_node() -> None:
    journal = MemoryJournal()
    journal.held = True
    node = ScriptedNode(once([Commit(RequestId(9), (ENTRY,))]))
    driver = make(node, journal)
    driver.start(STARTED)
    async with running(driver):
        journal.refuse("disk full")
        await until(lambda: CommitFailed((RequestId(9),), "disk full") in node.events)


async def test_full_journal_pauses_frames_but_not_writes_or_timers() -> None:
    journal = MemoryJournal()
    journal.full = True

    def script(event: Event) -> list[Effect]:
        timer = SetTimer("round", 1, math.inf if isinstance(event, FrameReceived) else 0.0)
        return [timer] if isinstance(event, Started) else writing(event)

    node = ScriptedNode(script)
    driver = make(node, journal)
    driver.start(STARTED)
    async with running(driver):
        await until(lambda: TimerFired("round", 1) in node.events)
        link = driver.opened(MemoryWire())
        link.received("x")
        await asyncio.wait_for(write_one(driver), DEADLINE)
        assert node.frames == []
        journal.full = False
        journal.room.set()
        await until(lambda: node.frames == ["x"])


async def test_frames_are_not_paused_while_journal_has_room() -> None:
    node = ScriptedNode()
    driver = make(node)
    async with running(driver):
        link = driver.opened(MemoryWire())
        for count in (1, 2):
            link.received("x")
            await until(partial(lambda wanted: len(node.frames) == wanted, count))


async def test_write_returns_entry_from_node_reply() -> None:
    async with running(driver := make(ScriptedNode(writing))):
        assert await write_one(driver) == ENTRY


async def test_rejected_write_raises_write_refused_with_reason() -> None:
    def refuse(event: Event) -> list[Effect]:
        if isinstance(event, WriteRequested):
            return [Reply(event.request, (), "clock", "an hour ahead")]
        return []

    async with running(driver := make(ScriptedNode(refuse))):
        with pytest.raises(WriteRefused, match="an hour ahead") as refusal:
            await write_one(driver)
    assert refusal.value.reason == "clock"


async def test_write_beyond_pending_limit_is_rejected_as_overloaded() -> None:
    journal = MemoryJournal()
    journal.held = True
    driver = make(ScriptedNode(writing), journal, pending_writes=3)
    async with running(driver):
        waiting = [asyncio.create_task(write_one(driver)) for _ in range(3)]
        await until(lambda: len(journal.waiting) == 3)
        with pytest.raises(WriteRefused) as refusal:
            await write_one(driver)
        assert refusal.value.reason == "overloaded"
        journal.release()
        await asyncio.gather(*waiting)
        journal.held = False
        await write_one(driver)


async def test_preparing_to_stop_waits_for_pending_writes_and_refuses_new_ones() -> None:
    journal = MemoryJournal()
    journal.held = True
    async with running(driver := make(ScriptedNode(writing), journal)):
        write = asyncio.create_task(write_one(driver))
        await until(lambda: journal.waiting)
        settled = asyncio.create_task(driver.settle())
        await asyncio.sleep(0)
        with pytest.raises(WriteRefused) as refusal:
            await write_one(driver)
        assert refusal.value.reason == "stopping"
        journal.release()
        await settled
        assert write.result() == ENTRY


async def test_preparing_to_stop_refuses_new_messages():
    node, messages = ScriptedNode(), [Outgoing("topic", b"1", "peer")]
    node.congested, node.unreachable = False, lambda _: None
    async with running(driver := make(node)):
        await driver.message_queue.send(messages)
        await driver.settle()
        with pytest.raises(SendRefused) as refusal:
            await driver.message_queue.send(messages)
    assert refusal.value.reason == "stopping"


async def test_shutdown_during_commit_raises_write_unanswered() -> None:
    journal = MemoryJournal()
    journal.held = True
    async with running(driver := make(ScriptedNode(writing), journal)):
        write = asyncio.create_task(write_one(driver))
        await until(lambda: journal.waiting)
    with pytest.raises(WriteUnanswered, match="may still happen"):
        await write


async def test_shutdown_rejects_write_not_yet_passed_to_journal() -> None:
    async with running(driver := make(ScriptedNode())):
        write = asyncio.create_task(write_one(driver))
        await driver.settle()
    with pytest.raises(WriteRefused) as refusal:
        await write
    assert refusal.value.reason == "stopping"


async def test_fetch_results_reach_node_and_shutdown_cancels_pending_fetches() -> None:
    quick, slow = (f"http://{host}.example/gossip/state" for host in ("quick", "slow"))
    cancelled = asyncio.Event()

    async def fetcher(fetch: Fetch) -> bytes:
        if fetch.url == slow:
            try:
                await asyncio.Future()
            finally:
                cancelled.set()
        return b"{}"

    fetches: list[Effect] = [Fetch(url, loopback_allowed=False, most=2) for url in (slow, quick)]
    node = ScriptedNode(once(fetches))
    driver = Driver(node, dialer=no_dialer, fetcher=fetcher, journal=MemoryJournal())
    async with running(driver):
        driver.start(STARTED)
        await until(lambda: len(node.events) == 2)
    assert cancelled.is_set()
    answers = [event for event in node.events if isinstance(event, Fetched)]
    assert [(answer.url, answer.body) for answer in answers] == [(quick, b"{}")]


async def test_failed_connection_attempt_sends_dial_failed_event_to_node() -> None:
    node = ScriptedNode(once([Dial("ws://a.example/ws", loopback_allowed=False)]))
    driver = make(node)
    driver.start(STARTED)
    async with running(driver):
        failed = DialFailed("ws://a.example/ws", refused=True, detail="nothing listens")
        await until(lambda: failed in node.events)


async def test_shutdown_flushes_frames_and_closes_all_connections() -> None:
    def script(event: Event) -> list[Effect]:
        return [Send((LinkId(1),), b"leave")] if isinstance(event, StopRequested) else []

    wire, late = MemoryWire(), MemoryWire()
    async with running(driver := make(ScriptedNode(script))):
        driver.opened(wire)
    assert wire.sent == ["leave"]
    assert wire.closed_with == (1000, "stopping")
    link = driver.opened(late)
    link.received("nobody listens")
    await until(lambda: late.closed_with == (1000, "stopping"))


async def test_closing_accepted_connections_ignores_new_ones_but_allows_outgoing_ones() -> None:
    """A peer may reconnect through a web process that exits before the node sends `leave`."""
    node, incoming, outgoing = ScriptedNode(), MemoryWire(), MemoryWire()
    async with running(driver := make(node)):
        await driver.close_accepted_links()
        driver.opened(incoming)
        driver.opened(outgoing, dialed="ws://a.example/ws")
        await until(lambda: any(isinstance(each, LinkOpened) for each in node.events))
        opened = [each.dialed for each in node.events if isinstance(each, LinkOpened)]
        assert opened == ["ws://a.example/ws"]
        assert incoming.closed_with is None
    assert incoming.closed_with == (1000, "stopping")


async def test_revealed_connection_delivers_frames_that_arrived_while_it_was_hidden() -> None:
    node = ScriptedNode()
    async with running(driver := make(node)):
        await driver.close_accepted_links()
        driver.opened(MemoryWire()).received("join")
        driver.reveal_accepted_links()
        await until(lambda: any(isinstance(each, FrameReceived) for each in node.events))
        assert [type(each) for each in node.events[-2:]] == [LinkOpened, FrameReceived]


async def test_connection_opened_during_shutdown_is_closed_and_hidden_from_node() -> None:
    node, late = ScriptedNode(), MemoryWire()
    async with running(driver := make(node)):
        await driver.settle()
        driver.opened(late, dialed="ws://a.example/ws").received("nobody listens")
        await until(lambda: late.closed_with == (1000, "stopping"))
    assert node.events == [StopRequested()]


async def test_node_exception_stops_driver_and_closes_connections() -> None:
    node = ScriptedNode(explode)
    driver = make(node)
    wire = MemoryWire()
    link = driver.opened(wire)
    link.received("boom")
    link.received("never handled")
    with pytest.raises(ZeroDivisionError):
        await asyncio.wait_for(driver.run(), DEADLINE)
    await driver.close()
    assert node.frames == ["boom"]
    assert wire.closed_with is not None


@pytest.mark.parametrize("effect", Effect.__subclasses__())
def test_every_effect_type_has_handler(effect: type[Effect]) -> None:
    assert effect in make(ScriptedNode())._handlers


async def test_each_notice_is_logged_as_one_line() -> None:
    notices: list[Effect] = [
        Notice(NoticeKind.PEER_JOINED, "0xpeer"),
        Notice(NoticeKind.LINK_FAULTED, "0xpeer", "json"),
    ]
    with capture_logs() as logs:
        make(ScriptedNode(once(notices))).start(STARTED)
    assert logs == [
        {"event": "peer_joined", "log_level": "info", "subject": "0xpeer", "detail": ""},
        {"event": "link_faulted", "log_level": "warning", "subject": "0xpeer", "detail": "json"},
    ]


def watching(driver: Driver) -> Watch:
    return driver.feed.watch(ChangeFilter(), None, asyncio.get_running_loop())


async def test_watchers_receive_key_and_member_changes() -> None:
    tombstone = Entry("k", 2, None)
    effects: list[Effect] = [
        StoreEntry(ENTRY),
        Notice(NoticeKind.PEER_JOINED, "0xpeer", "ws://peer/ws"),
        Notice(NoticeKind.BOOTSTRAP_SILENT, "ws://me/ws"),
        StoreEntry(tombstone),
    ]
    driver = make(ScriptedNode(once(effects)))
    watch = watching(driver)
    driver.start(STARTED)
    changes = await watch.batch()
    assert [(change.kind, change.subject) for change in changes] == [
        (ChangeKind.DATA_SET, "k"),
        (ChangeKind.PEER_JOINED, "0xpeer"),
        (ChangeKind.DATA_DELETED, "k"),
    ]
    assert [change.entry for change in changes] == [ENTRY, None, tombstone]


async def test_rejected_write_is_not_reported_to_watchers() -> None:
    def script(event: Event) -> list[Effect]:
        if isinstance(event, WriteRequested):
            return [Reply(event.request, (), "clock", "an hour ahead"), StoreEntry(ENTRY)]
        return []

    driver = make(ScriptedNode(script))
    watch = watching(driver)
    async with running(driver):
        with pytest.raises(WriteRefused):
            await write_one(driver)
    assert [change.entry for change in await watch.batch()] == [ENTRY]


class Guard:
    """A fake `OwnershipGuard`. Set `late` to trigger a check, and `sure` to let the check
    finish.
    """

    def __init__(self) -> None:
        self.late = False
        self.checks = 0
        self.sure = asyncio.Event()
        self.over: TakenOver | None = None

    async def check(self) -> None:
        self.checks += 1
        await self.sure.wait()
        self.late = False
        if self.over is not None:
            raise self.over


async def test_events_wait_while_driver_checks_whether_another_process_took_over() -> None:
    node = ScriptedNode()
    driver, guard = make(node), Guard()
    driver.guard = guard
    async with running(driver):
        link = driver.opened(MemoryWire())
        await until(lambda: node.events)
        assert guard.checks == 0
        guard.late = True
        link.received("a")
        await until(lambda: guard.checks)
        for _ in range(10):
            await asyncio.sleep(0)
        assert node.frames == []
        guard.sure.set()
        await until(lambda: node.frames == ["a"])
        link.received("b")
        await until(lambda: node.frames == ["a", "b"])
        assert guard.checks == 1


async def test_driver_stops_if_it_finds_that_another_process_took_over() -> None:
    node = ScriptedNode()
    driver, guard = make(node), Guard()
    driver.guard = guard
    guard.late, guard.over = True, TakenOver("another runs the node")
    guard.sure.set()
    task = asyncio.create_task(driver.run())
    driver.opened(MemoryWire()).received("a")
    with pytest.raises(TakenOver):
        await asyncio.wait_for(task, DEADLINE)
    assert node.events == []
    await driver.close()


class SlowWire(MemoryWire):
    async def close(self, code, reason):
        await asyncio.sleep(0.005)
        await super().close(code, reason)


async def test_shutdown_waits_for_slow_close_frame(monkeypatch):
    monkeypatch.setattr("gossip.runtime.driver.SHUTDOWN_TIMEOUT", 0)
    monkeypatch.setattr("gossip.runtime.driver.GOODBYE_TIMEOUT", DEADLINE)
    world, wire = World(), SlowWire()
    await world.start()
    world.engine.hub.opened(wire)
    await world.engine.finish()
    assert wire.closed_with is not None
