"""A write is acknowledged only once SQLite has flushed it to disk."""

import asyncio
import errno
import fcntl
import os
import sqlite3
import threading
from contextlib import asynccontextmanager
from functools import partial
from random import Random

import pytest

from gossip.core.machine.events import RequestId, Started
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.runtime.engine import Engine, EngineComponents, Loaded
from gossip.runtime.interfaces import EpochOver
from gossip.stores import journal as module
from gossip.stores.journal import DatabaseJournal
from gossip.stores.loading import begin_epoch
from gossip.stores.sqlite import Connection
from tests.gossip.stores.databases import locked
from tests.gossip.stores.driver_errors import sqlite_error
from tests.gossip.stores.journals import running, stored
from tests.support.core.core_harness import config
from tests.support.fakes.runtime_fakes import no_fetcher
from tests.support.waiting import DEADLINE, until

ENTRY = Entry("k", 1, b"1")
FULL = 2
"""The value of `PRAGMA synchronous` with which each commit is flushed to disk."""

commit = sqlite3.Connection.commit


@pytest.fixture(autouse=True)
def patient_journal(monkeypatch):
    """Keep a slow machine from counting as a hanging database."""
    monkeypatch.setattr(module, "JOIN_TIMEOUT", DEADLINE)
    monkeypatch.setattr(module, "HANG_POLLS", 100_000)


@asynccontextmanager
async def commit_paused(monkeypatch, write):
    """Call `write`, and pause its transaction just before the commit until the block ends."""
    reached, resume = threading.Event(), threading.Event()

    def pause(connection):
        reached.set()
        resume.wait(DEADLINE)
        commit(connection)

    monkeypatch.setattr(Connection, "commit", pause)
    try:
        result = write()
        await until(reached.is_set)
        # Let a premature acknowledgement pass through the event loop.
        for _ in range(50):
            await asyncio.sleep(0)
        yield result
    finally:
        resume.set()


@asynccontextmanager
async def running_node(alias):
    """Run a real node with a real journal, and yield its interface."""
    life = await asyncio.to_thread(begin_epoch, "me", 1, alias=alias)
    settings = config()
    engine = Engine(
        EngineComponents(
            config=settings,
            node=Node(settings, Random(1)),
            load=lambda: (step for step in [Loaded(Started(life.incarnation))]),
            journal=partial(DatabaseJournal, epoch=life.epoch, alias=alias),
            dialer=None,
            fetcher=no_fetcher,
        )
    )
    await engine.prepare()
    await engine.begin()
    try:
        yield engine.interface
    finally:
        await engine.finish()


def fail_commits(monkeypatch, code):
    """Make each commit fail with this SQLite code. Return a function that ends the failure."""

    def fail(_connection):
        raise sqlite_error(code)

    monkeypatch.setattr(Connection, "commit", fail)
    return lambda: monkeypatch.setattr(Connection, "commit", commit)


async def test_journal_commits_with_synchronous_full_even_after_reconnecting(
    alias, file, monkeypatch
):
    levels = set()

    def observe(connection):
        levels.update(connection.execute("PRAGMA synchronous").fetchone())
        commit(connection)

    async with running(alias) as (journal, answers):
        monkeypatch.setattr(Connection, "commit", observe)
        journal.commit(RequestId(1), ENTRY)
        await answers.wait(1)
        with locked(file):
            journal.commit(RequestId(2), ENTRY)
            await answers.wait(2)
        journal.commit(RequestId(3), ENTRY)
        await answers.wait(3)
    assert answers.committed == [1, 3]
    assert levels == {FULL}


async def test_journal_acknowledges_write_only_after_commit(alias, monkeypatch):
    async with running(alias) as (journal, answers):
        async with commit_paused(monkeypatch, lambda: journal.commit(RequestId(1), ENTRY)):
            assert answers.committed == []
        await answers.wait(1)
        assert answers.committed == [1]


async def test_node_replies_to_write_only_after_commit(alias, monkeypatch):
    async with running_node(alias) as node:

        def start_write():
            return asyncio.create_task(node.write("k", b"1"))

        async with commit_paused(monkeypatch, start_write) as write:
            assert not write.done()
        await write
        assert (await stored(alias))["k"].raw == b"1"


async def test_tombstone_is_saved_when_node_replies_to_delete(alias):
    async with running_node(alias) as node:
        await node.write("k", b"1")
        await node.write("k", None)
        assert (await stored(alias))["k"].deleted


async def test_tombstone_from_peer_is_saved(alias):
    tombstone = Entry("k", 2, None)
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), ENTRY)
        await answers.wait(1)
        journal.store_entry(tombstone)
    assert await stored(alias) == {"k": tombstone}


async def test_write_with_failed_flush_gets_no_result_until_retry_succeeds(
    alias, file, monkeypatch
):
    monkeypatch.setattr(module, "FIRST_RETRY_DELAY", 0.01)
    async with running(alias) as (journal, answers):
        repair = fail_commits(monkeypatch, "SQLITE_IOERR_FSYNC")
        journal.commit(RequestId(1), ENTRY)
        await until(lambda: journal.error)
        journal.commit(RequestId(2), Entry("queued", 1, b"1"))
        await until(lambda: 2 in answers.failed)
        assert len(answers) == 1
        repair()
        await answers.wait(2)
        assert answers.committed == [1]
        # The pages of the failed flush may never reach the disk, so the log must start again.
        assert file.with_name(f"{file.name}-wal").stat().st_size == 0
        # The doubt has ended, so a definite failure is reported again.
        fail_commits(monkeypatch, "SQLITE_BUSY")
        journal.commit(RequestId(3), ENTRY)
        await until(lambda: 3 in answers.failed)
    assert await stored(alias) == {"k": ENTRY}


async def test_write_with_failed_flush_gets_no_result_after_takeover(alias, file, monkeypatch):
    monkeypatch.setattr(module, "FIRST_RETRY_DELAY", 3_600)
    async with running(alias) as (journal, answers):
        fail_commits(monkeypatch, "SQLITE_IOERR_FSYNC")
        journal.commit(RequestId(1), ENTRY)
        await until(lambda: journal.error)
        with locked(file) as other:
            other.execute("UPDATE gossip_node SET epoch = epoch + 1")
            other.commit()
    with pytest.raises(EpochOver):
        await journal.wait_ended()
    assert len(answers) == 0


async def test_full_disk_is_reported_until_space_is_free_although_writes_succeed(
    alias, monkeypatch
):
    def no_space(_descriptor):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(module, "MAX_RETRY_DELAY", 0.01)
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    async with running(alias) as (journal, answers):
        monkeypatch.setattr(os, "fsync", no_space)
        repair = fail_commits(monkeypatch, "SQLITE_FULL")
        journal.commit(RequestId(1), ENTRY)
        await answers.wait(1)
        repair()
        journal.commit(RequestId(2), ENTRY)
        await answers.wait(2)
        assert answers.committed == [2]
        assert "The disk is full" in journal.error
        monkeypatch.setattr(os, "fsync", lambda _: None)
        await until(lambda: journal.error is None)
