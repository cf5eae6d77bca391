import asyncio
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import replace
from unittest.mock import Mock

import pytest
import pytest_asyncio
from structlog.testing import capture_logs

from gossip.core.errors import ConfigurationError, WriteRefused, WriteUnanswered
from gossip.core.machine.effects import Effect, Send
from gossip.core.machine.events import (
    CommitFailed,
    Event,
    LinkId,
    RequestId,
    Restored,
    Started,
    StopRequested,
    WriteRequested,
)
from gossip.core.replica.sync_status import SyncStatus
from gossip.runtime import driver, registry
from gossip.runtime.engine import Engine, Loaded
from gossip.runtime.interfaces import DatabaseLost, EpochOver
from gossip.runtime.registry import running
from tests.gossip.runtime.engine_with_fakes import PEER, SLICES, MemoryPast, World
from tests.support.fakes.runtime_fakes import (
    MemoryJournal,
    MemoryWire,
    explode,
    writing,
)
from tests.support.waiting import DEADLINE, until


def load_damaged_database() -> Iterator[Restored]:
    yield Restored(SLICES[0])
    raise ConfigurationError("the database is damaged")


@pytest_asyncio.fixture
async def world() -> AsyncIterator[World]:
    world = World()
    yield world
    await world.engine.finish()
    assert running() is None


async def test_stored_data_is_loaded_before_node_starts(world: World) -> None:
    await world.engine.prepare()
    assert world.node.events == [Restored(SLICES[0]), Restored(SLICES[1])]
    assert running() is None
    assert not world.engine.ready
    await world.engine.begin()
    assert world.node.events[2:] == [Started(7, (PEER,))]
    assert running() is world.engine
    assert world.engine.ready


async def test_stored_data_is_loaded_outside_event_loop_thread(world: World) -> None:
    await world.engine.prepare()
    assert world.stored_state.threads
    assert threading.get_ident() not in world.stored_state.threads


@pytest.mark.parametrize(("error", "reasons"), [("disk full", ("journal: disk full",)), (None, ())])
async def test_journal_error_makes_node_unready_and_appears_in_health(
    world: World, error: str | None, reasons: tuple[str, ...]
) -> None:
    await world.start()
    world.journal.error = error
    assert world.engine.interface.ready == (error is None)
    assert (await world.engine.interface.overview()).reasons == reasons


async def test_duplicate_health_reason_is_listed_once(world: World) -> None:
    await world.start()
    world.engine.add_reason("unprotected server")
    world.engine.add_reason("unprotected server")
    assert (await world.engine.interface.overview()).reasons == ("unprotected server",)


@pytest.mark.parametrize(
    ("stored", "behind"),
    [(SyncStatus(), False), (SyncStatus(complete=False), True), (SyncStatus(shortfall=True), True)],
)
async def test_node_serving_incomplete_backup_reports_health_problem(
    world: World, stored: SyncStatus, behind: bool
) -> None:
    world.stored_state.sync_status = stored
    world.engine = Engine(replace(world.parts, offline_dir="backup"))
    await world.start()
    assert any(reason.startswith("behind") for reason in world.engine.reasons) == behind


async def test_second_engine_in_same_process_fails_to_start(world: World) -> None:
    await world.start()
    second = World()
    await second.engine.prepare()
    with pytest.raises(RuntimeError, match="already"):
        await second.engine.begin()
    await second.engine.finish()
    assert running() is world.engine


async def test_shutdown_finishes_writes_then_leaves_then_closes_connections_and_journal() -> None:
    def script(event: Event) -> list[Effect]:
        if isinstance(event, StopRequested):
            return [Send((LinkId(1),), b"leave")]
        return writing(event)

    world = World(script)
    ended: list[str] = []

    class Wire(MemoryWire):
        async def send(self, frame: str) -> None:
            ended.append(frame)

        async def close(self, code: int, reason: str) -> None:
            ended.append("link")

    class Journal(MemoryJournal):
        async def close(self) -> None:
            ended.append("journal")

    world.journal = Journal()
    world.engine = Engine(replace(world.parts, journal=world.journal))
    await world.start()
    world.engine.hub.opened(Wire())
    world.journal.held = True
    write = asyncio.create_task(world.engine.interface.write("k", b"1"))
    write.add_done_callback(lambda _: ended.append("write"))
    await until(lambda: world.journal.waiting)
    finishing = asyncio.create_task(world.engine.finish())
    await asyncio.sleep(0)
    assert not world.engine.interface.ready
    world.journal.release()
    await finishing
    assert ended == ["write", "leave", "link", "journal"]
    assert running() is None


