"""New tombstone hashes fill the last block, and leave a full block as it is."""

import pytest

from gossip.core.replica.entries import Entry
from gossip.core.replica.tombstone_hashes import RECORD_BYTES
from gossip.models import HashBlockRow
from gossip.stores import tombstone_hashes


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(tombstone_hashes, "_HASHES_PER_BLOCK", 2)


def append(alias, keys):
    tombstone_hashes.append_hashes(alias, [Entry(key, 1, None) for key in keys])


def blocks(alias):
    return list(HashBlockRow.objects.using(alias).order_by("id").values_list("id", "content"))


def test_partly_filled_block_is_filled_first(alias):
    append(alias, "a")
    append(alias, "bc")
    assert [len(content) // RECORD_BYTES for _, content in blocks(alias)] == [2, 1]


def test_full_block_is_not_rewritten(alias):
    append(alias, "ab")
    [full] = blocks(alias)
    append(alias, "c")
    assert blocks(alias)[0] == full
