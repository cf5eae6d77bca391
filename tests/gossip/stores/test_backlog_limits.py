"""The backlog's limits, and the tombstone removals that a local write takes along."""

from gossip.core.replica.entries import Entry
from gossip.runtime.history import Record
from gossip.stores.backlog import MAX_QUEUED_RECORDS, Backlog


def test_oldest_history_record_is_dropped_beyond_limit():
    backlog = Backlog()
    for number in range(MAX_QUEUED_RECORDS + 1):
        backlog.add_record(Record(number, 0, "started"))
    assert len(backlog) == MAX_QUEUED_RECORDS
    assert list(backlog.take(1).records) == list(range(1, MAX_QUEUED_RECORDS + 1))


def test_history_records_and_member_of_failed_batch_are_requeued():
    backlog = Backlog()
    backlog.add_record(Record(1, 0, "started"))
    backlog.add_peer("a", None)
    failed = backlog.take(10)
    backlog.put_back(failed)
    assert backlog.take(10) == failed


def test_local_write_takes_queued_tombstone_together_with_removal():
    # If the tombstone stayed in the queue, a later transaction would save it over the local write.
    backlog, tombstone = Backlog(), Entry("k", 5, None)
    backlog.add_entry(Entry("earlier", 1, b"1"))
    backlog.add_entry(tombstone)
    backlog.forget_entry(tombstone)
    batch = backlog.take(1, ["k"])
    assert batch.dropped == {"k": tombstone}
    assert batch.entries["k"] == tombstone
    assert not backlog


def test_members_entries_and_removals_share_batch_limit():
    backlog = Backlog()
    backlog.add_peer("a", None)
    backlog.add_entry(Entry("k", 1, b"1"))
    for key in "xyz":
        backlog.forget_entry(Entry(key, 1, None))
    assert list(backlog.take(3).dropped) == ["x"]
    assert len(backlog) == 2
