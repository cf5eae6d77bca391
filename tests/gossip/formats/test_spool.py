"""Tests for `Spool`, the temporary database that holds an import's validated entries."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from gossip.core.replica.entries import Entry
from gossip.formats.json_scanner import ArchiveFault
from gossip.formats.spool import BATCH_SIZE, Spool


@pytest.fixture
def spool() -> Iterator[Spool]:
    with closing(Spool()) as made:
        yield made


def test_spooled_entries_are_sorted_by_key_and_can_be_removed_during_iteration(
    spool: Spool,
) -> None:
    keys = ["a\0b", "a", "😀", "\uffff", "007", *map(str, range(2 * BATCH_SIZE))]
    for key in keys:
        spool.add(Entry(key, 1, b"1"), 1, by_version=False)
    assert [entry.key for entry in spool.entries("a")] == ["a", "a\0b"]
    seen = []
    for entry in spool:
        seen.append(entry.key)
        spool.drop(entry.key)
    assert (seen, len(spool)) == (sorted(keys), 0)


def test_duplicate_key_keeps_greatest_version(spool: Spool) -> None:
    for version in (2, 3, 1):
        spool.add(Entry("a", version, b"1"), version, by_version=True)
    assert (list(spool), len(spool)) == ([Entry("a", 3, b"1")], 1)


def test_conflicting_duplicate_key_error_includes_both_line_numbers(spool: Spool) -> None:
    spool.add(Entry("a", 1, b"1"), 3, by_version=False)
    spool.add(Entry("a", 1, b"1"), 4, by_version=False)
    with pytest.raises(ArchiveFault, match=r"line 9: the key 'a' .* different value on line 3"):
        spool.add(Entry("a", 1, b"2"), 9, by_version=False)
