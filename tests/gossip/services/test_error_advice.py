"""The advice in the exceptions that `gossip.services` raises for invalid arguments."""

from datetime import date, timedelta
from decimal import Decimal

import pytest

from gossip.core.errors import EntryFault
from gossip.services.validation import checked_key, lifetime, value_text


@pytest.mark.parametrize(
    ("value", "conversion"),
    [
        (date(2027, 1, 1), "isoformat"),
        (timedelta(1), "total_seconds"),
        (Decimal(1), "str"),
        ({1}, "list"),
        (b"x", "decode"),
    ],
)
def test_non_json_value_error_names_type_and_conversion(value, conversion):
    with pytest.raises(EntryFault, match=rf"type {type(value).__name__} .* with {conversion}\(\)"):
        value_text({"nested": [value]})


@pytest.mark.parametrize(
    ("check", "given", "message", "advice"),
    [
        (value_text, "x" * 200_000, "the value is larger than 131072 bytes", "has 200,002 bytes"),
        (checked_key, "", "a key has 1 to 512 bytes, this one 0", "can't be empty"),
        (checked_key, "k" * 513, "a key has 1 to 512 bytes, this one 513", "shorter key"),
        (lifetime, 0, "a ttl is more than 0 and at most 3,155,760,000 seconds", "or None"),
    ],
    ids=["large value", "empty key", "long key", "zero ttl"],
)
def test_error_shared_with_http_keeps_message_and_has_advice_in_note(check, given, message, advice):
    with pytest.raises(EntryFault) as raised:
        check(given)
    assert str(raised.value) == message
    [note] = raised.value.__notes__
    assert advice in note


@pytest.mark.parametrize(("key", "suggests_str"), [(7, True), (None, False)])
def test_non_string_key_error_suggests_str_except_for_none(key, suggests_str):
    with pytest.raises(EntryFault, match="must be a string") as raised:
        checked_key(key)
    assert ("str()" in str(raised.value)) == suggests_str
