"""Tests for `Entry`: hashes, equality, pickling, and which of two entries wins."""

import json
import pickle
from itertools import pairwise
from typing import Any

import pytest
from msgspec.structs import replace

from gossip.core.replica.entries import MAX_VERSION, Entry
from tests.support.child_process import ROOT

VECTORS: list[dict[str, Any]] = json.loads(
    (ROOT / "tests/compatibility/vectors/values.json").read_text()
)["entries"]


def entry(version: int = 5, value: bytes | None = b"1", **fields: Any) -> Entry:
    return Entry("k", version, value, **fields)


@pytest.mark.parametrize("vector", VECTORS, ids=lambda vector: vector["hash"])
def test_the_hash_of_an_entry_matches_the_shared_vectors(vector: dict[str, Any]) -> None:
    value = vector["value"]
    made = Entry(
        vector["key"],
        vector["version"],
        None if value is None else value.encode(),
        vector["expiresAt"],
    )
    assert f"{made.hash:016x}" == vector["hash"]


def test_entry_comparison_ignores_timestamp_and_origin() -> None:
    stamped = entry(timestamp=7, origin="0xa")
    assert stamped == entry()
    assert hash(stamped) == hash(entry())
    assert stamped.hash == entry().hash
    assert not stamped.supersedes(entry())


@pytest.mark.parametrize(
    "other",
    [entry(6), entry(value=None), entry(value=b"2"), entry(expires_at=1), Entry("l", 5, b"1")],
    ids=["version", "tombstone", "value", "expiry", "key"],
)
def test_version_value_expiry_and_key_affect_equality_and_hash(other: Entry) -> None:
    assert other != entry()
    assert other.hash != entry().hash


def test_json_object_key_order_does_not_affect_equality() -> None:
    ours, theirs = entry(value=b'{"b":1,"10":2}'), entry(value=b'{"10":2,"b":1}')
    assert ours == theirs
    assert not ours.supersedes(theirs)
    assert not theirs.supersedes(ours)


def test_conflicting_entries_are_ranked_by_version_then_deletion_then_hash_then_expiry() -> None:
    lesser, greater = sorted((b"1", b"2"), key=lambda value: entry(value=value).value_hash)
    ascending = [
        entry(4, None),
        entry(5, lesser),
        entry(5, lesser, expires_at=MAX_VERSION),
        entry(5, lesser, expires_at=9),
        entry(5, lesser, expires_at=8),
        entry(5, greater),
        entry(5, None),
        entry(5, None, expires_at=1),
        entry(6, lesser),
    ]
    for lower, higher in pairwise(ascending):
        assert higher.supersedes(lower)
        assert not lower.supersedes(higher)


def test_json_null_is_value_not_tombstone() -> None:
    assert not entry(value=b"null").deleted
    assert entry(value=None).deleted
    assert entry(value=None).value_hash == b""


def test_not_equal_operator_compares_contents() -> None:
    pairs = [(Entry("k", 1, b"1"), Entry("k", 1, value)) for value in (b"1", b"2")]
    assert [one != other for one, other in pairs] == [False, True]


def test_modified_copy_of_already_hashed_entry_has_correct_hash() -> None:
    first = entry()
    assert first.tag
    assert replace(first, key="other", version=6).hash == Entry("other", 6, b"1").hash


def test_pickled_entry_omits_cached_hashes() -> None:
    hashed = entry(expires_at=9, timestamp=7, origin="me", signature="s")
    assert hashed.hash
    assert hashed.__reduce__() == (Entry, ("k", 5, b"1", 9, 7, "me", "s"))
    assert pickle.loads(pickle.dumps(hashed)) == hashed


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        (entry(value=b"false"), "<Entry key='k' data=False version=5>"),
        (entry(value=b"null", expires_at=9), "<Entry key='k' data=None version=5 expires_at=9>"),
        (entry(value=None), "<Entry key='k' deleted version=5>"),
        (entry(value=b"{"), "<Entry key='k' raw=b'{' version=5>"),
    ],
    ids=["value", "expiring null", "tombstone", "invalid JSON"],
)
def test_repr_shows_decoded_data(given: Entry, shown: str) -> None:
    assert repr(given) == shown
