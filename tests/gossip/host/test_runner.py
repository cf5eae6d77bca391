"""Tests for starting and stopping a node in the test process, with a real database."""

import asyncio
import gc
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from django.core.asgi import get_asgi_application
from django.db import connections
from pytest_django import DjangoDbBlocker
from structlog.testing import capture_logs

from gossip import background
from gossip.conf import NodeSettings, load
from gossip.conf.admission_files import member_line
from gossip.core.errors import ConfigurationError, WriteRefused
from gossip.host import connect
from gossip.host import runner as running_nodes
from gossip.host.entry.embedded import EmbeddedApplication
from gossip.host.launch import Role
from gossip.host.runner import NodeFailed, Runner
from gossip.models import NodeRow
from gossip.runtime import registry
from gossip.runtime.engine import Engine
from gossip.runtime.interfaces import EpochOver, NodeInterface
from gossip.runtime.registry import running
from gossip.runtime.tasks import CANCEL_EVERY
from gossip.stores.loading import begin_epoch
from gossip.stores.lock import EngineLock
from tests.support.waiting import DEADLINE, PROMPTLY, until

pytestmark = pytest.mark.slow


@pytest.fixture
def settings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, django_db_blocker: DjangoDbBlocker
) -> Iterator[NodeSettings]:
    """Yield the settings of a standalone node that has a real database file."""
    settings = load({"GOSSIP_DATA_DIR": "data"}, tmp_path)
    database = connections.databases["default"] | {"NAME": settings.data_dir / "gossip.sqlite3"}
    monkeypatch.setitem(connections.databases, "default", database)
    # Set the existing connection aside instead of closing it. Other tests use an in-memory
    # database, which would be lost with its connection.
    theirs = connections["default"]
    del connections["default"]
    monkeypatch.setattr(registry, "_runs_itself", False)
    monkeypatch.setattr(registry, "_draining", False)
    with django_db_blocker.unblock():
        yield settings
        connections["default"].close()
    connections["default"] = theirs


@pytest.fixture(autouse=True)
def collected() -> Iterator[None]:
    """Undo the `gc.freeze()` that a standalone node calls when it starts."""
    yield
    gc.unfreeze()


@asynccontextmanager
async def started(
    settings: NodeSettings, role: Role = Role.SERVER
) -> AsyncIterator[asyncio.Task[None]]:
    """Run a node during this block; yield the task that runs it."""
    runner = Runner(settings, role)
    task = asyncio.create_task(runner.run())
    try:
        await until(lambda: runner.started.is_set() or task.done())
        if task.done():
            task.result()
        yield task
    finally:
        runner.stop()
        if not task.done():
            await task


async def start(settings: NodeSettings) -> None:
    async with started(settings):
        pass


def interface() -> NodeInterface:
    found = running()
    assert found is not None
    return found.interface


def lock_is_free(settings: NodeSettings) -> bool:
    lock = EngineLock(settings.data_dir)
    try:
        lock.acquire(settings.port)
    except ConfigurationError:
        return False
    lock.release()
    return True


async def test_restarted_node_keeps_identity_and_data(settings: NodeSettings) -> None:
    async with started(settings):
        written = (await interface().write("k", b'{"a":1}')).result
        first = (await interface().overview()).me
    assert running() is None
    async with started(settings):
        second = (await interface().overview()).me
        assert await interface().get("k") == written
    assert second.node_id == first.node_id
    assert second.incarnation > first.incarnation
    assert lock_is_free(settings)


def take_over():
    """Begin a new epoch, as another process of the same node would when it takes over."""
    return begin_epoch(NodeRow.objects.get().node_id, 1)


async def test_takeover_stops_old_node_without_losing_acknowledged_writes(
    settings: NodeSettings,
) -> None:
    async with started(settings) as task:
        written = (await interface().write("k", b"1")).result
        life = await asyncio.to_thread(take_over)
        with pytest.raises(
            WriteRefused, match=f"the epoch is {life.epoch}, ours was {life.epoch - 1}"
        ):
            await interface().write("k", b"2")
        with pytest.raises(EpochOver):
            await asyncio.wait_for(task, DEADLINE)
    async with started(settings):
        assert await interface().get("k") == written


