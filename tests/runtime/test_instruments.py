"""Durations counted by upper bounds."""

import pytest

from gossip.runtime.instruments import Histogram


def test_a_duration_counts_in_every_bucket_with_a_bound_no_lower() -> None:
    histogram = Histogram((0.1, 1.0))
    for seconds in (0.05, 0.1, 0.2, 5.0):
        histogram.observe(seconds)
    observed = histogram.read()
    assert (observed.bounds, observed.counts) == ((0.1, 1.0), (2, 3, 4))
    assert observed.sum == pytest.approx(5.35)


def test_later_durations_do_not_change_an_earlier_reading() -> None:
    histogram = Histogram()
    before = histogram.read()
    histogram.observe(1.0)
    assert (before.counts[-1], before.sum) == (0, 0.0)
