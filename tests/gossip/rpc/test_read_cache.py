"""Which entries a `ReadCache` returns, and when it discards them."""

from collections import Counter
from types import SimpleNamespace

import pytest

from gossip.core.replica.entries import Entry
from gossip.rpc import read_cache
from gossip.rpc.read_cache import MAX_BYTES, ReadCache

ENTRY = Entry("a", 1, b"1")
LARGE = bytes(MAX_BYTES * 2 // 5)
"""A value that fits into the cache twice."""


@pytest.fixture
def changes():
    return Counter()


@pytest.fixture
def cache(changes):
    return ReadCache(SimpleNamespace(count=changes.__getitem__, valid=True))


def test_peek_returns_live_entries_and_omits_missing_and_deleted_keys(cache):
    cache.keep("missing", 0, 0, None)
    cache.keep("deleted", 0, 0, Entry("deleted", 1, None))
    cache.keep("a", 0, 0, ENTRY)
    assert cache.peek(["missing", "deleted", "a"]) == {"a": ENTRY}


def test_one_uncached_key_causes_cache_miss(cache):
    cache.keep("a", 0, 0, ENTRY)
    assert cache.peek(["a", "b"]) is None


@pytest.mark.parametrize("entry", [ENTRY, None], ids=["live", "missing"])
def test_changed_key_causes_cache_miss(cache, changes, entry):
    cache.keep("a", 0, 0, entry)
    changes["a"] += 1
    assert cache.peek(["a"]) is None


def test_invalid_counters_cause_cache_miss(cache):
    cache.keep("a", 0, 0, ENTRY)
    cache.counters.valid = False
    assert cache.peek(["a"]) is None


@pytest.mark.parametrize(
    ("fetched", "now", "keys"),
    [(50, 60, ["a"]), (50, 150, None), (150, 160, []), (150, 50, None)],
    ids=["live", "expired since", "expired before", "clock set back"],
)
def test_expiring_entry_is_cached_only_while_its_state_is_unchanged(
    cache, monkeypatch, fetched, now, keys
):
    entry = Entry("a", 1, b"1", expires_at=100)
    monkeypatch.setattr(read_cache, "time_ns", lambda: now * 10**6)
    cache.keep("a", 0, fetched, entry)
    assert cache.peek(["a"]) == (None if keys is None else dict.fromkeys(keys, entry))


def test_full_cache_is_cleared_and_fills_again(cache):
    for key in "abcd":
        cache.keep(key, 0, 0, Entry(key, 1, LARGE))
    assert [key for key in "abcd" if cache.peek([key])] == ["c", "d"]


def test_replaced_entry_frees_its_space(cache):
    for key in "abbb":
        cache.keep(key, 0, 0, Entry(key, 1, LARGE))
    assert cache.peek(["a"])


@pytest.mark.parametrize(("letter", "fits"), [("x", True), ("é", False)])
def test_keys_count_towards_size_limit(cache, letter, fits):
    key = letter * (MAX_BYTES // 8)
    cache.keep("a", 0, 0, ENTRY)
    cache.keep(key, 0, 0, None)
    assert bool(cache.peek(["a"])) is fits
