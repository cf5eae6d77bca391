"""The display of a stored value that Python's JSON parser can't read."""

from gossip.admin.entry_value import for_editing


def test_value_that_is_too_deep_to_indent_is_shown_unchanged():
    value = "[" * 100_000 + "]" * 100_000
    assert for_editing(value) == (value, False)
