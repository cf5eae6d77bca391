"""The in-memory node turns a test's changes into the same notifications as a real node."""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView
from gossip.testing.engine import diff_entries, diff_members


def views(status: str | None) -> dict[str, MemberView]:
    if status is None:
        return {}
    record = PeerRecord(node_id="b")
    return {"b": MemberView(record=record, status=status, heartbeat_count=0, linked=False)}


@pytest.mark.parametrize(
    ("was", "is_now", "expected"),
    [
        (None, "active", NoticeKind.PEER_JOINED),
        ("lost", "active", NoticeKind.PEER_JOINED),
        ("suspected", "active", NoticeKind.PEER_REFUTED),
        ("active", "suspected", NoticeKind.PEER_SUSPECTED),
        ("active", "inactive", NoticeKind.PEER_LEFT),
        ("suspected", "lost", NoticeKind.PEER_REMOVED),
        ("active", None, NoticeKind.PEER_REMOVED),
        ("active", "active", None),
        (None, "inactive", None),
        ("inactive", "lost", None),
    ],
)
def test_diff_members_returns_matching_event_for_each_status_change(
    was: str | None, is_now: str | None, expected: NoticeKind | None
) -> None:
    assert [notice.kind for notice in diff_members(views(was), views(is_now))] == [expected] * bool(
        expected
    )


def test_diff_entries_returns_only_changed_and_deleted_entries() -> None:
    same, old, new, gone = (Entry(key, 1, b"1") for key in ("same", "k", "k", "gone"))
    new = Entry("k", 2, b"2")
    before = {entry.key: entry for entry in (same, old, gone, Entry("tombstone", 1, None))}
    after = {entry.key: entry for entry in (same, new)}
    assert list(diff_entries(before, after)) == [Entry("gone", 1, None), new]
