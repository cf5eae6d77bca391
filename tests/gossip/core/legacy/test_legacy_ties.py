"""Tests for ties: entries with the same version but different values.

A tie is republished with a higher version if there are legacy peers.
"""

from typing import Any

import pytest

from gossip.core.machine.effects import Effect
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject, pushed, sent, stored
from tests.support.core.frames import WALL, pushed_in, sync

ONE, OTHER = Entry("k", 7, b'"one"'), Entry("k", 7, b'"other"')
WINNER, LOSER = sorted((ONE, OTHER), key=lambda entry: entry.rank, reverse=True)


def linked(**changes: Any) -> Subject:
    """A node with a native peer on link 1 and a legacy one on link 2."""
    subject = Subject(**changes)
    subject.joined(1, "a")
    subject.legacy(2, "p")
    return subject


def repaired(effects: list[Effect]) -> list[Entry]:
    """The entries that the node stored although no peer sent them."""
    return [entry for entry in stored(effects) if entry.version != 7]


@pytest.mark.parametrize("first", [WINNER, LOSER])
def test_winner_of_two_values_with_same_version_is_republished_one_version_higher(
    first: Entry,
) -> None:
    (second,) = {WINNER, LOSER} - {first}
    subject = linked()
    subject.receive(1, sync("a", first))
    subject.wait(0.1)
    effects = subject.receive(2, sync("p", second))
    assert repaired(effects) == [WINNER.raised_to(8)]
    assert "k" in pushed(effects, 2)
    assert subject.node.get("k") == WINNER.raised_to(8)


def test_winner_of_version_tie_is_forwarded_only_with_incremented_version() -> None:
    subject = linked()
    subject.joined(3, "b")
    subject.receive(1, sync("a", LOSER))
    subject.wait(0.1)
    frames = sent(subject.receive(1, sync("a", WINNER)) + subject.wait(0.1), 3)
    assert [entry["version"] for frame in frames for entry in pushed_in(frame)] == [8]


def test_tombstone_beats_value_with_same_version_and_is_republished() -> None:
    subject = linked()
    subject.receive(1, sync("a", Entry("k", 7, None)))
    assert repaired(subject.receive(2, sync("p", OTHER))) == [Entry("k", 8, None)]


def test_conflict_between_values_with_same_version_is_resolved_only_once() -> None:
    subject = linked()
    subject.receive(1, sync("a", ONE, OTHER))
    assert repaired(subject.receive(2, sync("p", ONE, OTHER))) == []


def test_winner_of_two_values_with_same_version_is_not_republished_without_legacy_peers() -> None:
    subject = Subject()
    subject.joined(1, "a")
    assert repaired(subject.receive(1, sync("a", ONE, OTHER))) == []
    assert subject.node.get("k") == WINNER


@pytest.mark.parametrize("other", [ONE, Entry("k", 7, b'"one"', WALL + 1_000_000)])
def test_entries_with_same_version_and_same_value_are_not_republished(other: Entry) -> None:
    subject = linked()
    subject.receive(1, sync("a", ONE))
    assert repaired(subject.receive(2, sync("p", other))) == []


def test_later_write_is_not_deleted_when_winner_of_version_tie_expires() -> None:
    """Resolving the tie and expiring the entry each add one to the version that the writer saw."""
    version, ends = WALL + 9_000, WALL + 2_000
    one, other = Entry("k", version, b"1", ends, WALL), Entry("k", version, b"2", ends, WALL)
    raising, writing = linked(), Subject()
    raising.receive(2, sync("p", one, other))
    raising.wait(70.0)
    [tombstone] = raising.node.entries()
    assert (tombstone.version, tombstone.raw) == (version + 2, None)
    writing.hold(one, other)
    writing.write("k", b"3")
    writing.joined(1, "a")
    writing.receive(1, sync("a", tombstone))
    assert writing.value("k") == b"3"
