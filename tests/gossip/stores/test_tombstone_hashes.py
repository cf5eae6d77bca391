"""The hashes of discarded tombstones survive a restart, and a damaged hash never deletes a key."""

import pytest
from django.db import connections, transaction
from structlog.testing import capture_logs

from gossip.core.replica.entries import Entry
from gossip.core.replica.tombstone_hashes import RECORD_BYTES, TombstoneHashes
from gossip.models import HashBlockRow
from gossip.stores import archive, tombstone_hashes
from gossip.stores.backlog import BacklogBatch
from gossip.stores.loading import begin_epoch, load_entries, restore_hashes
from gossip.stores.rows import upsert_entries
from gossip.stores.transactions import Transactions
from tests.gossip.stores.databases import execute

SIGNED = Entry("signed\n\0", 5, None, None, 7, "me", "s" * 128)


def tombstones(first: int, end: int) -> list[Entry]:
    return [Entry(f"key {number}", 100 + number, None) for number in range(first, end)]


def drop(alias: str, *dropped: Entry) -> None:
    by_key = {each.key: each for each in dropped}
    transactions = Transactions(alias, begin_epoch("me", 1, alias=alias).epoch)
    transactions.commit([], BacklogBatch(by_key, by_key, {}, {}))


def restarted(alias: str) -> TombstoneHashes:
    hashes = TombstoneHashes(1_000_000)
    for restored in restore_hashes(alias=alias):
        hashes.restore(restored.hashes, restored.signed)
    return hashes


def test_discarded_tombstone_is_stored_as_hash_unless_signed(either: str) -> None:
    drop(either, *tombstones(0, 3), SIGNED)
    hashes = restarted(either)
    assert list(load_entries(alias=either)) == []
    assert [hashes.get(f"key {number}") for number in range(4)] == [*tombstones(0, 3), None]
    found = hashes.get(SIGNED.key)
    assert (found, found.timestamp, found.signature) == (SIGNED, 7, SIGNED.signature)


@pytest.mark.slow
def test_oldest_tombstone_hashes_are_deleted_when_storage_limit_is_reached(
    either: str, monkeypatch
) -> None:
    monkeypatch.setattr(tombstone_hashes, "BLOCKS", 3)
    monkeypatch.setattr(tombstone_hashes, "_MAX_BATCH", 2)
    drop(either, SIGNED)
    for first in range(0, 3_500, 700):
        drop(either, *tombstones(first, first + 700))
    hashes = restarted(either)
    assert [each for each in tombstones(0, 3_500) if hashes.get(each.key)] == tombstones(1000, 3500)
    assert hashes.get(SIGNED.key) == SIGNED
    assert HashBlockRow.objects.using(either).count() == 4


@pytest.mark.parametrize(
    "damage",
    [
        "content = CAST(substr(content, 1, 12) || x'00000fffffffffff' AS BLOB)",
        "content = substr(content, 1, 19)",
        "content = 7",
        "checksum = 'x'",
        "signed = 1",
    ],
)
def test_damaged_hash_block_is_skipped_with_warning(alias: str, damage: str) -> None:
    drop(alias, *tombstones(0, 1))
    with transaction.atomic(using=alias), connections[alias].cursor() as cursor:
        cursor.execute(f"UPDATE gossip_hash_block SET {damage}")
    drop(alias, *tombstones(1, 2))
    with capture_logs() as logs:
        hashes = restarted(alias)
    assert [hashes.get("key 0"), hashes.get("key 1")] == [None, *tombstones(1, 2)]
    assert [line["event"] for line in logs] == ["hashes_damaged"]


def test_offline_import_does_not_restore_key_whose_tombstone_was_discarded(either: str) -> None:
    drop(either, *tombstones(0, 2))
    old, later = Entry("key 0", 100, b"1"), Entry("key 1", 102, b"1")
    assert dict(archive.with_stored([old], alias=either)) == {old: tombstones(0, 1)[0]}
    *_, progress = archive.merge([old, later], alias=either)
    assert (progress.newer, list(load_entries(alias=either))) == (1, [(later,)])


def test_import_is_compared_with_old_database_without_table_of_hashes(alias):
    stored, changed, new = Entry("a", 1, b"1"), Entry("a", 2, b"2"), Entry("b", 1, b"1")
    upsert_entries(alias, [stored])
    execute(alias, "DROP TABLE gossip_hash_block")
    assert dict(archive.with_stored([changed, new], alias=alias)) == {changed: stored, new: None}


@pytest.fixture
def small_blocks(monkeypatch):
    monkeypatch.setattr(tombstone_hashes, "_HASHES_PER_BLOCK", 2)


def append(alias, keys):
    tombstone_hashes.append_hashes(alias, [Entry(key, 1, None) for key in keys])


def blocks(alias):
    return list(HashBlockRow.objects.using(alias).order_by("id").values_list("id", "content"))


@pytest.mark.usefixtures("small_blocks")
def test_partly_filled_block_is_filled_first(alias):
    append(alias, "a")
    append(alias, "bc")
    assert [len(content) // RECORD_BYTES for _, content in blocks(alias)] == [2, 1]


@pytest.mark.usefixtures("small_blocks")
def test_full_block_is_not_rewritten(alias):
    append(alias, "ab")
    [full] = blocks(alias)
    append(alias, "c")
    assert blocks(alias)[0] == full