async def test_stopping_engine_repeatedly_is_safe_at_every_startup_stage() -> None:
    for steps in range(3):
        world = World()
        if steps > 0:
            await world.engine.prepare()
        if steps > 1:
            await world.engine.begin()
        await asyncio.gather(world.engine.finish(), world.engine.finish())
        await world.engine.finish()
        assert world.journal.closed == (steps > 0)


@pytest.mark.slow
async def test_engine_shutdown_continues_in_background_if_caller_is_cancelled(world: World) -> None:
    await world.start()
    write = await world.pending_write()
    impatient = asyncio.create_task(world.engine.finish())
    await asyncio.sleep(0)
    impatient.cancel()
    await until(lambda: world.journal.closed)
    await asyncio.wait((write,))
    assert isinstance(write.exception(), WriteUnanswered)


async def test_damaged_database_makes_prepare_raise() -> None:
    world = World()
    engine = Engine(replace(world.parts, load=load_damaged_database))
    with pytest.raises(ConfigurationError, match="damaged"):
        await engine.prepare()
    await engine.finish()
    assert not engine.ready


async def test_node_crash_is_logged_and_releases_resources() -> None:
    world = World(explode)
    await world.start()
    wire = MemoryWire()
    link = world.engine.hub.opened(wire)
    write = asyncio.create_task(world.engine.interface.write("k", b"1"))
    await until(lambda: any(isinstance(event, WriteRequested) for event in world.node.events))
    with capture_logs() as logs:
        link.received("boom")
        await asyncio.wait_for(world.engine.wait_failed(), DEADLINE)
        assert not world.engine.ready
        await world.engine.finish()
    assert isinstance(world.engine.error, ZeroDivisionError)
    assert [line["event"] for line in logs] == ["node_failed"]
    assert isinstance(write.exception(), WriteRefused)
    assert wire.closed_with is not None
    assert world.journal.closed
    assert StopRequested() not in world.node.events


async def test_journal_crash_stops_node() -> None:
    world = World()
    await world.start()
    with capture_logs() as logs:
        world.journal.fail(ZeroDivisionError())
        await asyncio.wait_for(world.engine.wait_failed(), DEADLINE)
        assert not world.engine.ready
        await world.engine.finish()
    assert isinstance(world.engine.error, ZeroDivisionError)
    assert [line["event"] for line in logs] == ["node_failed"]
    assert StopRequested() in world.node.events


async def test_engine_stops_without_leaving_cluster_if_another_process_takes_over() -> None:
    world = World()
    await world.start()
    wire = MemoryWire()
    world.engine.hub.opened(wire)
    write = await world.pending_write()
    over = EpochOver(1, 2)
    with capture_logs() as logs:
        world.journal.refuse(str(over))
        world.journal.fail(over)
        with pytest.raises(EpochOver):
            await asyncio.wait_for(world.engine.wait_failed(), DEADLINE)
        assert not world.engine.ready
        await world.engine.finish()
    assert world.engine.error is over
    assert logs == [{"event": "taken_over", "log_level": "error", "detail": str(over)}]
    assert world.node.events[-1] == CommitFailed((RequestId(1),), str(over))
    assert StopRequested() not in world.node.events
    assert wire.closed_with is not None
    assert world.journal.closed
    assert running() is None
    write.cancel()


async def test_loss_of_database_is_still_reported_after_engine_is_unregistered(monkeypatch) -> None:
    monkeypatch.setattr(registry._lookup, "given_up", "")
    world = World()
    await world.start()
    world.journal.fail(DatabaseLost("other"))
    await until(lambda: running() is None)
    assert "the node other has taken this node's database" in registry.why_given_up()
    await world.engine.finish()


async def test_takeover_during_shutdown_skips_leaving_cluster() -> None:
    world = World()
    await world.start()
    write = await world.pending_write()
    finishing = asyncio.create_task(world.engine.finish())
    await asyncio.sleep(0)
    world.journal.fail(EpochOver(1, 2))
    await finishing
    assert StopRequested() not in world.node.events
    assert isinstance(write.exception(), WriteUnanswered)


async def test_takeover_fails_pending_write_without_waiting_for_commit(world, monkeypatch):
    monkeypatch.setattr(driver, "SETTLE_TIMEOUT", 2 * DEADLINE)
    await world.start()
    write = await world.pending_write()
    world.journal.fail(EpochOver(1, 2))
    await until(write.done)
    assert isinstance(write.exception(), WriteUnanswered)


