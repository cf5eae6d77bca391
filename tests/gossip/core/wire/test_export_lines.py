"""The errors for invalid lines of an export file."""

import pytest

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.wire.export_lines import MAX_UNKNOWN_FIELDS, check_names, decode_line


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (b'{"version":1,"value":1}', "`key` must be a text of 1 to 512 bytes"),
        (b'{"key":5,"version":1,"value":1}', "`key` must be a text of 1 to 512 bytes"),
        (b'{"key":"k","version":1}', "neither `value` nor `deleted`"),
        (b'{"key":"k","version":1,"deleted":false}', "neither `value` nor `deleted`"),
        (b'{"key":"k","version":1,"valeu":1}', "`valeu` isn't a field of an entry"),
        (b'{"key":"k"', "isn't a valid JSON object"),
        (b"[]", "isn't a valid JSON object"),
    ],
)
def test_invalid_line_raises_error_with_cause(line, message):
    with pytest.raises(EntryFault, match=message):
        decode_line(line, Limits())


@pytest.mark.parametrize(("field", "value"), [(b'"value":1', b"1"), (b'"deleted":true', None)])
def test_line_with_value_or_deleted_is_decoded(field, value):
    assert decode_line(b'{"key":"k","version":1,%b}' % field, Limits()).raw == value


def test_number_of_unknown_fields_is_limited():
    names = [f"zz{number}" for number in range(MAX_UNKNOWN_FIELDS)]
    check_names(names)
    with pytest.raises(EntryFault, match="`zzz` isn't a field"):
        check_names([*names, "zzz"])


def test_strict_check_rejects_any_unknown_field():
    check_names(["key", "value"], strict=True)
    with pytest.raises(EntryFault, match="`zzz` isn't a field"):
        check_names(["key", "zzz"], strict=True)
