"""Tests for the quota's limits, and for how long a node remembers rejecting a peer's entry."""

from random import Random

import pytest

from gossip.core.errors import WriteRefused
from gossip.core.health import by_kind
from gossip.core.machine.context import Context
from gossip.core.machine.events import Instant
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.replication.quota import Quota
from tests.support.core.core_harness import config

ENTRY = Entry("key", 1, b"1")


@pytest.fixture
def context() -> Context:
    return Context(config(), Random(0))


def filled(context: Context, values: int, tombstones: int = 0) -> Quota:
    """Return a quota of 1,000 bytes, with the given bytes already used by values and tombstones."""
    state = StateMap()
    state.size, state.tombstone_size = values + tombstones, tombstones
    quota = Quota(context, state)
    quota.limit = 1000
    return quota


@pytest.mark.parametrize(("tombstones", "advice"), [(100, "Delete keys"), (900, "Wait until")])
def test_pending_writes_count_against_quota(context: Context, tombstones: int, advice: str) -> None:
    quota = filled(context, min(900, 1400 - tombstones), tombstones)
    quota.check_write("k", 1, pending=99)
    with pytest.raises(WriteRefused, match=advice):
        quota.check_write("k", 1, pending=100)


@pytest.mark.parametrize(("values", "tombstones"), [(1400, 100), (650, 1000)])
def test_peer_entries_may_exceed_quota_by_margin(
    context: Context, values: int, tombstones: int
) -> None:
    quota = filled(context, values, tombstones)
    assert quota.try_admit(ENTRY, 100)
    assert not quota.has_shortfall
    assert not quota.try_admit(ENTRY, 101)
    assert quota.has_shortfall


def test_node_over_quota_accepts_only_updates_that_add_no_bytes(context: Context) -> None:
    quota = filled(context, 2000)
    quota.check_write("k", 0, pending=0)
    assert quota.try_admit(ENTRY, 0)
    assert not quota.try_admit(ENTRY, 1)


@pytest.mark.parametrize(
    ("values", "cut_off", "kept"), [(999, False, False), (999, True, True), (1000, False, True)]
)
def test_missing_entries_flag_clears_after_two_minutes_unless_node_is_full_or_isolated(
    context: Context, values: int, cut_off: bool, kept: bool
) -> None:
    quota = filled(context, values)
    quota.try_admit(ENTRY, 1000)
    for seconds in (119.0, 120.0):
        context.now = Instant(seconds, 0)
        quota.tick(cut_off=cut_off)
    assert context.sync_status.shortfall == kept


@pytest.mark.parametrize("complete", [False, True])
def test_restarted_node_remembers_quota_rejections_only_if_initial_sync_had_finished(
    context: Context, complete: bool
) -> None:
    context.remember(shortfall=True, complete=complete)
    quota = filled(context, 0)
    quota.start()
    assert quota.has_shortfall == complete


@pytest.mark.parametrize(("values", "tombstones"), [(800, 0), (100, 1100)])
def test_health_warns_at_80_percent_of_quota(
    context: Context, values: int, tombstones: int
) -> None:
    assert "quota" not in by_kind(filled(context, values - 1, tombstones).reasons())
    assert "80%" in by_kind(filled(context, values, tombstones).reasons())["quota"]


def test_missing_entries_flag_from_before_restart_clears_when_peer_has_same_data(
    context: Context,
) -> None:
    context.remember(shortfall=True, complete=True)
    quota = filled(context, 0)
    quota.start()
    quota.on_equal_peer()
    assert not quota.has_shortfall


def test_node_over_quota_clears_missing_entries_flag_after_two_minutes_if_peer_has_same_data(
    context: Context,
) -> None:
    quota = filled(context, 1500)
    quota.try_admit(ENTRY, 1)
    for seconds, lacks in (119.0, True), (120.0, False):
        context.now = Instant(seconds, 0)
        quota.tick(cut_off=False)
        quota.on_equal_peer()
        assert quota.has_shortfall == lacks


def test_old_tombstones_may_use_quarter_of_quota(context: Context) -> None:
    assert filled(context, 0).for_old_tombstones == 250


def test_default_quota_grows_to_fit_existing_data_only_on_first_start_after_upgrade() -> None:
    context = Context(config(max_state_is_default=True), Random(0))
    for values in (2000, 2900):
        quota = filled(context, values)
        quota.start()
        assert quota.limit == 3000
