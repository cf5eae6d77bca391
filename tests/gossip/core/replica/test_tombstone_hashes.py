"""Tests that the hashes of discarded tombstones reject the same values as the tombstones did."""

from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.replica.entries import Entry
from gossip.core.replica.tombstone_hashes import COST, TombstoneHashes, record_of

SIGNATURE = "s" * 128
KEYS = st.sampled_from(["a", "b", "ä", "a\0"])
VERSIONS = st.integers(1, 5) | st.just(2**53 - 1)


@pytest.mark.slow
@given(
    dropped=st.lists(st.builds(Entry, KEYS, VERSIONS, st.none())),
    most=st.integers(0, 8),
    offered=st.builds(Entry, KEYS, VERSIONS, st.just(b"1")),
)
def test_stored_hash_of_discarded_tombstone_still_rejects_outdated_values(dropped, most, offered):
    added, restored = TombstoneHashes(most), TombstoneHashes(most)
    for tombstone in dropped:
        added.add(tombstone)
    restored.restore(b"".join(map(record_of, dropped)), ())
    kept = [each for each in dropped[::-1][:most] if each.key == offered.key]
    beating = [each for each in kept if each.supersedes(offered)]
    expected = max(beating, key=lambda each: each.version, default=None)
    assert added.covering(offered) == restored.covering(offered) == expected


def test_hash_lookup_ignores_matching_bytes_that_are_not_aligned_to_a_record() -> None:
    wanted = sha256(b"innocent").digest()[:12]
    hashes = TombstoneHashes(10)
    hashes.restore(wanted[:2] + wanted + bytes(6) + wanted[:2] + b"\xff" * 18, ())
    assert hashes.get("innocent") is None


def test_newest_signed_tombstone_is_kept_with_signature() -> None:
    hashes = TombstoneHashes(100)
    hashes.restore(b"", [Entry("k", it, None, None, 7, "me", SIGNATURE) for it in (5, 4)])
    hashes.add(Entry("k", 5, None))
    found = hashes.covering(Entry("k", 5, b"1"))
    assert (found.version, found.timestamp, found.signature) == (5, 7, SIGNATURE)
    hashes.add(Entry("k", 6, None))
    assert hashes.get("k") == Entry("k", 6, None)


def test_signed_tombstones_have_separate_size_limit() -> None:
    hashes = TombstoneHashes(1_100 // COST)
    hashes.add(Entry("plain", 1, None))
    for version, key in enumerate("abac", 1):
        hashes.add(Entry(key, version, None, signature=SIGNATURE))
    assert [key for key in ("plain", *"abc") if hashes.get(key)] == ["plain", "a", "c"]
