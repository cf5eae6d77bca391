"""A hanging database raises no error, so the watchdog must detect it and fail waiting writes."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
from django.db import connections
from structlog.testing import capture_logs

from gossip.core.machine.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.stores import journal as hanging
from gossip.stores.journal import HANG_POLLS, Watchdog
from tests.gossip.stores.databases import locked
from tests.gossip.stores.journals import running, stored
from tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the watchdog poll more often."""
    monkeypatch.setattr(hanging, "POLL_INTERVAL", 0.01)


@pytest.fixture
def patient(alias: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use a long lock timeout, so that a locked database behaves like an unresponsive disk."""
    monkeypatch.setitem(connections.databases[alias]["OPTIONS"], "timeout", 60)


@contextmanager
def frozen(file: Path) -> Iterator[None]:
    """Make database writes hang during this block."""
    with locked(file):
        yield


@pytest.mark.usefixtures("patient")
async def test_hanging_database_fails_queued_and_new_writes_immediately(
    alias: str, file: Path
) -> None:
    async with running(alias) as (journal, answers):
        with capture_logs() as logs, frozen(file):
            journal.commit(RequestId(1), Entry("under way", 1, b"1"))
            await until(lambda: journal._in_flight is not None)
            journal.commit(RequestId(2), Entry("behind", 1, b"1"))
            await answers.wait(1)
            journal.commit(RequestId(3), Entry("later", 1, b"1"))
            await asyncio.sleep(0)
            assert answers.failed == dict.fromkeys((2, 3), journal.error)
        await answers.wait(3)
        assert answers.committed == [1]
        assert journal.error is None
        assert set(await stored(alias)) == {"under way"}
        journal.commit(RequestId(4), Entry("after", 1, b"1"))
        await answers.wait(4)
        assert answers.committed == [1, 4]
    assert [line["event"] for line in logs] == ["journal_failing"]


@pytest.mark.usefixtures("patient")
async def test_hang_while_saving_peer_entries_is_reported(alias: str, file: Path) -> None:
    with capture_logs() as logs:
        async with running(alias) as (journal, _):
            before = datetime.now(UTC).replace(microsecond=0)
            with frozen(file):
                journal.store_entry(Entry("learned", 1, b"1"))
                await until(lambda: journal.error is not None)
                said, _, since = str(journal.error).rpartition(" ")
                assert said == "the database has not responded since"
                assert before <= datetime.fromisoformat(since) <= datetime.now(UTC)
            await until(lambda: journal.error is None)
            assert set(await stored(alias)) == {"learned"}
    assert [line["event"] for line in logs] == ["journal_failing", "journal_recovered"]


async def test_idle_database_is_not_reported_as_hanging(alias: str) -> None:
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), Entry("k", 1, b"1"))
        await answers.wait(1)
        await Thread(answered=True).watched(3 * HANG_POLLS)
        assert journal.error is None


class Thread:
    """A fake journal thread for a `Watchdog` to poll, which records the hangs that are reported."""

    def __init__(self, *, answered: bool) -> None:
        self.polls = 0
        self.found: list[float] = []
        self._answered = answered

    def asked(self) -> float:
        self.polls += 1
        return self.polls if self._answered else 5.0

    async def watched(self, polls: int) -> None:
        """Run a watchdog until it has polled this thread the given number of times."""
        lookout = Watchdog(self.asked, self.found.append)
        await until(lambda: self.polls >= polls)
        lookout.stop()


async def test_busy_database_thread_is_not_reported_as_hanging_while_it_makes_progress() -> None:
    thread = Thread(answered=True)
    await thread.watched(3 * HANG_POLLS)
    assert thread.found == []


async def test_a_call_that_hangs_is_reported_once() -> None:
    thread = Thread(answered=False)
    await thread.watched(3 * HANG_POLLS)
    assert thread.found == [5.0]
