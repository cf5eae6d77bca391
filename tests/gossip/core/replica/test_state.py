"""Tests for `StateMap`: iteration, the root hash and the size estimate."""

import pytest

from gossip.core.replica.digests import MODULUS, Root
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from tests.support.core.frames import entry, state_of


def recomputed(state: StateMap) -> Root:
    entries = list(state.entries())
    return Root(len(entries), f"{sum(each.hash for each in entries) % MODULUS:x}")


def test_entries_come_in_the_order_of_keys() -> None:
    state = state_of(entry("b"), entry("\U00010000"), entry("a"), entry("\uffff"))
    assert [each.key for each in state.entries()] == ["a", "b", "\uffff", "\U00010000"]
    state.merge(entry("ab"))
    assert [each.key for each in state.entries()] == ["a", "ab", "b", "\uffff", "\U00010000"]


def test_entry_iterator_survives_concurrent_writes() -> None:
    state = state_of(entry("a"), entry("b"))
    entries = state.entries()
    assert next(entries).key == "a"
    state.merge(entry("aa"))
    state.merge(entry("b", 2))
    assert list(entries) == [entry("b", 2)]


@pytest.mark.parametrize("size", [1, 5_000])
def test_root_hash_reflects_all_merges_and_removals(size: int) -> None:
    """The root hash is correct whether changes are hashed on demand or because many accumulated."""
    state = state_of(*(Entry(f"{number}", 1, b'"%b"' % (b"x" * size)) for number in range(700)))
    assert state.root == recomputed(state)
    state.merge(entry("0", 2))
    state.merge(entry("0", 3))
    state.forget(state.get("1") or entry("1"))
    assert state.root == recomputed(state)
    assert state.root.n == 699


def test_pending_changes_are_hashed_even_if_root_hash_is_never_read() -> None:
    entries = [Entry(f"{number}", 1, b"1") for number in range(5_000)]
    state_of(*entries)
    assert sum(each._hashes is None for each in entries) < 600


def test_size_tracks_replaced_and_removed_entries() -> None:
    state = state_of(entry("k", 1, b"1" * 5_000))
    large = state.size
    tombstone = entry("k", 2, None)
    state.merge(tombstone)
    assert 0 < state.size == large - 5_000 - 5_000 // 16
    state.forget(tombstone)
    assert state.size == 0
