from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.stores.backlog import Backlog, QueuedSyncStatus


def entry(key: str, version: int = 1) -> Entry:
    return Entry(key, version, b"0")


def test_last_queued_entry_for_key_wins_even_with_lower_version() -> None:
    backlog = Backlog()
    for version in (2, 3, 1):
        backlog.add_entry(entry("k", version))
    assert len(backlog) == 1
    assert backlog.take(10).entries == {"k": entry("k", 1)}


def test_the_last_change_queued_for_a_member_replaces_earlier_ones() -> None:
    backlog = Backlog()
    backlog.add_peer("a", PeerRecord(node_id="a"))
    backlog.add_peer("a", None)
    assert backlog.take(10).peers == {"a": None}


def test_batch_contains_members_first_and_then_oldest_entries() -> None:
    backlog = Backlog()
    for key in ("x", "y", "z"):
        backlog.add_entry(entry(key))
    backlog.add_peer("a", None)
    taken = backlog.take(3)
    assert (list(taken.peers), list(taken.entries)) == (["a"], ["x", "y"])
    assert len(backlog) == 1


def test_requeued_batch_does_not_overwrite_later_changes() -> None:
    backlog = Backlog()
    backlog.add_entry(entry("newer", 1))
    backlog.add_entry(entry("other", 5))
    backlog.add_peer("gone", PeerRecord(node_id="gone"))
    taken = backlog.take(10)
    backlog.add_entry(entry("newer", 2))
    backlog.add_peer("gone", None)
    backlog.put_back(taken)
    assert backlog.take(10).entries == {"newer": entry("newer", 2), "other": entry("other", 5)}
    assert len(backlog) == 0


def test_tombstone_removal_waits_for_earlier_queued_entries() -> None:
    backlog = Backlog()
    for key in ("x", "y"):
        backlog.add_entry(entry(key))
    backlog.forget_entry(Entry("x", 1, None))
    first = backlog.take(1)
    assert (list(first.entries), list(first.dropped)) == (["x"], [])
    second = backlog.take(2)
    assert (list(second.entries), list(second.dropped)) == (["y"], ["x"])


def test_queuing_older_entry_cancels_pending_tombstone_removal() -> None:
    backlog = Backlog()
    for key, version in ("older", 4), ("newer", 6):
        backlog.forget_entry(Entry(key, 5, None))
        backlog.add_entry(entry(key, version))
    assert list(backlog.take(9).dropped) == ["newer"]


def test_requeued_tombstone_removal_does_not_overwrite_later_removal() -> None:
    backlog = Backlog()
    backlog.forget_entry(Entry("x", 1, None))
    taken = backlog.take(9)
    backlog.forget_entry(Entry("x", 5, None))
    backlog.put_back(taken)
    assert backlog.take(9).dropped == {"x": Entry("x", 5, None)}


def test_requeued_member_does_not_overwrite_later_change() -> None:
    backlog = Backlog()
    backlog.add_peer("a", PeerRecord(node_id="a"))
    taken = backlog.take(10)
    backlog.add_peer("a", None)
    backlog.put_back(taken)
    assert backlog.take(10).peers == {"a": None}


def test_sync_status_is_saved_after_earlier_entries_without_waiting_for_later_ones() -> None:
    backlog, queued = Backlog(), QueuedSyncStatus(NEW, print)
    for key in "abc":
        backlog.add_entry(entry(key))
    backlog.add_sync_status(queued)
    for key in "axyz":
        backlog.add_entry(entry(key, 2))
    assert [backlog.take(2).sync_status for _ in range(3)] == [None, queued, None]


def test_sync_status_is_not_saved_ahead_of_entries_requeued_after_failed_save() -> None:
    backlog, later = Backlog(), QueuedSyncStatus(SyncStatus(), print)
    for key in "ab":
        backlog.add_entry(entry(key))
    backlog.add_sync_status(QueuedSyncStatus(NEW, print))
    failed = backlog.take(2)
    backlog.add_sync_status(later)
    backlog.add_entry(entry("x"))
    backlog.put_back(failed)
    taken = [backlog.take(1) for _ in range(3)]
    assert [(*each.entries, each.sync_status) for each in taken] == [
        ("a", None),
        ("b", later),
        ("x", None),
    ]


def test_entry_queued_during_failed_commit_cancels_tombstone_removal_unless_newer():
    backlog = Backlog()
    versions = {"older": 4, "same": 5, "newer": 6}
    for key in [*versions, "untouched"]:
        backlog.forget_entry(Entry(key, 5, None))
    failed = backlog.take(9)
    for key, version in versions.items():
        backlog.add_entry(Entry(key, version, None))
    backlog.put_back(failed)
    retried = backlog.take(9)
    assert list(retried.entries) == ["older", "same", "newer"]
    assert list(retried.dropped) == ["newer", "untouched"]
