"""`DatabaseJournal` with a real database: failures, takeovers and group commit."""

import asyncio
import signal
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from django.db import connections
from pytest_django import DjangoDbBlocker
from structlog.testing import capture_logs

from gossip.core.machine.events import RequestId
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.runtime.history import Record
from gossip.runtime.interfaces import EpochOver
from gossip.stores import journal as module
from gossip.stores import transactions
from gossip.stores.loading import begin_epoch, load_entries, load_peers
from gossip.stores.migrating import prepare_database
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.crashing import DIES_IN, STEPS
from tests.gossip.stores.databases import (
    database_at,
    every_connection,
    execute,
    locked,
    paused_transactions,
)
from tests.gossip.stores.journals import Answers, opened, running, stored
from tests.support.child_process import clean_environment, run_python
from tests.support.waiting import DEADLINE, until


def large(key: str, version: int = 1) -> Entry:
    """An entry too large for the pages that the database already has."""
    return Entry(key, version, b'"%b"' % (b"x" * 100_000))


@pytest.mark.parametrize(
    ("pragma", "complaint"), [("query_only = ON", "readonly"), ("max_page_count = 1", "full")]
)
async def test_writes_fail_on_read_only_or_full_database_and_then_recover(
    alias: str, pragma: str, complaint: str
) -> None:
    async with running(alias) as (journal, answers):
        with every_connection(f"PRAGMA {pragma}"):
            journal.store_entry(large("learned"))
            journal.store_peer(PeerRecord(node_id="a"))
            journal.commit(RequestId(1), large("mine"))
            await answers.wait(1)
            assert complaint in answers.failed[1]
            assert complaint in str(journal.error)
            assert await stored(alias) == {}
        await until(lambda: journal.backlog == 0)
        assert journal.error is None
        assert await stored(alias) == {"learned": large("learned")}
        journal.commit(RequestId(2), large("mine", 2))
        await answers.wait(2)
        assert answers.committed == [2]


async def test_a_full_disk_refuses_only_the_writes_that_no_longer_fit(alias: str) -> None:
    with every_connection("PRAGMA max_page_count = 70"):
        async with running(alias) as (journal, answers):
            for request in range(5):
                journal.commit(RequestId(request), large(f"key-{request}"))
                await answers.wait(request + 1)
    assert answers.committed
    assert answers.failed
    assert set(await stored(alias)) == {f"key-{request}" for request in answers.committed}