async def test_embedded_node_restarts_after_failure(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(running_nodes, "MIN_BACKOFF", 0.01)
    settings.data_dir.mkdir()
    file = settings.data_dir / "gossip.sqlite3"
    file.write_bytes(b"no database" * 1_000)
    with capture_logs() as logs:
        async with started(settings, Role.IN_SITE):
            assert running() is None
            file.unlink()
            await until(lambda: running() is not None)
            first = running()
            await asyncio.to_thread(take_over)
            with pytest.raises(WriteRefused):
                await interface().write("k", b"1")
            await until(lambda: running() not in (None, first))
            await interface().write("k", b"2")
    assert (
        "gossip.sqlite3" in next(each for each in logs if each["event"] == "node_failed")["detail"]
    )


@pytest.mark.parametrize("role", [Role.SERVER, Role.IN_SITE])
async def test_only_standalone_node_freezes_garbage_collection(
    settings: NodeSettings, role: Role
) -> None:
    gc.unfreeze()
    async with started(settings, role):
        assert (gc.get_freeze_count() > 10_000) == (role is Role.SERVER)


async def test_second_node_in_same_data_directory_is_refused(settings: NodeSettings) -> None:
    async with started(settings):
        with pytest.raises(ConfigurationError, match="GOSSIP_DATA_DIR"):
            await start(settings)
        await interface().write("k", b"1")


async def test_failed_startup_releases_lock(settings: NodeSettings, tmp_path: Path) -> None:
    wrong = load(
        {"GOSSIP_DATA_DIR": "data", "NODE_STATE_FILE": "missing.json"},
        tmp_path,
    )
    with pytest.raises(ConfigurationError, match="NODE_STATE_FILE"):
        await start(wrong)
    assert lock_is_free(settings)


async def test_unreadable_cluster_keys_file_prevents_startup(
    settings: NodeSettings, tmp_path: Path
) -> None:
    variables = {"GOSSIP_DATA_DIR": "data", "GOSSIP_CLUSTER_KEYS_FILE": "missing.keys"}
    with pytest.raises(ConfigurationError, match=r"missing\.keys .* The file can't be read"):
        await start(load(variables, tmp_path))
    assert not settings.data_dir.exists()


async def test_node_missing_from_own_members_file_logs_warning(
    settings: NodeSettings, tmp_path: Path
) -> None:
    (tmp_path / "members").write_text(member_line("somebody else", "0a" * 32))
    variables = {"GOSSIP_DATA_DIR": "data", "GOSSIP_MEMBERS_FILE": "members"}
    with capture_logs() as logs:
        await start(load(variables, tmp_path))
    [warned] = [entry["detail"] for entry in logs if entry["event"] == "admission"]
    assert warned.startswith(f"GOSSIP_MEMBERS_FILE={tmp_path}/members doesn't list this node")


async def test_damaged_database_prevents_startup_with_one_line_error(
    settings: NodeSettings,
) -> None:
    settings.data_dir.mkdir()
    (settings.data_dir / "gossip.sqlite3").write_bytes(b"no database" * 1_000)
    with pytest.raises(ConfigurationError, match=r"gossip\.sqlite3") as refusal:
        await start(settings)
    assert "\n" not in str(refusal.value)
    assert lock_is_free(settings)


def stall_loading(monkeypatch: pytest.MonkeyPatch) -> asyncio.Event:
    """Make the engine load its data forever. Return an event that is set when loading starts."""
    loading = asyncio.Event()

    async def load_for_ever(_engine: Engine) -> None:
        loading.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(Engine, "prepare", load_for_ever)
    return loading


async def test_stop_during_loading_releases_lock_without_serving(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    loading = stall_loading(monkeypatch)
    runner = Runner(settings, Role.SIBLING)
    task = asyncio.create_task(runner.run())
    await asyncio.wait_for(loading.wait(), DEADLINE)
    assert not lock_is_free(settings)
    runner.stop(drain=True)
    await task
    assert (lock_is_free(settings), runner.started.is_set()) == (True, False)


async def test_unexpected_exception_during_startup_releases_lock(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(_engine: Engine) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(Engine, "prepare", fail)
    with pytest.raises(ZeroDivisionError):
        await start(settings)
    assert lock_is_free(settings)


async def test_hanging_stop_times_out_with_node_failed_error(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    @asynccontextmanager
    async def server() -> AsyncIterator[None]:
        yield
        await asyncio.Event().wait()

    assert running_nodes.STOP_TIMEOUT < 5
    monkeypatch.setattr(running_nodes, "STOP_TIMEOUT", 1.0)
    runner = Runner(settings, Role.SERVER, server=server())
    task = asyncio.create_task(runner.run())
    await asyncio.wait_for(runner.started.wait(), DEADLINE)
    runner.stop()
    with pytest.raises(NodeFailed, match="did not stop within 1 seconds"):
        await task
    await until(lambda: lock_is_free(settings))


async def test_worker_that_serves_no_http_stops_without_waiting_for_drain_time(
    settings: NodeSettings,
) -> None:
    runner = Runner(replace(settings, drain_time=30_000), Role.WORKER)
    task = asyncio.create_task(runner.run())
    await asyncio.wait_for(runner.started.wait(), DEADLINE)
    runner.stop(drain=True)
    await asyncio.wait_for(task, PROMPTLY)
    assert not registry.draining()


async def test_process_that_takes_over_node_while_shutting_down_still_reports_draining(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connect, "startup_timeout", lambda _: 0.0)
    settings.data_dir.mkdir()
    sibling = EngineLock(settings.data_dir)
    sibling.acquire(settings.port)
    async with started(settings, Role.SIBLING):
        await registry.drain(0)
        sibling.release()
        await until(lambda: isinstance(running(), Engine))
        assert registry.draining()


async def test_daphne_shutdown_aborts_startup_of_embedded_node(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    loading, ending = stall_loading(monkeypatch), asyncio.Event()
    monkeypatch.setattr("django.conf.settings.GOSSIP", settings)
    monkeypatch.setattr("gossip.host.entry.embedded.START_TIMEOUT", 2 * DEADLINE)
    living = asyncio.create_task(EmbeddedApplication(get_asgi_application()).run_until(ending))
    await asyncio.wait_for(loading.wait(), DEADLINE)
    ending.set()
    await asyncio.wait_for(living, DEADLINE)
    assert lock_is_free(settings)


async def test_stop_during_last_startup_step_does_not_start_jobs(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    ran = asyncio.Event()

    async def job() -> None:
        ran.set()

    @asynccontextmanager
    async def server() -> AsyncIterator[None]:
        runner.stop()
        await runner._stopping.wait()
        yield

    monkeypatch.setattr(background, "_jobs", [job])
    monkeypatch.setattr(NodeSettings, "database_alias", "default")
    runner = Runner(replace(settings, embedded=True), Role.SERVER, server=server())
    await runner.run()
    assert not ran.is_set()


async def test_stop_does_not_interrupt_job_cleanup(settings, monkeypatch) -> None:
    begun, cleaned = asyncio.Event(), asyncio.Event()

    async def job() -> None:
        try:
            begun.set()
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(3 * CANCEL_EVERY)
            cleaned.set()

    monkeypatch.setattr(background, "_jobs", [job])
    monkeypatch.setattr("gossip.runtime.tasks.CANCEL_TIMEOUT", DEADLINE)
    monkeypatch.setattr(NodeSettings, "database_alias", "default")
    runner = Runner(replace(settings, embedded=True), Role.SERVER)
    running = asyncio.create_task(runner.run())
    await until(begun.is_set)
    runner.stop()
    await running
    assert cleaned.is_set()


async def test_site_serves_requests_after_node_startup_times_out(
    settings: NodeSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    loading, ending = stall_loading(monkeypatch), asyncio.Event()
    served = []

    async def site(scope, receive, send) -> None:
        served.append(scope["type"])

    monkeypatch.setattr("django.conf.settings.GOSSIP", settings)
    monkeypatch.setattr("gossip.host.entry.embedded.START_TIMEOUT", 1.0)
    guest = EmbeddedApplication(site)
    living = asyncio.create_task(guest.run_until(ending))
    await asyncio.wait_for(loading.wait(), DEADLINE)
    await asyncio.wait_for(guest({"type": "http"}, None, None), DEADLINE)
    assert served == ["http"]
    ending.set()
    await asyncio.wait_for(living, DEADLINE)
