"""Tests of packing lists of numbers into bytes."""

from hypothesis import given
from hypothesis import strategies as st

from gossip.core.fields import pack, unpack


@given(st.lists(st.integers(0, 2**64 - 1)))
def test_packed_numbers_unpack_to_the_same_numbers(numbers: list[int]) -> None:
    assert unpack(pack(numbers)) == numbers


def test_each_number_is_packed_as_eight_big_endian_bytes() -> None:
    assert pack([1, 2**63]) == bytes([0] * 7 + [1, 128] + [0] * 7)
