"""Merging keeps the winning entry, regardless of the order and repetition of the entries."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.replica.digests import MODULUS, Root
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from tests.support.core.frames import state_of
from tests.support.fuzzing.strategies import entries

pytestmark = pytest.mark.slow


def contents(state: StateMap) -> tuple[list[Entry], Root, int]:
    return list(state.entries()), state.root, state.live


@given(entries, entries, entries)
def test_entries_for_same_key_have_strict_total_order(a: Entry, b: Entry, c: Entry) -> None:
    if a.key == b.key:
        assert [a.supersedes(b), a == b, b.supersedes(a)].count(True) == 1
        assert a.supersedes(b) == (a.rank > b.rank)
    if a.key == b.key == c.key and a.supersedes(b) and b.supersedes(c):
        assert a.supersedes(c)
    assert not a.supersedes(a)


@given(st.data(), st.lists(entries, max_size=12))
def test_merge_is_commutative_associative_and_idempotent(
    data: st.DataObject, each: list[Entry]
) -> None:
    shuffled = data.draw(st.permutations(each))
    again = data.draw(st.lists(st.sampled_from(each), max_size=5)) if each else []
    cut = data.draw(st.integers(0, len(each)))
    expected = contents(state_of(*each))
    assert contents(state_of(*shuffled, *again)) == expected
    left, right = state_of(*each[:cut]), state_of(*each[cut:])
    assert contents(state_of(*left.entries(), *right.entries())) == expected


@given(st.lists(entries | st.none(), max_size=15))
def test_incremental_root_hash_equals_recomputed_root_hash(steps: list[Entry | None]) -> None:
    state = StateMap()
    for step in steps:
        if step is None:
            assert state.root.n == len(state)
        else:
            state.merge(step)
    held = list(state.entries())
    assert state.root == Root(len(held), f"{sum(entry.hash for entry in held) % MODULUS:x}")
    assert state.live == sum(not entry.deleted for entry in held)


@given(st.lists(st.tuples(st.lists(entries, max_size=4), st.booleans()), max_size=5))
def test_merge_all_leaves_same_state_as_repeated_merge(
    batches: list[tuple[list[Entry], bool]],
) -> None:
    bulk, single = StateMap(), StateMap()
    for batch, forgets in batches:
        assert list(bulk.merge_all(batch)) == [entry for entry in batch if single.merge(entry)]
        if forgets and batch:
            assert bulk.forget(batch[0]) == single.forget(batch[0])
    assert contents(bulk) == contents(single)
    assert (bulk.size, bulk.tombstone_size) == (single.size, single.tombstone_size)
    assert list(bulk.entries(live=True)) == list(single.entries(live=True))
