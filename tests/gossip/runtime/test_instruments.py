"""Tests the histogram of durations."""

import pytest

from gossip.runtime.instruments import Histogram


def test_histogram_buckets_are_cumulative_with_inclusive_bounds() -> None:
    histogram = Histogram((0.1, 1.0))
    for seconds in (0.05, 0.1, 0.2, 5.0):
        histogram.observe(seconds)
    observed = histogram.read()
    assert (observed.bounds, observed.counts) == ((0.1, 1.0), (2, 3, 4))
    assert observed.sum == pytest.approx(5.35)


def test_histogram_snapshot_is_unaffected_by_later_observations() -> None:
    histogram = Histogram()
    before = histogram.read()
    histogram.observe(1.0)
    assert (before.counts[-1], before.sum) == (0, 0.0)
