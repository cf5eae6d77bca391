"""`run_in_background`, which runs a project's jobs for as long as its node is running."""

import asyncio
import threading

import pytest
from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.db import connections
from structlog.testing import capture_logs

from gossip import background
from gossip.background import run_in_background
from gossip.runtime.tasks import Tasks
from gossip.services import Unavailable
from tests.gossip.stores.databases import database_on
from tests.support.waiting import DEADLINE, until


@pytest.fixture(autouse=True)
def jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Start each test with no registered jobs, and restart failed jobs almost immediately."""
    monkeypatch.setattr(background, "_jobs", [])
    monkeypatch.setattr(background, "FIRST_PAUSE", 0.001)


async def test_running_job_is_cancelled_at_shutdown() -> None:
    ran: list[str] = []

    @run_in_background
    async def job() -> None:
        ran.append("job")
        try:
            await asyncio.Event().wait()
        finally:
            ran.append("job cancelled")

    tasks = Tasks()
    background.start(tasks)
    await until(lambda: "job" in ran)
    await tasks.stop_gently()
    assert ran == ["job", "job cancelled"]


async def test_failed_job_is_logged_and_restarted() -> None:
    failures = [Unavailable("no node yet"), ValueError("a defect")]
    done = asyncio.Event()

    @run_in_background
    async def job() -> None:
        if failures:
            raise failures.pop(0)
        done.set()

    tasks = Tasks()
    with capture_logs() as logs:
        background.start(tasks)
        await done.wait()
        await tasks.stop_gently()
    assert [(line["event"], line["log_level"]) for line in logs] == [
        ("job_failed", "warning"),
        ("job_failed", "error"),
    ]


async def test_job_is_restarted_after_awaiting_cancelled_task() -> None:
    done = asyncio.Event()
    other = asyncio.create_task(asyncio.sleep(60))

    @run_in_background
    async def job() -> None:
        if not other.done():
            other.cancel()
            await other
        done.set()

    tasks = Tasks()
    background.start(tasks)
    async with asyncio.timeout(DEADLINE):
        await done.wait()
    await tasks.stop_gently()


@pytest.mark.full
def test_restarted_job_replaces_only_broken_connection(
    postgres_server, postgres_url, django_db_blocker, monkeypatch
) -> None:
    monkeypatch.setattr(background, "FIRST_PAUSE", 0.1)
    backends = []

    @sync_to_async
    def note_backend() -> None:
        with connections[alias].cursor() as cursor:
            cursor.execute("SELECT pg_backend_pid()")
            backends.append(cursor.fetchone()[0])

    async def job() -> None:
        await note_backend()
        if len(backends) == 1:
            raise ValueError("unrelated to the database")
        if len(backends) == 2:
            postgres_server.execute(f"SELECT pg_terminate_backend({backends[-1]}, 30000)")
            await note_backend()

    async def run() -> None:
        async with ThreadSensitiveContext():
            try:
                await asyncio.wait_for(background.keep_running(job), DEADLINE)
            finally:
                await sync_to_async(connections.close_all)()

    with django_db_blocker.unblock(), database_on(postgres_url) as alias, capture_logs():
        asyncio.run(run())
    assert backends[0] == backends[1] != backends[2]


@pytest.mark.slow
async def test_failed_job_is_restarted_while_shared_thread_is_blocked() -> None:
    release, blocking = threading.Event(), []

    async def job() -> None:
        if not blocking:
            blocking.append(asyncio.create_task(sync_to_async(release.wait)()))
            await asyncio.sleep(0)
            raise ValueError("a defect")

    try:
        await asyncio.wait_for(background.keep_running(job), DEADLINE)
        assert not blocking[0].done()
    finally:
        release.set()
        await blocking[0]


async def test_job_that_returns_is_not_restarted() -> None:
    ran: list[str] = []

    @run_in_background
    async def job() -> None:
        ran.append("job")

    tasks = Tasks()
    background.start(tasks)
    await asyncio.sleep(0.05)
    await tasks.stop_gently()
    assert ran == ["job"]


def test_non_async_job_raises_type_error() -> None:
    with pytest.raises(TypeError, match="must be a coroutine function"):
        run_in_background(lambda: None)
