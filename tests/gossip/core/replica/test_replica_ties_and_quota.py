"""Tests for a local write that ties with a peer's, and for entries that exceeded the quota."""

import pytest

from gossip.core.machine.events import Started
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from tests.support.core.core_harness import Subject, commits, stored
from tests.support.core.frames import WALL, record, sync
from tests.support.core.member_table import quiet


def test_local_write_that_wins_version_tie_is_republished_for_legacy_peer():
    subject = Subject()
    subject.legacy(1, "p")
    request, effects = subject.begin("k", b"1")
    [ours] = commits(effects)
    rivals = (Entry("k", ours.version, b"%d" % number) for number in range(2, 1_000))
    subject.receive(1, sync("p", next(filter(ours.supersedes, rivals))))
    [republished] = stored(subject.commit(request))
    assert republished.version == ours.version + 1
    assert republished.raw == b"1"


@pytest.mark.parametrize(
    ("lost_member", "peer", "kept"),
    [(True, False, True), (True, True, False), (False, False, False)],
)
def test_quota_shortfall_outlasts_two_minutes_only_if_all_members_are_unreachable(
    lost_member, peer, kept
):
    subject = quiet(started=False)
    members = (record("x"),) if lost_member else ()
    subject.handle(Started(WALL, members, SyncStatus(shortfall=True)))
    if peer:
        subject.joined(1, "a")
    subject.wait(125.0)
    assert subject.node._context.sync_status.shortfall == kept
