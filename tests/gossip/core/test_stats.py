"""Copies of a `MemberView` are complete and independent."""

from copy import deepcopy

import pytest

from gossip.core.stats import MemberView
from tests.support.core.frames import record


@pytest.mark.parametrize("forgotten", [False, True])
def test_deep_copy_of_member_is_equal_and_shares_no_tags(forgotten):
    described = record("a", tags={"role": "web"})
    view = MemberView(
        record=described, status="inactive", heartbeat_count=0, linked=False, forgotten=forgotten
    )
    copy = deepcopy(view)
    assert copy == view
    assert copy.tags is not view.tags
