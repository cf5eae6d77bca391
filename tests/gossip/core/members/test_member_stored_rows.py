"""Reading the membership entry that was saved with a member."""

import pytest

from gossip.core.roster.member import read_stored
from tests.support.core.frames import WALL, record


@pytest.mark.parametrize("saved", [None, "{damaged"])
def test_member_without_readable_entry_keeps_only_descriptor(saved):
    row, descriptor = read_stored(record("a", last_seen=WALL, row=saved))
    assert row is None
    assert descriptor == record("a")
