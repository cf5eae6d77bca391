"""Escaping makes different keys look different, and can be reversed."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.texts.escaping import in_line, literal, visible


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
def test_only_invisible_or_ambiguous_characters_are_escaped(key: str, shown: str) -> None:
    assert visible(key) == shown


@pytest.mark.slow
@given(st.lists(st.sampled_from(["\\", "u", "000a", "d800", " ", "\n"]) | st.text()).map("".join))
def test_unescaping_an_escaped_key_returns_the_original(key: str) -> None:
    assert visible(key).isprintable()
    assert literal(visible(key)) == key


def test_unescaping_leaves_lone_surrogate_escapes_unchanged() -> None:
    assert literal(r"\ud800 \udc00") == r"\ud800 \udc00"


def test_character_is_escaped_whether_or_not_line_has_other_controls() -> None:
    characters = list(map(chr, range(0x10000)))
    assert "".join(map(in_line, characters)) == in_line("".join(characters))
