"""Lengths of time in log and health messages."""

import pytest

from gossip.core.helpers.durations import describe_duration


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.5, "0.5 seconds"),
        (1, "1 second"),
        (90, "90 seconds"),
        (119.9, "2 minutes"),
        (9_000, "2.5 hours"),
        (86_400, "24 hours"),
        (259_199.99, "3 days"),
    ],
)
def test_duration_uses_unit_that_suits_its_size(seconds, text):
    assert describe_duration(seconds) == text
