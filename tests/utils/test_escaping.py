"""Keys that differ look different, and what a page shows leads back to the key."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.utils.escaping import literal, visible


@pytest.mark.parametrize(
    ("key", "shown"),
    [
        ("a\n\x00\u202e", r"a\u000a\u0000\u202e"),
        ("a\u200b\u00ad\u00a0\u3164\ufe0f", r"a\u200b\u00ad\u00a0\u3164\ufe0f"),
        ("a\U000e0041", r"a\udb40\udc41"),
        (" a b  c ", r"\u0020a b\u0020\u0020c\u0020"),
        (r"a\u000a", r"a\u005cu000a"),
        (r"C:\users ü 𝄞 שלום 鍵", r"C:\users ü 𝄞 שלום 鍵"),
    ],
)
def test_only_what_a_reader_could_not_see_is_escaped(key: str, shown: str) -> None:
    assert visible(key) == shown


@given(st.lists(st.sampled_from(["\\", "u", "000a", "d800", " ", "\n"]) | st.text()).map("".join))
def test_a_key_can_be_read_back(key: str) -> None:
    assert visible(key).isprintable()
    assert literal(visible(key)) == key


def test_half_a_surrogate_pair_stays_text() -> None:
    assert literal(r"\ud800 \udc00") == r"\ud800 \udc00"
