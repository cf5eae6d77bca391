"""The simulated disk behaves as the journal's contract tests require of the real stores."""

import random

import pytest

from gossip.core.machine.effects import Commit, StoreSyncStatus
from gossip.core.machine.events import CommitFailed, Committed, RequestId, SyncStatusStored
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.sim.conditions import Conditions
from gossip.sim.disk import Disk, SimJournal
from gossip.sim.scheduler import Scheduler


class Bench:
    """A simulated journal and disk that record which commits succeeded and which failed."""

    def __init__(self) -> None:
        self.scheduler = Scheduler()
        self.disk = Disk()
        self.done: list[tuple[int, ...]] = []
        self.failed: list[tuple[int, ...]] = []
        self.statuses: list[tuple[SyncStatus, list[str]]] = []
        """Each sync status that was reported as stored, with the keys on disk at that time."""
        self.journal = SimJournal(
            self.disk,
            self.scheduler,
            Conditions(fsync=0.001, write_behind=0.25),
            self._record,
        )

    def _record(self, event) -> None:
        match event:
            case Committed(requests):
                self.done.append(requests)
            case CommitFailed(requests):
                self.failed.append(requests)
            case SyncStatusStored(sync_status):
                self.statuses.append((sync_status, list(self.disk.entries)))

    def commit(self, request: int, version: int = 1) -> None:
        entry = Entry(f"key {request}", version, b"1")
        self.journal.commit(Commit(RequestId(request), (entry,)))

    def run(self, seconds: float) -> None:
        self.scheduler.run_until(self.scheduler.now + seconds)


def test_a_commit_is_durable_after_one_fsync() -> None:
    bench = Bench()
    bench.commit(1, version=7)
    bench.run(0.0009)
    assert bench.done == []
    bench.run(0.0002)
    assert bench.done == [(1,)]
    assert list(bench.disk.entries) == ["key 1"]


def test_waiting_commits_share_the_next_fsync() -> None:
    bench = Bench()
    for request in (1, 2, 3):
        bench.commit(request)
    bench.run(0.01)
    assert bench.done == [(1,), (2, 3)]


def test_failing_disk_rejects_commits_and_retries_buffered_entries() -> None:
    bench = Bench()
    bench.disk.failing = True
    bench.commit(1)
    bench.journal.store_entry(Entry("learned", 1, b"1"))
    bench.run(1)
    assert (bench.failed, bench.disk.entries) == ([(1,)], {})
    bench.disk.failing = False
    bench.run(1)
    assert list(bench.disk.entries) == ["learned"]


def test_crash_loses_buffered_entries_and_leaves_commits_unanswered() -> None:
    bench = Bench()
    bench.journal.store_entry(Entry("learned", 1, b"1"))
    bench.commit(1)
    bench.commit(2)
    bench.journal.crash(random.Random(1))
    bench.run(1)
    assert bench.done == []
    assert bench.disk.entries.keys() <= {"key 1"}


def test_a_commit_interrupted_by_a_crash_may_or_may_not_be_stored() -> None:
    survived = []
    for seed in range(10):
        bench = Bench()
        bench.commit(1)
        bench.journal.crash(random.Random(seed))
        survived.append("key 1" in bench.disk.entries)
    assert set(survived) == {True, False}


def test_close_flushes_pending_entries_and_members() -> None:
    bench = Bench()
    bench.commit(1)
    bench.journal.store_entry(Entry("learned", 1, b"1"))
    bench.journal.store_peer("n1", PeerRecord(node_id="n1"))
    bench.journal.close()
    assert bench.disk.entries.keys() == {"key 1", "learned"}
    assert list(bench.disk.peers) == ["n1"]


def test_a_forgotten_member_is_removed_from_the_disk() -> None:
    bench = Bench()
    bench.journal.store_peer("n1", PeerRecord(node_id="n1"))
    bench.run(1)
    bench.journal.store_peer("n1", None)
    bench.run(1)
    assert bench.disk.peers == {}


def test_the_disk_keeps_the_entry_with_the_later_version() -> None:
    disk = Disk()
    disk.upsert(Entry("key", 2, b"2"))
    disk.upsert(Entry("key", 1, b"1"))
    assert disk.entries["key"].version == 2
    assert disk.holds(Entry("key", 1, b"1"))
    assert disk.holds(Entry("key", 2, b"2"))
    assert not disk.holds(Entry("key", 3, b"3"))


def test_sync_status_is_reported_after_earlier_entries_are_stored() -> None:
    bench, sync_status = Bench(), SyncStatus(floor=7)
    bench.journal.store_entry(Entry("learned", 1, b"1"))
    bench.journal.store_sync_status(StoreSyncStatus(sync_status))
    assert bench.disk.sync_status == NEW
    bench.run(1)
    assert bench.statuses == [(sync_status, ["learned"])]
    assert bench.disk.sync_status == sync_status


def test_only_latest_sync_status_is_stored_after_disk_recovers() -> None:
    bench = Bench()
    bench.disk.failing = True
    for floor in (1, 2):
        bench.journal.store_sync_status(StoreSyncStatus(SyncStatus(floor=floor)))
        bench.run(1)
    assert bench.statuses == []
    bench.disk.failing = False
    bench.run(1)
    assert bench.statuses == [(SyncStatus(floor=2), [])]
    assert bench.disk.sync_status == SyncStatus(floor=2)


def test_commit_with_failed_fsync_is_retried_and_later_commits_fail() -> None:
    bench = Bench()
    bench.disk.unsynced = True
    bench.commit(1)
    bench.run(1)
    bench.disk.unsynced, bench.disk.failing = False, True
    bench.commit(2)
    bench.run(1)
    assert (bench.done, bench.failed) == ([], [(2,)])
    bench.disk.failing = False
    bench.run(1)
    assert (bench.done, list(bench.disk.entries)) == ([(1,)], ["key 1"])


@pytest.mark.parametrize("value", [b"1234", b'"text"', None])
@pytest.mark.parametrize("seed", range(4))
def test_corrupt_key_is_listed_as_damaged_until_rewritten(value: bytes | None, seed: int) -> None:
    disk, sound, entry = Disk(), Entry("sound", 1, b"1"), Entry("key", 5, value)
    disk.upsert(sound)
    disk.upsert(entry)
    disk.damage("key", random.Random(seed))
    for _ in range(2):
        assert (disk.load().entries, disk.damaged) == ((sound,), {"key"})
    disk.upsert(entry)
    assert (disk.load().entries, disk.damaged) == ((sound, entry), set())


def test_backup_is_unaffected_by_later_writes() -> None:
    disk = Disk(sync_status=SyncStatus(floor=1))
    backup = disk.copy()
    disk.upsert(Entry("key", 1, b"1"))
    assert backup == Disk(sync_status=SyncStatus(floor=1))
