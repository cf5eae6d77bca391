"""Tests for the sorted key index and its iterators."""

from itertools import islice

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.replica.entries import Entry
from gossip.core.replica.state import PAGE, KeyIndex, StateMap

LETTERS = "\0ab\ud7ff\ue000\U0010ffff"
texts = st.text(LETTERS, max_size=3)


def holding(keys: list[str]) -> KeyIndex:
    index = KeyIndex()
    for key in keys:
        index.add(key)
    return index


@pytest.mark.slow
@given(st.lists(texts.filter(bool), unique=True), texts, texts)
def test_filtering_keys_by_prefix_and_cursor_gives_same_result_as_linear_scan(
    keys: list[str], prefix: str, after: str
) -> None:
    wanted = [key for key in sorted(keys) if key.startswith(prefix) and key > after]
    assert list(holding(keys).keys(prefix, after)) == wanted


def test_iterator_yields_only_original_keys_while_keys_are_removed_and_appended() -> None:
    keys = [f"k{number:05}" for number in range(5 * PAGE)]
    index = holding([*keys, "z"])
    seen = []
    for key in islice(index.keys("k"), 2 * len(keys)):
        seen.append(key)
        index.remove(key)
        index.add(f"k9{key}")
    assert seen == keys


class Counted(str):
    """A key that counts how often keys are compared."""

    __slots__ = ()
    compared = 0

    def __lt__(self, other: str) -> bool:
        Counted.compared += 1
        return str.__lt__(self, other)


def test_loading_in_batches_leaves_no_sorting_for_later():
    state = StateMap()
    for batch in range(10):
        state.merge_all([Entry(Counted(f"{key:03}/{batch}"), 1, b"1") for key in range(500)])
    Counted.compared = 0
    state.merge(Entry(Counted("new"), 1, b"1"))
    assert 0 < Counted.compared < 100


def test_prefix_lookup_near_end_of_index_needs_few_comparisons() -> None:
    index = holding([Counted(f"k{number:05}") for number in range(20_000)])
    Counted.compared = 0
    index.add(Counted("a"))
    assert len(list(index.keys("k1999"))) == 10
    assert 0 < Counted.compared < 100
