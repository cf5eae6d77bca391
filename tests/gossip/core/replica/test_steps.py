"""Tests for splitting entries into chunks."""

import pytest

from gossip.core.replica.steps import in_steps
from tests.support.core.frames import entry


@pytest.mark.parametrize(
    ("most", "size", "lengths"),
    [(9, 8, [2, 2, 1]), (9, 9, [3, 2]), (9, 1, [1] * 5), (2, 99, [2, 2, 1])],
)
def test_chunk_ends_when_count_or_size_of_keys_and_values_reaches_limit(most, size, lengths):
    entries = [entry(f"k{number}", value=b"10") for number in range(5)]
    assert [len(step) for step in in_steps(entries, most, size)] == lengths
