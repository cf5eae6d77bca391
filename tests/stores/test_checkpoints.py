"""Checkpoints: only the journal moves commits from SQLite's log into the database file."""

import asyncio
from pathlib import Path

from django.db import connections, transaction

from gossip.core.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries
from gossip.stores.sqlite import EARLIER
from tests.stores.test_journal import running

SIZE = 1_000 * 4_096
"""The size of the write-ahead log, in bytes, at which the journal runs a checkpoint."""


def large(key: str, version: int) -> Entry:
    """An entry that fills a quarter of `SIZE`."""
    return Entry(key, version, b'"%b"' % (b"x" * (SIZE // 4)))


async def test_journal_checkpoints_limit_write_ahead_log_size(alias: str, file: Path) -> None:
    async with running(alias) as (journal, answers):
        for number in range(20):
            journal.commit(RequestId(number), large("k", 1 + number))
            await answers.wait(1 + number)
        assert file.with_name(f"{file.name}-wal").stat().st_size < 2 * SIZE


async def test_journal_checkpoints_early_when_no_write_is_waiting(alias: str, file: Path) -> None:
    async with running(alias) as (journal, answers):
        for number in range(EARLIER):
            journal.commit(RequestId(number), Entry(f"small/{number}", 1, b"1"))
            await answers.wait(1 + number)
        assert b"small/0" in await asyncio.to_thread(file.read_bytes)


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
