"""The validation of a tag's value."""

import pytest

from gossip.core.errors import EntryFault
from gossip.core.roster.tags import checked_value


@pytest.mark.parametrize(
    ("value", "message"), [("cut \ud83d", "not valid Unicode"), (5, "string, not int")], ids=ascii
)
def test_invalid_tag_value_raises_error_with_cause(value, message):
    with pytest.raises(EntryFault, match=message):
        checked_value(value)
