"""Escaping of strings for databases that reject U+0000. Other tests here use real databases."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.columns import escaped, unescaped

texts = st.text(st.sampled_from("\x00\x01\x02\x03aä😀"), max_size=12) | st.text()


@pytest.mark.slow
@given(texts)
def test_escaped_string_has_no_nul_and_round_trips(text: str) -> None:
    assert "\x00" not in escaped(text)
    assert unescaped(escaped(text)) == text


@pytest.mark.slow
@given(texts, texts)
def test_escaping_preserves_sort_order(one: str, other: str) -> None:
    assert (escaped(one) < escaped(other)) == (one < other)


def test_escaping_does_not_change_ordinary_text() -> None:
    assert escaped("key \t ä") == "key \t ä"
