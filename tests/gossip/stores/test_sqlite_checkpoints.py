"""Checkpoints: only the journal moves commits from SQLite's log into the database file."""

import asyncio
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from django.db import connections, transaction

from gossip.core.machine.events import RequestId
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.stores import journal as module
from gossip.stores.pinned_file import is_lost
from gossip.stores.rows import upsert_entries
from gossip.stores.sqlite import EARLY_CHECKPOINT_ROWS
from tests.gossip.stores.journals import running
from tests.support.waiting import until

SIZE = 1_000 * 4_096
"""The size of the write-ahead log, in bytes, at which the journal runs a checkpoint."""


@pytest.fixture(autouse=True)
def never_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a slow machine from running an idle checkpoint that a test doesn't expect."""
    monkeypatch.setattr(module, "POLL_INTERVAL", 3_600)


@pytest.fixture
def idle(never_idle, monkeypatch: pytest.MonkeyPatch):
    """Return a function that waits until the journal has completed an idle poll."""
    polls = []
    monkeypatch.setattr(module, "POLL_INTERVAL", 0.01)
    monkeypatch.setattr(module, "CHECKPOINT_AFTER_IDLE", 0, raising=False)
    monkeypatch.setattr(module, "HANG_POLLS", 100_000)
    monkeypatch.setattr(module, "is_lost", lambda file: polls.append(file) or is_lost(file))

    async def wait() -> None:
        polls.clear()
        await until(lambda: len(polls) >= 2)

    return wait


def large(key: str, version: int) -> Entry:
    """An entry that fills a quarter of `SIZE`."""
    return Entry(key, version, b'"%b"' % (b"x" * (SIZE // 4)))


@pytest.mark.slow
async def test_journal_checkpoints_limit_write_ahead_log_size(alias: str, file: Path) -> None:
    async with running(alias) as (journal, answers):
        for number in range(20):
            journal.commit(RequestId(number), large("k", 1 + number))
            await answers.wait(1 + number)
        assert file.with_name(f"{file.name}-wal").stat().st_size < 2 * SIZE


async def test_journal_checkpoints_early_when_no_write_is_waiting(alias: str, file: Path) -> None:
    async with running(alias) as (journal, answers):
        for number in range(EARLY_CHECKPOINT_ROWS):
            journal.commit(RequestId(number), Entry(f"small/{number}", 1, b"1"))
            await answers.wait(1 + number)
        assert b"small/0" in await asyncio.to_thread(file.read_bytes)


@pytest.mark.slow
async def test_idle_journal_checkpoints_entries_but_not_members(alias, file, idle) -> None:
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), Entry("written/key", 1, b"1"))
        await answers.wait(1)
        await idle()
        assert b"written/key" in file.read_bytes()
        journal.store_entry(Entry("learned/key", 1, b"1"))
        await until(lambda: journal.backlog == 0)
        await idle()
        assert b"learned/key" in (before := file.read_bytes())
        journal.store_peer(PeerRecord(node_id="a"))
        await until(lambda: journal.backlog == 0)
        await idle()
        assert file.read_bytes() == before


async def test_short_pause_between_writes_runs_no_checkpoint(alias, file, idle, monkeypatch):
    monkeypatch.setattr(module, "CHECKPOINT_AFTER_IDLE", 3_600, raising=False)
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), Entry("written/key", 1, b"1"))
        await answers.wait(1)
        await idle()
        assert b"written/key" not in file.read_bytes()


@pytest.mark.slow
async def test_write_ahead_log_shrinks_after_long_read_ends(alias, file):
    log = file.with_name(f"{file.name}-wal")
    async with running(alias) as (journal, answers):

        async def commit(numbers):
            for number in numbers:
                # Use a new key each time, because newer versions of SQLite log fewer pages when
                # they overwrite a row with the same value.
                journal.commit(RequestId(number), large(f"k{number}", 1))
                await answers.wait(number)

        with closing(sqlite3.connect(file, isolation_level=None)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM gossip_node").fetchall()
            await commit(range(1, 17))
            assert log.stat().st_size > 3 * SIZE
        await commit(range(17, 20))
        assert log.stat().st_size <= 8 * 2**20


async def test_idle_checkpoint_waits_for_reader_without_writing(alias, file, idle) -> None:
    files = file, file.with_name(f"{file.name}-wal")
    async with running(alias) as (journal, answers):
        with closing(sqlite3.connect(file, isolation_level=None)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM gossip_node").fetchall()
            journal.commit(RequestId(1), Entry("written/key", 1, b"1"))
            await answers.wait(1)
            await idle()
            before = [each.stat().st_mtime_ns for each in files]
            await idle()
            assert [each.stat().st_mtime_ns for each in files] == before
        await idle()
        assert b"written/key" in file.read_bytes()


@pytest.mark.slow
async def test_only_journal_connection_runs_checkpoints(alias: str, file: Path) -> None:
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), Entry("k", 1, b"1"))
        await answers.wait(1)
        before = await asyncio.to_thread(file.read_bytes)
        await asyncio.to_thread(write, alias)
        assert await asyncio.to_thread(file.read_bytes) == before
        journal.commit(RequestId(2), Entry("k", 2, b"1"))
        await answers.wait(2)
        assert len(await asyncio.to_thread(file.read_bytes)) > SIZE


@pytest.mark.slow
def test_closing_last_connection_empties_write_ahead_log_if_no_node_is_running(
    alias: str, file: Path
) -> None:
    write(alias)
    assert file.stat().st_size > SIZE
    assert not file.with_name(f"{file.name}-wal").exists()


def write(alias: str) -> None:
    """Write more than `SIZE` bytes without using the journal, as the admin or a command would."""
    try:
        for number in range(6):
            with transaction.atomic(using=alias):
                upsert_entries(alias, [large(f"beside/{number}", 1)])
    finally:
        connections[alias].close()
