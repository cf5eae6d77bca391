"""Tests that a set's hashes (`Summary`) stay correct as the set changes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.replica.digests import Summary, element_of, ranges_of
from gossip.core.replica.entries import Entry

ALL = ranges_of(b"")
ENTRIES = [Entry(f"key {number}", 1, b"1") for number in range(300)]


def part_of(element: int) -> int:
    return element >> 56


def summary(*entries: Entry) -> Summary:
    counted = Summary()
    counted.add(entries)
    return counted


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from("abcde"), st.integers(1, 9)), max_size=30))
def test_incrementally_updated_summary_equals_rebuilt_summary(
    writes: list[tuple[str, int]],
) -> None:
    held: dict[str, Entry] = {}
    counted = Summary()
    for key, version in writes:
        entry = Entry(key, version, b"1")
        if entry.supersedes(held.get(key)):
            counted.remove([held[key]] if key in held else [])
            counted.add([entry])
            held[key] = entry
    fresh = summary(*held.values())
    assert counted.count == len(held)
    assert counted.total == sum(entry.hash for entry in held.values())
    assert counted.sketch() == fresh.sketch()
    assert dict(counted.elements(ALL)) == {element_of(e): e.key for e in held.values()}


def test_all_versions_of_a_key_fall_in_the_same_hash_bucket() -> None:
    one, other = element_of(Entry("key", 1, b"1")), element_of(Entry("key", 2, None))
    assert one != other
    assert part_of(one) == part_of(other)
    assert part_of(one) != part_of(element_of(Entry("yek", 1, b"1")))


def test_changing_an_entry_alters_only_its_own_bucket_of_the_digest() -> None:
    counted, changed = summary(*ENTRIES), Entry("key 7", 2, b"1")
    before = counted.sketch()
    counted.remove([ENTRIES[7]])
    counted.add([changed])
    cells = enumerate(zip(before, counted.sketch(), strict=True))
    assert [part for part, (one, two) in cells if one != two] == [part_of(element_of(changed))]


def test_changing_an_entry_alters_exactly_one_hash_range_within_its_bucket() -> None:
    counted, changed = summary(*ENTRIES), Entry("key 7", 2, b"1")
    part = bytes([part_of(element_of(changed))])
    before = counted.sketch(part)
    counted.remove([ENTRIES[7]])
    counted.add([changed])
    differing = [
        number
        for number, one, two in zip(ranges_of(part), before, counted.sketch(part), strict=True)
        if one != two
    ]
    assert len(differing) == 1
    assert element_of(changed) in dict(counted.elements(differing))


def test_entry_hashes_are_listed_in_sorted_order_starting_at_given_hash() -> None:
    counted = summary(*ENTRIES)
    everything = [element for element, _ in counted.elements(ALL)]
    assert everything == sorted(map(element_of, ENTRIES))
    behind = [element for element, _ in counted.elements(ALL, everything[100])]
    assert behind == everything[100:]
    some = [element for element, _ in counted.elements([9 << 8, 3 << 8, 9 << 8])]
    assert some == [element for element in everything if part_of(element) in {3, 9}]


def test_removing_entry_keeps_other_keys_with_colliding_hash_bytes() -> None:
    def having(key: str, element: bytes) -> Entry:
        return Entry(key, 1, b"1", _hashes=element[:2] + bytes(2) + element[2:])

    others = having("ends", b"a000aaaa"), having("begins", b"aaaa0000"), having("twin", b"a" * 8)
    removed = having("removed", b"a" * 8)
    counted = summary(*others, removed)
    counted.remove([removed])
    assert list(counted.elements(ALL)) == list(summary(*others).elements(ALL))