async def test_large_batch_creates_no_sqlite_temporary_files(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    open_files = set[str]()

    def observed(*arguments: Any) -> int:
        count = upsert_entries(*arguments)
        for descriptor in Path("/proc/self/fd").iterdir():
            with suppress(OSError):
                open_files.add(descriptor.readlink().name)
        return count

    monkeypatch.setattr(transactions, "upsert_entries", observed)
    async with running(alias) as (journal, answers):
        for version in 1, 2:
            batch = (Entry(f"{key}", version, b'"%b"' % (b"x" * 2_000)) for key in range(200))
            journal.commit(RequestId(version), *batch)
            await answers.wait(version)
    assert answers.committed == [1, 2]
    # SQLite's temporary files have names that start with `etilqs_`.
    assert not [name for name in open_files if name.startswith("etilqs_")]


@pytest.mark.slow
async def test_database_failure_and_recovery_are_each_logged_once(alias: str, file: Path) -> None:
    with capture_logs() as logs:
        async with running(alias) as (journal, answers):
            with locked(file):
                for request in range(3):
                    journal.commit(RequestId(request), Entry("k", 1 + request, b"1"))
                    await answers.wait(request + 1)
            journal.commit(RequestId(3), Entry("k", 4, b"1"))
            await answers.wait(4)
    assert [line["event"] for line in logs] == ["journal_failing", "journal_recovered"]


async def test_local_write_also_commits_queued_peer_entries(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "GATHER_DELAY", 3_600.0)
    async with running(alias) as (journal, answers):
        journal.store_entry(Entry("learned", 1, b"1"))
        journal.commit(RequestId(1), Entry("mine", 1, b"1"))
        await answers.wait(1)
        assert set(await stored(alias)) == {"learned", "mine"}


async def test_entries_from_peers_are_buffered_until_sync_status_is_saved_or_journal_closes(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "GATHER_DELAY", 0.0)
    monkeypatch.setattr(module, "GATHER_PER_ENTRY", 3_600.0)
    monkeypatch.setattr(module, "MAX_GATHER_DELAY", 3_600.0)
    async with running(alias) as (journal, _):
        journal.store_entry(Entry("first", 1, b"1"))
        await until(lambda: not journal.backlog)
        journal.store_entry(Entry("second", 1, b"1"))
        assert set(await stored(alias)) == {"first"}
        assert journal.backlog == 1
        durable: list[SyncStatus] = []
        journal.store_sync_status(SyncStatus(), durable.append)
        await until(lambda: bool(durable))
        assert set(await stored(alias)) == {"first", "second"}
        journal.store_entry(Entry("last", 1, b"1"))
    assert "last" in await stored(alias)


async def test_local_write_skips_retry_backoff(
    alias: str, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "MAX_RETRY_DELAY", 3_600.0)
    async with running(alias) as (journal, answers):
        journal._retry = 3_600.0
        with locked(file):
            journal.store_entry(Entry("learned", 1, b"1"))
            journal.commit(RequestId(1), Entry("mine", 1, b"1"))
            await answers.wait(1)
        journal.commit(RequestId(2), Entry("mine", 2, b"1"))
        await answers.wait(2)
        assert answers.committed == [2]
        assert set(await stored(alias)) == {"learned", "mine"}


@pytest.mark.slow
async def test_retries_back_off_to_five_seconds_and_reset_after_a_success(
    alias: str, file: Path
) -> None:
    async with running(alias) as (journal, answers):
        waits = []
        with locked(file):
            for request in range(8):
                journal.commit(RequestId(request), Entry("k", 1 + request, b"1"))
                await answers.wait(request + 1)
                waits.append(journal._retry)
        journal.commit(RequestId(8), Entry("k", 9, b"1"))
        await answers.wait(9)
        assert waits == [0.2, 0.4, 0.8, 1.6, 3.2, 5.0, 5.0, 5.0]
        assert journal._retry == module.FIRST_RETRY_DELAY


async def test_number_of_peer_entries_per_transaction_is_limited(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "GATHER_DELAY", 3_600.0)
    monkeypatch.setattr(module, "BATCH_SIZE", 10)
    async with running(alias) as (journal, answers):
        for number in range(11):
            journal.store_entry(Entry(f"key-{number}", 1, b"1"))
        journal.commit(RequestId(1), Entry("mine", 1, b"1"))
        await answers.wait(1)
        assert len(await stored(alias)) == 11
        assert journal.backlog == 1
    assert len(await stored(alias)) == 12


async def test_close_times_out_if_database_hangs(
    alias: str, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "JOIN_TIMEOUT", 0.05)
    monkeypatch.setitem(connections.databases[alias]["OPTIONS"], "timeout", 60)
    with capture_logs() as logs:
        async with running(alias) as (journal, _):
            with locked(file):
                journal.store_entry(Entry("learned", 1, b"1"))
                await journal.close()
                assert [(line["event"], line["learned_lost"]) for line in logs] == [
                    ("journal_stuck", 1)
                ]
            await asyncio.to_thread(journal._thread.join)


async def test_close_logs_number_of_unsaved_peer_entries(alias: str, file: Path) -> None:
    with capture_logs() as logs:
        async with running(alias) as (journal, _):
            with locked(file):
                for number in range(3):
                    journal.store_entry(Entry(f"key-{number}", 1, b"1"))
                await journal.close()
    lost = [line["count"] for line in logs if line["event"] == "journal_lost_learned"]
    assert lost == [3]


async def test_an_unexpected_error_fails_all_waiting_and_later_writes(alias: str) -> None:
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), Entry("no such version", 2**63, b"1"))
        await answers.wait(1)
        journal.commit(RequestId(2), Entry("k", 1, b"1"))
        await answers.wait(2)
        with pytest.raises(OverflowError):
            await journal.wait_ended()
    assert answers.failed == dict.fromkeys((1, 2), module.ENDED)
    assert await stored(alias) == {}


