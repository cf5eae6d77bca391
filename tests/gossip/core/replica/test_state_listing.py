"""Listing the keys that have a value, and listing all entries while keys are deleted or set."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.replica.entries import Entry
from gossip.core.replica.state import PAGE, StateMap

texts = st.text("ab\U0010ffff", max_size=3)
changes = st.tuples(texts.filter(bool), st.sampled_from(["set", "delete", "forget", "outdated"]))


@pytest.mark.slow
@given(st.lists(changes), texts, texts)
def test_listings_match_linear_scan_after_any_changes(made, prefix, after):
    state, held = StateMap(), {}
    for version, (key, change) in enumerate(made, 2):
        if change in {"set", "delete"}:
            held[key] = Entry(key, version, b"1" if change == "set" else None)
            assert state.merge(held[key])
        elif key in held and change == "forget":
            assert state.forget(held.pop(key))
        elif key in held:
            assert not state.merge(Entry(key, 1, None if held[key].raw else b"1"))
    wanted = [held[key] for key in sorted(held) if key.startswith(prefix) and key > after]
    assert list(state.entries(prefix, after)) == wanted
    assert list(state.entries(prefix, after, live=True)) == [it for it in wanted if it.raw]


def test_live_listing_does_not_look_up_deleted_keys():
    looked_up = []

    class Counted(str):
        __slots__ = ()

        def __hash__(self):
            looked_up.append(str(self))
            return str.__hash__(self)

    state = StateMap()
    keys = [Counted(f"jobs/{number:05}") for number in range(10 * PAGE)]
    kept = keys[::PAGE]
    for key in keys:
        state.merge(Entry(key, 1, b"1"))
        if key not in kept:
            state.merge(Entry(key, 2, None))
    looked_up.clear()
    assert [entry.key for entry in state.entries("jobs/", live=True)] == kept
    assert looked_up == kept


@pytest.mark.slow
def test_full_listing_yields_each_key_once_while_keys_are_deleted_and_set_again():
    state, keys = StateMap(), [f"{number:05}" for number in range(4 * PAGE)]

    def swap_values_and_tombstones(version):
        for number, key in enumerate(keys):
            state.merge(Entry(key, version, b"1" if (number // 7 + version) % 2 else None))

    swap_values_and_tombstones(1)
    seen = []
    for entry in state.entries():
        seen.append(entry.key)
        if len(seen) % 300 == 0:
            swap_values_and_tombstones(1 + len(seen) // 300)
    assert seen == keys
