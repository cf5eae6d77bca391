"""The conversion and refusal of the numeric arguments `copies`, `limit` and `ttl`."""

import math
import sys
from datetime import timedelta

import pytest

from gossip.core.errors import EntryFault
from gossip.services.validation import LIMITS, LONGEST_TTL, checked_copies, checked_limit, lifetime


@pytest.mark.parametrize("copies", [1, 2.0, LIMITS.members])
def test_whole_number_of_copies_is_accepted_as_integer(copies):
    checked = checked_copies(copies)
    assert checked == copies
    assert type(checked) is int


@pytest.mark.parametrize("copies", [0, 2.5, math.inf, True, "2", LIMITS.members + 1])
def test_invalid_number_of_copies_is_refused(copies):
    with pytest.raises(EntryFault, match="`copies` must be an integer from 1"):
        checked_copies(copies)


@pytest.mark.parametrize(("limit", "message"), [("1", "an integer, not str"), (-1, "negative")])
def test_invalid_limit_is_refused(limit, message):
    with pytest.raises(EntryFault, match=message):
        checked_limit(limit)


@pytest.mark.parametrize(("limit", "checked"), [(0, 0), (10**30, sys.maxsize)])
def test_limit_ranges_from_zero_to_largest_size(limit, checked):
    assert checked_limit(limit) == checked


@pytest.mark.parametrize(("ttl", "milliseconds"), [(1e-9, 1), (LONGEST_TTL, LONGEST_TTL * 1000)])
def test_ttl_ranges_from_one_millisecond_to_longest_ttl(ttl, milliseconds):
    assert lifetime(ttl) == milliseconds


@pytest.mark.parametrize(
    ("ttl", "message"),
    [(10**400, "at most"), ("1", r"float\(\)"), (timedelta(1), "total_seconds")],
    ids=["huge", "string", "timedelta"],
)
def test_invalid_ttl_is_refused(ttl, message):
    with pytest.raises(EntryFault, match=message):
        lifetime(ttl)
