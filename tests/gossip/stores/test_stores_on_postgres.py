"""Behavior specific to PostgreSQL, such as server restarts, lost connections and other clients."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from itertools import count
from typing import Any

import psycopg
import pytest
from django.core.management import call_command
from django.db import connections
from pytest_django import DjangoDbBlocker
from structlog.testing import capture_logs

from gossip.core.errors import ConfigurationError
from gossip.core.machine.events import RequestId
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import EpochOver
from gossip.stores.journal import DatabaseJournal
from gossip.stores.loading import begin_epoch, load_entries, load_peers
from gossip.stores.migrating import prepare_database
from gossip.stores.rows import upsert_entries, upsert_peers
from gossip.stores.transactions import Transactions
from tests.gossip.stores.databases import database_on, emptied, paused_transactions
from tests.gossip.stores.journals import Answers, stored
from tests.support.servers.postgres import Postgres
from tests.support.waiting import eventually, until

pytestmark = pytest.mark.full


@pytest.fixture
def alias(postgres_url: str, django_db_blocker: DjangoDbBlocker) -> Iterator[str]:
    """An empty database whose connections wait up to 30 seconds for a lock."""
    with django_db_blocker.unblock(), emptied(postgres_url, timeout="30s") as alias:
        yield alias


@pytest.fixture
def server(postgres_server: Postgres) -> Iterator[Postgres]:
    """The PostgreSQL server. It is restarted afterwards if the test leaves it stopped."""
    yield postgres_server
    if not postgres_server.is_running:
        postgres_server.start()


@asynccontextmanager
async def running(alias: str) -> AsyncIterator[tuple[DatabaseJournal, Answers]]:
    answers = Answers()
    life = await asyncio.to_thread(begin_epoch, "me", 1, alias=alias)
    journal = DatabaseJournal(answers.took, answers.refused, epoch=life.epoch, alias=alias)
    try:
        yield journal, answers
    finally:
        await journal.close()


def write(journal: DatabaseJournal, request: int) -> None:
    journal.commit(RequestId(request), Entry(f"key-{request}", 1, b"1"))


@contextmanager
def breaking(monkeypatch: pytest.MonkeyPatch, *, before: bool) -> Iterator[threading.Event]:
    """Break the connection before or after the next commit, and set the yielded event then."""
    commit, broken = psycopg.Connection.commit, threading.Event()

    def break_off(self: psycopg.Connection) -> None:
        if broken.is_set():
            commit(self)
            return
        if not before:
            commit(self)
        self.close()
        broken.set()
        raise psycopg.OperationalError("the connection is lost")

    with monkeypatch.context() as patched:
        patched.setattr(psycopg.Connection, "commit", break_off)
        yield broken


@contextmanager
def setting(server: Postgres, name: str, value: str) -> Iterator[None]:
    """Change a server setting for this block, and wait until the change has taken effect."""

    def change(sql: str) -> None:
        server.execute(f"ALTER SYSTEM {sql}")
        server.execute("SELECT pg_reload_conf()")

    before = server.execute(f"SHOW {name}")
    change(f"SET {name} = {value}")
    eventually(lambda: server.execute(f"SHOW {name}") == [(value,)])
    try:
        yield
    finally:
        change(f"RESET {name}")
        eventually(lambda: server.execute(f"SHOW {name}") == before)


async def test_the_journal_reconnects_to_a_restarted_server(alias: str, server: Postgres) -> None:
    async with running(alias) as (journal, answers):
        write(journal, 1)
        await answers.wait(1)
        server.stop()
        server.start()
        write(journal, 2)
        await answers.wait(2)
    assert (answers.committed, answers.failed) == ([1, 2], {})


async def test_a_crash_of_the_server_loses_no_acknowledged_write(
    alias: str, server: Postgres
) -> None:
    async with running(alias) as (journal, answers):
        requests = count(1)

        def writing(condition: Callable[[], object]) -> Callable[[], bool]:
            def write_one_more() -> bool:
                write(journal, next(requests))
                return bool(condition())

            return write_one_more

        await until(writing(lambda: answers.committed))
        crashing = asyncio.create_task(asyncio.to_thread(server.crash))
        await until(writing(lambda: answers.failed))
        await crashing
        await asyncio.to_thread(server.start)
        await until(lambda: journal.error is None)
        write(journal, last := next(requests))
        await answers.wait(last)
    assert answers.committed[-1] == last
    assert {f"key-{request}" for request in answers.committed} == set(await stored(alias))


@pytest.mark.parametrize("before", [True, False])
async def test_commit_interrupted_by_connection_loss_is_retried_and_succeeds(
    alias: str, before: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(alias) as (journal, answers):
        journal.store_entry(Entry("learned", 1, b"1"))
        journal.store_peer(PeerRecord(node_id="a"))
        with breaking(monkeypatch, before=before) as broken:
            write(journal, 1)
            await answers.wait(1)
        assert broken.is_set()
        assert (answers.committed, answers.failed, journal.error) == ([1], {}, None)
        assert set(await stored(alias)) == {"learned", "key-1"}


async def test_writes_queued_behind_commit_with_unknown_outcome_fail(
    alias: str, server: Postgres, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(alias) as (journal, answers):
        with breaking(monkeypatch, before=False) as broken:

            def stop() -> None:
                broken.wait(10)
                server.stop()

            stopping = threading.Thread(target=stop)
            _second_attempt_waits(monkeypatch, stopping)
            stopping.start()
            write(journal, 1)
            await until(lambda: journal.error is not None)
            write(journal, 2)
            await answers.wait(1)
            assert list(answers.failed) == [2]
            await asyncio.to_thread(server.start)
            await answers.wait(2)
        assert answers.committed == [1]
        assert set(await stored(alias)) == {"key-1"}


def _second_attempt_waits(monkeypatch: pytest.MonkeyPatch, thread: threading.Thread) -> None:
    attempts, attempt = 0, Transactions.commit

    def waiting(*arguments: Any) -> None:
        nonlocal attempts
        attempts += 1
        if attempts == 2:
            thread.join(30)
        attempt(*arguments)

    monkeypatch.setattr(Transactions, "commit", waiting)


async def test_write_with_unknown_outcome_is_neither_confirmed_nor_failed_after_takeover(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(alias) as (journal, answers):
        with breaking(monkeypatch, before=False) as broken:

            def take_over() -> None:
                broken.wait(10)
                begin_epoch("me", 1, alias=alias)

            taking = threading.Thread(target=take_over)
            _second_attempt_waits(monkeypatch, taking)
            taking.start()
            write(journal, 1)
            with pytest.raises(EpochOver):
                await asyncio.wait_for(journal.wait_ended(), 30)
        write(journal, 2)
        await answers.wait(1)
    assert (answers.committed, list(answers.failed)) == ([], [2])
    assert set(await stored(alias)) == {"key-1"}


async def test_a_process_stopped_in_a_transaction_does_not_block_a_takeover(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    within, go_on = paused_transactions(monkeypatch)
    async with running(alias) as (journal, answers):
        write(journal, 1)
        await asyncio.to_thread(within.wait, 10)
        await asyncio.to_thread(begin_epoch, "me", 1, alias=alias)
        go_on.set()
        with pytest.raises(EpochOver):
            await journal.wait_ended()
        await answers.wait(1)
    assert list(answers.failed) == [1]
    assert await stored(alias) == {}


async def test_transaction_stores_nothing_if_another_process_takes_over_while_it_waits(
    alias: str, postgres_url: str
) -> None:
    async with running(alias) as (journal, answers):
        with psycopg.connect(postgres_url) as other:
            other.execute("UPDATE gossip_node SET epoch = epoch + 1")
            write(journal, 1)
            await until(lambda: _waits_for_a_lock(postgres_url))
            other.commit()
        with pytest.raises(EpochOver, match="the epoch is 2, ours was 1"):
            await journal.wait_ended()
        await answers.wait(1)
    assert await stored(alias) == {}


def _waits_for_a_lock(url: str) -> bool:
    with psycopg.connect(url) as observer:
        waiting = observer.execute("SELECT count(*) FROM pg_locks WHERE NOT granted").fetchone()
    return waiting != (0,)


def test_the_second_of_two_concurrent_first_starts_waits_for_the_first(
    alias: str, postgres_url: str
) -> None:
    with psycopg.connect(postgres_url) as other:
        other.execute("INSERT INTO gossip_node VALUES (1, 'other', 7, 0, 1)")
        lives = []
        second = threading.Thread(target=lambda: lives.append(begin_epoch("me", 1, alias=alias)))
        second.start()
        while not _waits_for_a_lock(postgres_url):
            assert second.is_alive()
        other.commit()
        second.join(10)
    assert [(life.epoch, life.incarnation) for life in lives] == [(2, 8)]


def test_commits_are_flushed_to_disk_whatever_the_servers_default(
    alias: str, postgres_server: Postgres
) -> None:
    with (
        setting(postgres_server, "synchronous_commit", "off"),
        connections[alias].cursor() as cursor,
    ):
        cursor.execute("SHOW synchronous_commit")
        assert cursor.fetchone() == ("on",)


@pytest.fixture
def scandinavian(postgres_server: Postgres, django_db_blocker: DjangoDbBlocker) -> Iterator[str]:
    """The alias of a database with a Swedish collation."""
    name = postgres_server.new_database(
        "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'sv' LOCALE 'C.UTF-8'"
    )
    with django_db_blocker.unblock(), database_on(postgres_server.url(name)) as alias:
        call_command("migrate", database=alias, verbosity=0)
        yield alias


def test_keys_are_sorted_by_code_point_using_index_despite_collation(
    scandinavian: str,
) -> None:
    keys = sorted(["b", "B", "a", "A", "ö", "z", "a b", "ab", "a-c", "😀", "\ufffd", "\x00"])
    upsert_entries(scandinavian, [Entry(key, 1, b"0") for key in reversed(keys)])
    upsert_peers(scandinavian, [PeerRecord(node_id=key) for key in reversed(keys)])
    batches = load_entries(batch=2, alias=scandinavian)
    assert [entry.key for batch in batches for entry in batch] == keys
    assert [peer.node_id for peer in load_peers(alias=scandinavian)] == keys
    with connections[scandinavian].cursor() as cursor:
        cursor.execute("SET enable_seqscan = off")
        cursor.execute("EXPLAIN SELECT key FROM gossip_entry WHERE key > 'a' ORDER BY key LIMIT 9")
        plan = "\n".join(line for (line,) in cursor.fetchall())
    assert "gossip_entry_pkey" in plan
    assert "Sort" not in plan


def test_a_server_database_without_tables_is_refused_until_it_is_migrated(
    postgres_server: Postgres, django_db_blocker: DjangoDbBlocker
) -> None:
    url = postgres_server.url("postgres")
    with django_db_blocker.unblock(), database_on(url) as alias:
        with pytest.raises(ConfigurationError) as refusal:
            prepare_database(alias=alias)
        assert str(refusal.value) == (
            f"the database postgres://127.0.0.1:{postgres_server.port}/postgres cannot be used:"
            " it has unapplied migrations. Run `python manage.py migrate --database node` first."
        )
        assert connections[alias].introspection.table_names() == []


def test_a_database_that_is_not_in_utf8_is_refused(
    postgres_server: Postgres, django_db_blocker: DjangoDbBlocker
) -> None:
    name = postgres_server.new_database("TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'")
    with (
        django_db_blocker.unblock(),
        database_on(postgres_server.url(name)) as alias,
        pytest.raises(ConfigurationError, match="its encoding is LATIN1 and must be UTF8"),
    ):
        prepare_database(alias=alias)


@pytest.mark.parametrize("query", ["", "?sslmode=verify-full"])
def test_an_unusable_server_is_reported_in_one_line_without_the_password(
    postgres_server: Postgres, django_db_blocker: DjangoDbBlocker, query: str
) -> None:
    url = postgres_server.url("nowhere", query)
    with (
        django_db_blocker.unblock(),
        database_on(url) as alias,
        pytest.raises(ConfigurationError) as refusal,
    ):
        prepare_database(alias=alias)
    line = str(refusal.value)
    server = f"postgres://127.0.0.1:{postgres_server.port}"
    assert line.startswith(f"the database {server}/nowhere cannot be used: ")
    assert "\n" not in line
    assert "p@ss" not in line
    assert line.count("127.0.0.1") == 1


def test_a_server_with_fsync_off_is_logged_as_not_durable(
    alias: str, postgres_server: Postgres
) -> None:
    with setting(postgres_server, "fsync", "off"), capture_logs() as logs:
        prepare_database(alias=alias)
    assert [(line["event"], line["fsync"]) for line in logs] == [("database_not_durable", "off")]
