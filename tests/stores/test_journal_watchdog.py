"""A store that hangs raises no error; writers, `/readyz` and health are told all the same."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
from django.db import connections
from structlog.testing import capture_logs

from gossip.core.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.stores import journal as hanging
from gossip.stores.journal import HANG_POLLS, Watchdog
from tests.stores.databases import locked, until
from tests.stores.test_journal import running, stored


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Check the journal's thread often."""
    monkeypatch.setattr(hanging, "POLL_INTERVAL", 0.01)


@pytest.fixture
def patient(alias: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait for a lock without an error, as for a disk that does not answer."""
    monkeypatch.setitem(connections.databases[alias]["OPTIONS"], "timeout", 60)


@contextmanager
def frozen(file: Path) -> Iterator[None]:
    """Keep the store from answering within this block."""
    with locked(file):
        yield


@pytest.mark.usefixtures("patient")
async def test_a_hanging_store_fails_queued_writes_and_later_ones_at_once(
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
async def test_a_store_that_hangs_on_learned_entries_is_reported_too(
    alias: str, file: Path
) -> None:
    with capture_logs() as logs:
        async with running(alias) as (journal, _):
            before = datetime.now(UTC).replace(microsecond=0)
            with frozen(file):
                journal.store_entry(Entry("learned", 1, b"1"))
                await until(lambda: journal.error is not None)
                said, _, since = str(journal.error).rpartition(" ")
                assert said == "the store has not answered since"
                assert before <= datetime.fromisoformat(since) <= datetime.now(UTC)
            await until(lambda: journal.error is None)
            assert set(await stored(alias)) == {"learned"}
    assert [line["event"] for line in logs] == ["journal_failing", "journal_recovered"]


async def test_an_idle_store_does_not_count_as_hanging(alias: str) -> None:
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), Entry("k", 1, b"1"))
        await answers.wait(1)
        await Thread(answered=True).watched(3 * HANG_POLLS)
        assert journal.error is None


class Thread:
    """What a lookout checks of a thread, and what it reports."""

    def __init__(self, *, answered: bool) -> None:
        self.polls = 0
        self.found: list[float] = []
        self._answered = answered

    def asked(self) -> float:
        self.polls += 1
        return self.polls if self._answered else 5.0

    async def watched(self, polls: int) -> None:
        """Let a lookout check the thread so many times."""
        lookout = Watchdog(self.asked, self.found.append)
        await until(lambda: self.polls >= polls)
        lookout.stop()


async def test_a_thread_that_keeps_answering_does_not_count_as_hanging() -> None:
    thread = Thread(answered=True)
    await thread.watched(3 * HANG_POLLS)
    assert thread.found == []


async def test_a_call_that_hangs_is_reported_once() -> None:
    thread = Thread(answered=False)
    await thread.watched(3 * HANG_POLLS)
    assert thread.found == [5.0]
