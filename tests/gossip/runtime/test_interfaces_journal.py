"""Contract tests for `gossip.runtime.interfaces.Journal`.

To test another implementation, add it to the `store` fixture.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from shutil import copytree
from typing import Protocol

import pytest
from pytest_django import DjangoDbBlocker

from gossip.core.errors import ConfigurationError
from gossip.core.machine.events import RequestId
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.runtime.history import MAX_RECORDS, Record
from gossip.runtime.interfaces import EpochOver, Journal, OnCommit, OnFailure
from gossip.stores.backlog import MAX_QUEUED_RECORDS
from gossip.stores.journal import DatabaseJournal
from gossip.stores.loading import Epoch, begin_epoch, load_entries, load_history, load_peers
from gossip.stores.migrating import prepare_database
from tests.gossip.stores.databases import database_at, emptied, locked, locked_on, node_row
from tests.support.core.frames import entry
from tests.support.waiting import until


class Store(Protocol):
    """The database behind a journal, with methods that let a test inspect it or make it fail."""

    def open(self, committed: OnCommit, failed: OnFailure, bound: int) -> Journal:
        """Open a journal on this store, in the running event loop."""

    def failing(self) -> AbstractContextManager[object]:
        """Make the store fail until the context ends."""

    async def take_over(self) -> None:
        """Simulate a takeover by another process, after which only newly opened journals work."""

    async def entries(self) -> dict[str, Entry]:
        """Return the stored entries by key, as another process would find them now."""

    async def peers(self) -> list[PeerRecord]:
        """Return the stored members, ordered by node id."""

    async def history(self) -> list[Record]:
        """Return the stored history, the oldest record first."""

    async def incarnation(self) -> int:
        """Return the stored incarnation."""

    async def sync_status(self) -> SyncStatus:
        """Return the sync status that the next startup would load. This ends all open journals."""


class DatabaseStore:
    def __init__(self, alias: str, failing: Callable[[], AbstractContextManager[object]]) -> None:
        self._alias = alias
        self.failing = failing
        self._epoch = begin_epoch("me", 1, alias=alias).epoch

    def open(self, committed: OnCommit, failed: OnFailure, bound: int) -> Journal:
        return DatabaseJournal(committed, failed, epoch=self._epoch, alias=self._alias, bound=bound)

    async def take_over(self) -> None:
        self._epoch = (await self._begin_epoch()).epoch

    async def _begin_epoch(self) -> Epoch:
        """Begin a new epoch, retrying while a journal holds the database lock.

        The test connections have a very short lock timeout.
        """
        async with asyncio.timeout(30):
            while True:
                try:
                    return await asyncio.to_thread(begin_epoch, "me", 1, alias=self._alias)
                except ConfigurationError as error:
                    if "lock" not in str(error):
                        raise

    async def entries(self) -> dict[str, Entry]:
        batches = await asyncio.to_thread(lambda: list(load_entries(alias=self._alias)))
        return {entry.key: entry for batch in batches for entry in batch}

    async def peers(self) -> list[PeerRecord]:
        return list(await asyncio.to_thread(load_peers, alias=self._alias))

    async def history(self) -> list[Record]:
        return list(await asyncio.to_thread(load_history, alias=self._alias))

    async def incarnation(self) -> int:
        return (await asyncio.to_thread(node_row, self._alias)).incarnation

    async def sync_status(self) -> SyncStatus:
        return (await self._begin_epoch()).sync_status


class Writers:
    """Opens a journal, and records the result that it reports for each commit."""

    def __init__(self, store: Store, bound: int = 1_000) -> None:
        self.answers: list[tuple[int, str | None]] = []
        """Requests in the order of their answers, each with its error, or None if it succeeded."""
        self.journal = store.open(self.committed, self.failed, bound)

    def committed(self, requests: tuple[RequestId, ...]) -> None:
        asyncio.get_running_loop()
        self.answers += [(request, None) for request in requests]

    def failed(self, requests: tuple[RequestId, ...], detail: str) -> None:
        asyncio.get_running_loop()
        self.answers += [(request, detail) for request in requests]

    def commit(self, request: int, *entries: Entry) -> None:
        self.journal.commit(RequestId(request), *entries)

    async def answered(self, count: int) -> None:
        await until(lambda: len(self.answers) >= count)


FILE = "gossip.sqlite3"


@pytest.fixture(scope="module")
def migrated(tmp_path_factory: pytest.TempPathFactory, django_db_blocker: DjangoDbBlocker) -> Path:
    """A directory with a migrated SQLite database. Copying it is faster than migrating again."""
    directory = tmp_path_factory.mktemp("migrated")
    with django_db_blocker.unblock(), database_at(directory / FILE) as alias:
        prepare_database(alias=alias)
    return directory


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.full)])
def store(
    request: pytest.FixtureRequest,
    django_db_blocker: DjangoDbBlocker,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Store]:
    # Raise the close timeout. No database hangs in these tests, but on a busy machine `close` could
    # give up on a slow one.
    monkeypatch.setattr("gossip.stores.journal.JOIN_TIMEOUT", 30.0)
    with django_db_blocker.unblock(), ExitStack() as opened:
        if request.param == "sqlite":
            directory: Path = request.getfixturevalue("tmp_path")
            copytree(request.getfixturevalue("migrated"), directory, dirs_exist_ok=True)
            file = directory / FILE
            alias = opened.enter_context(database_at(file))
            yield DatabaseStore(alias, partial(locked, file))
        else:
            url: str = request.getfixturevalue("postgres_url")
            alias = opened.enter_context(emptied(url))
            yield DatabaseStore(alias, partial(locked_on, url))


async def test_each_commit_is_acknowledged_once_in_order(store: Store) -> None:
    writers = Writers(store)
    for request in range(2_000):
        writers.commit(request, entry(f"key-{request % 700}", 1 + request))
    await writers.answered(2_000)
    await writers.journal.close()
    assert writers.answers == [(request, None) for request in range(2_000)]
    stored = await store.entries()
    assert {stored[key].version for key in stored} == set(range(1_301, 2_001))


async def test_commit_of_several_entries_is_atomic(store: Store) -> None:
    writers = Writers(store)
    many = {f"key-{number}": entry(f"key-{number}") for number in range(1_000)}
    writers.commit(1, *many.values())
    await writers.answered(1)
    assert await store.entries() == many
    # The second entry's version overflows the integer column, so the transaction fails after its
    # first row.
    writers.commit(2, entry("first"), entry("last", 2**63))
    await writers.answered(2)
    await writers.journal.close()
    assert [(request, error is None) for request, error in writers.answers] == [
        (1, True),
        (2, False),
    ]
    assert await store.entries() == many


async def test_delete_is_stored_as_tombstone(store: Store) -> None:
    writers = Writers(store)
    writers.commit(1, entry("k", 1))
    writers.commit(2, entry("k", 2, None))
    await writers.answered(2)
    assert (await store.entries())["k"].deleted
    await writers.journal.close()


async def test_commit_does_not_overwrite_newer_version(store: Store) -> None:
    writers = Writers(store)
    writers.journal.store_entry(entry("k", 9))
    writers.commit(1, entry("k", 5))
    await writers.journal.close()
    assert writers.answers == [(1, None)]
    assert await store.entries() == {"k": entry("k", 9)}


async def test_queued_entries_and_members_are_stored_in_background(store: Store) -> None:
    writers = Writers(store)
    for version in (1, 2, 3):
        writers.journal.store_entry(entry("k", version))
    writers.journal.store_peer(PeerRecord(node_id="a", last_seen=1))
    writers.journal.store_peer(PeerRecord(node_id="b", last_seen=1))
    writers.journal.store_peer(PeerRecord(node_id="a", last_seen=2))
    writers.journal.forget_peer("b")
    await until(lambda: writers.journal.backlog == 0)
    assert await store.entries() == {"k": entry("k", 3)}
    assert await store.peers() == [PeerRecord(node_id="a", last_seen=2)]
    await writers.journal.close()


async def test_sync_status_callback_runs_after_earlier_entries_are_stored(
    store: Store,
) -> None:
    writers, sync_status = (
        Writers(store),
        SyncStatus(floor=7, contact=9),
    )
    reported: list[tuple[SyncStatus, int]] = []
    for number in range(2_500):
        writers.journal.store_entry(entry(f"key-{number}"))
    writers.journal.store_sync_status(
        sync_status, lambda stored: reported.append((stored, writers.journal.backlog))
    )
    await until(lambda: bool(reported))
    await writers.journal.close()
    assert reported == [(sync_status, 0)]
    assert await store.sync_status() == sync_status


async def test_latest_sync_status_is_stored_after_database_recovers(store: Store) -> None:
    writers = Writers(store)
    reported: list[SyncStatus] = []
    with store.failing():
        for request in (1, 2):
            writers.journal.store_sync_status(SyncStatus(floor=request), reported.append)
            writers.commit(request, entry("mine"))
            await writers.answered(request)
        assert reported == []
    await writers.journal.close()
    assert reported[-1] == await store.sync_status() == SyncStatus(floor=2)


async def test_forget_peer_deletes_stored_member(store: Store) -> None:
    writers = Writers(store)
    writers.journal.store_peer(PeerRecord(node_id="a"))
    await until(lambda: writers.journal.backlog == 0)
    writers.journal.forget_peer("a")
    await writers.journal.close()
    assert await store.peers() == []


async def test_history_records_beyond_max_records_are_deleted(store: Store) -> None:
    writers = Writers(store)
    old, last = Record(1, 5, "started"), 1 + MAX_RECORDS
    records = [Record(last - 1, 6, "trouble", "clock", "", "2 s"), Record(last, 7, "stopped")]
    for record in (old, *records):
        writers.journal.store_record(record)
    await writers.journal.close()
    assert await store.history() == records


@pytest.mark.slow
async def test_newest_history_records_are_kept_during_database_failure(store: Store) -> None:
    writers = Writers(store)
    with store.failing():
        for number in range(1, MAX_QUEUED_RECORDS + 3):
            writers.journal.store_record(Record(number, 5, "trouble"))
        writers.commit(1, entry("mine"))
        await writers.answered(1)
    await until(lambda: writers.journal.backlog == 0)
    await writers.journal.close()
    kept = [record.number for record in await store.history()]
    # Check only the newest records. The oldest may already have been in a transaction, and so have
    # escaped being dropped.
    assert kept[-MAX_QUEUED_RECORDS:] == [*range(3, MAX_QUEUED_RECORDS + 3)]


async def test_backlog_counts_each_key_and_member_once(store: Store) -> None:
    writers = Writers(store)
    with store.failing():
        for _ in range(2):
            writers.journal.store_entry(entry("k"))
            writers.journal.store_peer(PeerRecord(node_id="a"))
            writers.journal.forget_peer("b")
        # Items in a running transaction are counted separately, so wait until it has failed.
        await until(lambda: writers.journal.backlog == 3)
    await writers.journal.close()
    assert writers.journal.backlog == 0


async def test_commit_during_database_failure_fails_and_is_not_retried(store: Store) -> None:
    writers = Writers(store)
    with store.failing():
        writers.commit(1, entry("mine"))
        writers.commit(2, entry("mine", 2))
        await writers.answered(2)
    assert [request for request, detail in writers.answers if detail] == [1, 2]
    writers.commit(3, entry("later"))
    await writers.answered(3)
    await writers.journal.close()
    assert writers.answers[2:] == [(3, None)]
    assert await store.entries() == {"later": entry("later")}


@pytest.mark.slow
async def test_entries_queued_during_database_failure_are_stored_after_recovery(
    store: Store,
) -> None:
    writers = Writers(store)
    with store.failing():
        writers.journal.store_entry(entry("learned"))
        writers.journal.store_peer(PeerRecord(node_id="a"))
        writers.commit(1, entry("mine"))
        await writers.answered(1)
        assert writers.journal.backlog == 2
        writers.journal.store_entry(entry("learned", 2))
    await until(lambda: writers.journal.backlog == 0)
    assert await store.entries() == {"learned": entry("learned", 2)}
    assert await store.peers() == [PeerRecord(node_id="a")]
    await writers.journal.close()


async def test_forget_entry_deletes_tombstone_unless_newer_entry_replaced_it(
    store: Store,
) -> None:
    writers = Writers(store)
    old, overwritten = Entry("old", 5, None), Entry("overwritten", 5, None)
    for tombstone in (old, overwritten):
        writers.journal.store_entry(tombstone)
        writers.journal.forget_entry(tombstone)
    writers.journal.store_entry(Entry("overwritten", 9, None))
    await until(lambda: writers.journal.backlog == 0)
    assert await store.entries() == {"overwritten": Entry("overwritten", 9, None)}
    await writers.journal.close()


@pytest.mark.slow
async def test_forget_entry_is_retried_after_database_recovers(
    store: Store,
) -> None:
    writers = Writers(store)
    old = Entry("old", 5, None)
    writers.journal.store_entry(old)
    await until(lambda: writers.journal.backlog == 0)
    with store.failing():
        writers.journal.forget_entry(old)
        writers.commit(1, entry("mine"))
        await writers.answered(1)
        assert writers.journal.backlog == 1
    await until(lambda: writers.journal.backlog == 0)
    assert await store.entries() == {}
    await writers.journal.close()


@pytest.mark.slow
async def test_journal_error_clears_after_recovery_without_new_writes(store: Store) -> None:
    writers = Writers(store)
    with store.failing():
        writers.commit(1, entry("mine"))
        await writers.answered(1)
        assert writers.journal.error is not None
    await until(lambda: writers.journal.error is None)
    await writers.journal.close()


async def test_wait_for_room_returns_while_backlog_is_below_limit(store: Store) -> None:
    writers = Writers(store, bound=10)
    with store.failing():
        for number in range(9):
            writers.journal.store_entry(entry(f"key-{number}"))
        await writers.journal.wait_for_room()
        assert writers.journal.backlog == 9
    await writers.journal.close()


@pytest.mark.slow
async def test_wait_for_room_blocks_on_full_backlog_until_database_recovers(store: Store) -> None:
    writers = Writers(store, bound=10)
    with store.failing():
        for number in range(10):
            writers.journal.store_entry(entry(f"key-{number}"))
        # Wait for a commit to fail, which shows that the journal has also tried to store the
        # backlog.
        writers.commit(1, entry("mine"))
        await writers.answered(1)
        waiting = asyncio.create_task(writers.journal.wait_for_room())
        await asyncio.sleep(0)
        assert not waiting.done()
    async with asyncio.timeout(20):
        await waiting
    assert writers.journal.backlog < 10
    await writers.journal.close()
    assert len(await store.entries()) == 10


@pytest.mark.slow
async def test_close_flushes_entire_backlog(store: Store) -> None:
    writers = Writers(store)
    for number in range(2_500):
        writers.journal.store_entry(entry(f"key-{number}"))
    writers.commit(1, entry("mine"))
    await writers.journal.close()
    assert writers.answers == [(1, None)]
    assert len(await store.entries()) == 2_501
    await asyncio.wait_for(writers.journal.wait_ended(), 20)


async def test_close_during_database_failure_fails_pending_commits_and_returns(
    store: Store,
) -> None:
    writers = Writers(store)
    with store.failing():
        writers.journal.store_entry(entry("learned"))
        writers.commit(1, entry("mine"))
        await writers.journal.close()
    assert [request for request, detail in writers.answers if detail] == [1]
    assert await store.entries() == {}


async def test_closed_journal_rejects_writes_and_close_is_idempotent(store: Store) -> None:
    writers = Writers(store)
    await writers.journal.close()
    writers.commit(1, entry("k"))
    writers.journal.store_entry(entry("learned"))
    await writers.answered(1)
    await writers.journal.close()
    assert [request for request, detail in writers.answers if detail] == [1]
    assert await store.entries() == {}


DEEDS: dict[str, Callable[[Writers], None]] = {
    "commit": lambda writers: writers.commit(1, entry("mine")),
    "store_entry": lambda writers: writers.journal.store_entry(entry("learned")),
    "overwrite": lambda writers: writers.journal.store_entry(entry("there", 9)),
    "forget_entry": lambda writers: writers.journal.forget_entry(entry("gone", 1, None)),
    "store_peer": lambda writers: writers.journal.store_peer(PeerRecord(node_id="b")),
    "forget_peer": lambda writers: writers.journal.forget_peer("a"),
    "store_record": lambda writers: writers.journal.store_record(Record(9, 9, "stopped")),
}
"""All calls that make a journal change its store."""


async def with_a_past(store: Store) -> Writers:
    """Open a journal on a store that has an entry, a tombstone and a member."""
    writers = Writers(store)
    writers.journal.store_entry(entry("there"))
    writers.journal.store_entry(entry("gone", 1, None))
    writers.journal.store_peer(PeerRecord(node_id="a"))
    await until(lambda: writers.journal.backlog == 0)
    return writers


async def held(store: Store) -> object:
    """Return the entire contents of the database, for comparison."""
    incarnation = await store.incarnation()
    return await store.entries(), await store.peers(), await store.history(), incarnation


async def ended(journal: Journal) -> EpochOver:
    """Wait until the journal ends because its epoch is over; return the error."""
    with pytest.raises(EpochOver) as over:
        await asyncio.wait_for(journal.wait_ended(), 20)
    return over.value


@pytest.mark.slow
async def test_old_journal_cannot_modify_database_after_another_process_takes_over(
    store: Store,
) -> None:
    await (await with_a_past(store)).journal.close()
    old = {deed: Writers(store) for deed in DEEDS}
    await store.take_over()
    before = await held(store)
    for deed, writers in old.items():
        DEEDS[deed](writers)
        over = await ended(writers.journal)
        assert str(over) == "another process has taken over this node: the epoch is 2, ours was 1"
        assert writers.journal.error == str(over)
        assert writers.answers == ([(1, str(over))] if deed == "commit" else []), deed
        for again in DEEDS.values():
            again(writers)
        await writers.journal.close()
        assert await held(store) == before, deed


async def test_only_new_journal_stores_entries_after_takeover(store: Store) -> None:
    old = await with_a_past(store)
    await store.take_over()
    new = Writers(store)
    new.commit(1, entry("mine"))
    # Let the new journal finish before the old one writes, because the lock timeout is very short
    # in these tests.
    await new.answered(1)
    old.commit(1, entry("lost"))
    await ended(old.journal)
    new.journal.store_entry(entry("learned"))
    await new.journal.close()
    assert new.answers == [(1, None)]
    assert (await store.entries()).keys() == {"there", "gone", "mine", "learned"}


@pytest.mark.slow
async def test_old_journal_does_not_flush_backlog_after_takeover(store: Store) -> None:
    writers = await with_a_past(store)
    with store.failing():
        for deed in DEEDS.values():
            deed(writers)
        await writers.answered(1)
    # The backlog may reach the store before the takeover, so look at the store only afterwards.
    await store.take_over()
    before = await held(store)
    writers.commit(2, entry("mine"))
    await ended(writers.journal)
    await writers.journal.close()
    await writers.answered(2)
    assert writers.answers[1:] == [(2, writers.journal.error)]
    assert await held(store) == before


async def test_close_and_wait_for_room_do_not_hang_after_takeover(store: Store) -> None:
    writers = Writers(store, bound=2)
    await store.take_over()
    for number in range(3):
        writers.journal.store_entry(entry(f"key-{number}"))
    await writers.journal.close()
    await ended(writers.journal)
    await asyncio.wait_for(writers.journal.wait_for_room(), 20)
    assert await store.entries() == {}
