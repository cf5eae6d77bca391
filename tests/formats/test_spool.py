"""The temporary store of checked entries."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from gossip.core.replica.entries import Entry
from gossip.formats.json_scanner import ArchiveFault
from gossip.formats.spool import BATCH, Spool


@pytest.fixture
def spool() -> Iterator[Spool]:
    with closing(Spool()) as made:
        yield made


def test_entries_come_back_in_order_also_while_some_are_dropped(spool: Spool) -> None:
    keys = ["a\0b", "a", "😀", "\uffff", "007", *map(str, range(2 * BATCH))]
    for key in keys:
        spool.add(Entry(key, 1, b"1"), 1, by_version=False)
    assert [entry.key for entry in spool.entries("a")] == ["a", "a\0b"]
    seen = []
    for entry in spool:
        seen.append(entry.key)
        spool.drop(entry.key)
    assert (seen, len(spool)) == (sorted(keys), 0)


def test_of_two_versions_the_greater_stays(spool: Spool) -> None:
    for version in (2, 3, 1):
        spool.add(Entry("a", version, b"1"), version, by_version=True)
    assert (list(spool), len(spool)) == ([Entry("a", 3, b"1")], 1)


def test_a_key_with_two_values_is_refused_with_both_lines(spool: Spool) -> None:
    spool.add(Entry("a", 1, b"1"), 3, by_version=False)
    spool.add(Entry("a", 1, b"1"), 4, by_version=False)
    with pytest.raises(ArchiveFault, match=r"line 9 .* line 3 has the key 'a' too"):
        spool.add(Entry("a", 1, b"2"), 9, by_version=False)
