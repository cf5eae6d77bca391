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
    ("check", "given", "message"),
    [
        (checked_key, "", "a key must have 1 to 512 bytes, not 0"),
        (checked_key, "k" * 513, "a key must have 1 to 512 bytes, not 513"),
        (lifetime, 0, "`ttl` must be more than 0 and at most 3,155,760,000 seconds"),
    ],
    ids=["empty key", "long key", "zero ttl"],
)
def test_error_names_broken_limit(check, given, message):
    with pytest.raises(EntryFault) as raised:
        check(given)
    assert str(raised.value) == message


@pytest.mark.parametrize(("key", "suggests_str"), [(7, True), (None, False)])
def test_non_string_key_error_suggests_str_except_for_none(key, suggests_str):
    with pytest.raises(EntryFault, match="must be a string") as raised:
        checked_key(key)
    assert ("str()" in str(raised.value)) == suggests_str
