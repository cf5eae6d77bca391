"""Tests for `Entry`: hashes, equality, pickling, and which of two entries wins."""

import json
import pickle
import tracemalloc
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import normalise
from gossip.core.replica.entries import MAX_VERSION, Entry
from tests.support.child_process import ROOT, run_python
from tests.support.system import needs_proc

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


# Measure in a new process, which has no freed memory that could be reused and hide the growth.
FILL = """
import os, sys
from gossip.core.limits import Limits
from gossip.core.replica.state import StateMap
from gossip.core.wire.decoding import decode_entry

def resident():
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")

count, length = map(int, sys.argv[1:])
line = b'{"key":"key/%d","version":1700000000000,"origin":"%b","value":{"text": "%b"}}'
state, limits, before = StateMap(), Limits(), resident()
for number in range(count):
    state.merge(decode_entry(line % (number, b"n" * 66, b"x" * length), limits))
assert state.root.n == count
print((resident() - before) / state.size)
"""


@pytest.mark.slow
@needs_proc
@pytest.mark.parametrize(
    ("count", "length"), [(22_000, 10), (10_000, 1_000), (3_000, 10_000), (400, 130_000)]
)
def test_size_estimate_is_slightly_above_resident_memory(count: int, length: int) -> None:
    assert 0.7 < float(run_python("-c", FILL, str(count), str(length)).stdout) <= 1


@pytest.mark.parametrize(
    "value", ["x" * 100_000, ["x" * 100_000], [1.0, "x" * 100_000]], ids=["text", "list", "changed"]
)
def test_normalised_value_retains_no_spare_buffer_capacity(value: object) -> None:
    tracemalloc.start()
    try:
        kept = [normalise(msgspec.json.encode(value), Limits()) for _ in range(100)]
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used < 1.2 * sum(map(len, kept))