async def test_no_frames_are_handled_after_takeover(world: World) -> None:
    await world.start()
    link = world.engine.hub.opened(MemoryWire())
    write = await world.pending_write()
    world.journal.fail(EpochOver(1, 2))
    with pytest.raises(EpochOver):
        await asyncio.wait_for(world.engine.wait_failed(), DEADLINE)
    # Wait for the driver to stop by itself. The number of event loop iterations that this takes
    # depends on the Python version.
    await until(world.engine._driver_task.done)
    link.received("late")
    await world.engine.finish()
    assert world.node.frames == []
    assert isinstance(write.exception(), WriteUnanswered)


async def test_hidden_connection_reaches_node_only_after_being_revealed(world):
    await world.start()
    await world.engine.close_accepted_links()
    world.engine.hub.opened(MemoryWire()).received("join")
    # Outgoing connections are never hidden, so their frames show how far the node has read.
    outgoing = world.engine.hub.opened(MemoryWire(), dialed="ws://a.example/ws")
    outgoing.received("before")
    await until(lambda: "before" in world.node.frames)
    assert "join" not in world.node.frames
    world.engine.reveal_accepted_links()
    outgoing.received("after")
    await until(lambda: "after" in world.node.frames)
    assert "join" in world.node.frames


class Sharing:
    """A fake `OwnershipGuard`, for an engine that several processes share."""

    late = False

    def __init__(self) -> None:
        self.checking: Callable[[], Awaitable[None]] | None = None

    async def check(self) -> None:
        if self.checking is not None:
            await self.checking()

    async def run(self) -> None:
        await asyncio.Event().wait()


async def start_shared(world: World) -> Sharing:
    sharing = Sharing()
    await world.engine.prepare()
    world.engine.share(sharing)
    await world.engine.begin()
    return sharing


async def test_stopping_without_leaving_cluster_still_completes_pending_writes(
    world: World,
) -> None:
    wire, late = MemoryWire(), MemoryWire()
    await start_shared(world)
    world.engine.hub.opened(wire)
    write = await world.pending_write()
    finishing = asyncio.create_task(world.engine.finish(leave=False))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    world.engine.hub.opened(late)
    world.journal.release()
    await finishing
    assert (await write).result.key == "k"
    assert StopRequested() not in world.node.events
    assert None not in (wire.closed_with, late.closed_with)


async def test_sharing_an_unprepared_engine_raises_runtime_error(
    world: World,
) -> None:
    with pytest.raises(RuntimeError, match="not prepared"):
        world.engine.share(Sharing())


async def test_cancelled_startup_does_not_wait_for_slow_database() -> None:
    answers, asked = threading.Event(), threading.Event()

    def load_slowly() -> Iterator[Restored | Loaded]:
        asked.set()
        answers.wait(20)
        yield from MemoryPast().load()

    world = World()
    engine = Engine(replace(world.parts, load=load_slowly))
    preparing = asyncio.create_task(engine.prepare())
    try:
        await asyncio.to_thread(asked.wait, 5)
        preparing.cancel()
        # The cancelled task must finish while the loading thread is still blocked.
        await asyncio.wait((preparing,))
        assert not answers.is_set()
        await engine.finish()
    finally:
        answers.set()


@pytest.mark.slow
async def test_shutdown_during_hung_ownership_check_finishes_without_leaving_cluster(
    world: World,
) -> None:
    sharing = await start_shared(world)
    checked = asyncio.Event()

    async def check() -> None:
        checked.set()
        await asyncio.Event().wait()

    sharing.late, sharing.checking = True, check
    world.engine.hub.opened(MemoryWire())
    await checked.wait()
    await asyncio.wait_for(world.engine.finish(), 4)
    assert StopRequested() not in world.node.events
    assert world.journal.closed


@pytest.mark.slow
async def test_journal_crash_during_shutdown_releases_node_once(monkeypatch):
    monkeypatch.setattr(registry, "unregister", unregister := Mock(wraps=registry.unregister))
    world = World()
    await world.start()
    write = await world.pending_write()
    with capture_logs() as logs:
        finishing = asyncio.create_task(world.engine.finish())
        await until(lambda: any(line["event"] == "stopping" for line in logs))
        world.journal.refuse("disk error")
        world.journal.fail(ZeroDivisionError())
        await world.engine.wait_failed()
        await asyncio.gather(finishing, world.engine.finish())
    await asyncio.gather(write, return_exceptions=True)
    unregister.assert_called_once()