async def test_crashed_journal_discards_new_changes_and_applies_no_backpressure(
    alias: str,
) -> None:
    answers = Answers()
    journal = await opened(alias, answers, bound=2)
    journal.commit(RequestId(1), Entry("no such version", 2**63, b"1"))
    await answers.wait(1)
    for number in range(3):
        journal.store_entry(Entry(f"key-{number}", 1, b"1"))
        journal.store_peer(PeerRecord(node_id=f"peer-{number}"))
    assert journal.backlog == 0
    await asyncio.wait_for(journal.wait_for_room(), DEADLINE)
    await journal.close()


async def test_takeover_waits_for_running_transaction_and_sees_its_entries(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(connections.databases[alias]["OPTIONS"], "timeout", 60)
    within, go_on = paused_transactions(monkeypatch)
    async with running(alias) as (journal, answers):
        journal.commit(RequestId(1), Entry("k", 1, b"1"))
        await asyncio.to_thread(within.wait, 10)
        taking_over = asyncio.create_task(asyncio.to_thread(begin_epoch, "me", 1, alias=alias))
        journal.commit(RequestId(2), Entry("late", 1, b"1"))
        # The takeover must wait, because the paused transaction holds the database's write lock.
        done, _ = await asyncio.wait((taking_over,), timeout=0.1)
        assert not done
        go_on.set()
        await taking_over
        found = await stored(alias)
        assert "k" in found
        await answers.wait(2)
        # The second transaction ran before the takeover and was found, or after it and was refused.
        assert answers.committed == ([1, 2] if "late" in found else [1])
        assert await stored(alias) == found


async def test_a_transaction_that_begins_during_a_takeover_stores_nothing(
    alias: str, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(connections.databases[alias]["OPTIONS"], "timeout", 60)
    async with running(alias) as (journal, answers):
        with locked(file) as other:
            other.execute("UPDATE gossip_node SET epoch = epoch + 1")
            journal.commit(RequestId(1), Entry("k", 1, b"1"))
            await until(lambda: journal._in_flight is not None)
            other.commit()
        await answers.wait(1)
        with pytest.raises(EpochOver, match="the epoch is 2, ours was 1"):
            await journal.wait_ended()
    assert await stored(alias) == {}


async def test_journal_stops_if_the_nodes_own_database_row_is_deleted(alias: str) -> None:
    async with running(alias) as (journal, answers):
        await asyncio.to_thread(execute, alias, "DELETE FROM gossip_node")
        journal.commit(RequestId(1), Entry("k", 1, b"1"))
        with pytest.raises(EpochOver, match="the epoch is gone, ours was 1"):
            await journal.wait_ended()
    assert list(answers.failed) == [1]


async def test_entries_unsaved_after_takeover_are_not_logged_as_errors(alias: str) -> None:
    with capture_logs() as logs:
        async with running(alias) as (journal, _):
            await asyncio.to_thread(begin_epoch, "me", 1, alias=alias)
            journal.store_entry(Entry("k", 1, b"1"))
            with pytest.raises(EpochOver):
                await journal.wait_ended()
    assert logs == []


@pytest.mark.slow
async def test_idle_journal_detects_takeover_while_retrying_after_failure(
    alias: str, file: Path
) -> None:
    async with running(alias) as (journal, answers):
        with locked(file) as other:
            journal.commit(RequestId(1), Entry("k", 1, b"1"))
            await answers.wait(1)
            # Change the epoch while the database is still locked. If the journal recovered first,
            # it would become idle and stop checking the epoch.
            other.execute("UPDATE gossip_node SET epoch = epoch + 1")
            other.commit()
        with pytest.raises(EpochOver):
            await asyncio.wait_for(journal.wait_ended(), DEADLINE)


async def test_the_journal_measures_the_time_to_commit(alias: str) -> None:
    async with running(alias) as (journal, answers):
        assert journal.commit_seconds.read().counts[-1] == 0
        journal.commit(RequestId(1), Entry("k", 1, b"1"))
        await answers.wait(1)
        assert journal.commit_seconds.read().counts[-1] == 1
        assert journal.commit_seconds.read().sum > 0


@pytest.mark.parametrize("tombstone_waits", [False, True])
async def test_discarded_tombstone_does_not_block_import_of_entry_with_lower_version(
    alias: str, tombstone_waits: bool
) -> None:
    tombstone, imported = Entry("k", 9, None), Entry("k", 5, b"1")
    async with running(alias) as (journal, answers):
        journal.store_entry(tombstone)
        await until(lambda: tombstone_waits or journal.backlog == 0)
        journal.forget_entry(tombstone)
        journal.commit(RequestId(1), imported)
        await answers.wait(1)
    assert (answers.committed, await stored(alias)) == ([1], {"k": imported})


@pytest.mark.slow
async def test_minor_member_updates_and_history_are_buffered_until_another_change_is_saved(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "BOOKKEEPING_INTERVAL", 3_600)
    async with running(alias) as (journal, _):
        for at, urgent in enumerate(
            (
                lambda: journal.store_peer(PeerRecord(node_id="new")),
                lambda: journal.store_peer(PeerRecord(node_id="new", gossip_endpoint="ws://a/ws")),
                lambda: journal.forget_peer("new"),
                lambda: journal.store_entry(Entry("learned", 1, b"1")),
            )
        ):
            journal.store_peer(PeerRecord(node_id="known"))
            if not at:
                await until(lambda: journal.backlog == 0)
                journal.store_peer(PeerRecord(node_id="known", region="moved"))
            journal.store_record(Record(at + 1, 0, "peer_suspected"))
            await asyncio.sleep(4 * module.GATHER_DELAY)
            assert journal.backlog == 2
            urgent()
            await until(lambda: journal.backlog == 0)


async def test_forgotten_member_that_returns_is_saved_without_delay(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "BOOKKEEPING_INTERVAL", 3_600)
    member = PeerRecord(node_id="a", gossip_endpoint="ws://a/ws")
    async with running(alias) as (journal, _):
        journal.store_peer(member)
        journal.forget_peer("a")
        await until(lambda: journal.backlog == 0)
        journal.store_peer(member)
        await until(lambda: journal.backlog == 0)


@pytest.mark.slow
async def test_new_entry_from_peer_does_not_trigger_early_retry_after_database_failure(
    alias: str, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "FIRST_RETRY_DELAY", 3_600.0)
    async with running(alias) as (journal, _):
        with locked(file):
            journal.store_entry(Entry("first", 1, b"1"))
            await until(lambda: journal.error is not None)
        journal.store_entry(Entry("second", 1, b"1"))
        await asyncio.sleep(6 * module.GATHER_DELAY)
        assert await stored(alias) == {}
    assert set(await stored(alias)) == {"first", "second"}


def crash(step: str, data_dir: Path) -> list[str]:
    """Crash at this step; return the keys whose writes were acknowledged."""
    env = clean_environment(
        DJANGO_SETTINGS_MODULE="gossipnode.settings", GOSSIP_DATA_DIR=str(data_dir)
    )
    ended = run_python("-m", "tests.gossip.stores.crashing", step, env=env, status=-signal.SIGKILL)
    return ended.stdout.split()


@pytest.mark.slow
@pytest.mark.parametrize("step", STEPS)
def test_crash_before_or_after_commit_leaves_no_partial_transaction(
    step: str, tmp_path: Path, django_db_blocker: DjangoDbBlocker
) -> None:
    acknowledged = crash(step, tmp_path)
    with django_db_blocker.unblock(), database_at(tmp_path / "gossip.sqlite3") as alias:
        prepare_database(alias=alias)
        begin_epoch("me", 1, alias=alias)
        entries = {entry.key for batch in load_entries(alias=alias) for entry in batch}
        peers = {peer.node_id for peer in load_peers(alias=alias)}
    assert set(acknowledged) <= entries
    durable = DIES_IN - 1 if step == "before the commit" else DIES_IN
    numbers = range(1, durable + 1)
    assert entries == {
        *(f"mine-{number}" for number in numbers),
        *(f"learned-{number}" for number in numbers),
        f"gone-{durable}",
    }
    assert peers == {f"peer-{durable}"}
