"""Merging entries from peers, and pushing entries to peers."""

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.events import LinkBlocked, LinkId, LinkWritable, Started
from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.spread.broadcast import PAGE
from tests.support.core.core_harness import (
    Subject,
    closed,
    commits,
    hops,
    mesh,
    pushed,
    pushes,
    replies,
    sent,
    stored,
)
from tests.support.core.frames import (
    WALL,
    entry,
    exchange,
    heartbeat,
    message,
    parts,
    record,
    row,
    sync,
    wire,
)
from tests.support.core.member_table import DAY, GONE, deliver_rows, later, quiet

# Entries from peers


def test_new_entries_are_merged_stored_and_counted() -> None:
    subject = mesh()
    effects = subject.receive(1, sync("a", entry("k", 2), entry("l", 1, None)))
    assert stored(effects) == [entry("k", 2), entry("l", 1, None)]
    assert stored(subject.receive(1, sync("a", entry("k", 1), entry("l", 1, None)))) == []
    assert (subject.node.stats.entries_applied, subject.node.stats.entries_stale) == (2, 2)
    assert subject.node.overview(subject.now).version == 2


@pytest.mark.parametrize("deleted", [{}, {"deleted": True}, {"deleted": False}])
def test_a_received_entry_without_a_value_deletes_its_key(deleted: dict[str, bool]) -> None:
    subject = mesh()
    subject.hold(entry(version=1))
    subject.receive(1, message("gossip", "a", {"key": "k", "version": 2} | deleted))
    held = subject.node.get("k")
    assert held is not None
    assert held.deleted


# Entries from the future


DAYS = 3 * 86_400_000


@pytest.mark.parametrize("value", [b"2", None])
def test_entry_with_future_version_is_readable_and_can_be_overwritten(value: bytes | None) -> None:
    subject = mesh()
    effects = subject.receive(1, sync("a", entry("k", WALL + DAYS)))
    assert (subject.value("k"), pushed(effects, 2)) == (b"1", ["k"])
    subject.write("k", value)
    subject.receive(1, sync("a", entry("k", WALL + DAYS)))
    assert subject.value("k") == value


def test_version_is_rejected_only_beyond_maximum_future_offset() -> None:
    subject = mesh()
    last = subject.wall + MAX_VERSION_LEAD
    effects = subject.receive(1, sync("a", entry("last", last), entry("beyond", last + 1)))
    assert [each.key for each in stored(effects)] == ["last"]


@pytest.mark.parametrize("skew", [-DAYS, DAYS])
def test_clock_jump_does_not_change_stored_versions(skew: int) -> None:
    subject = Subject()
    subject.write("k", b"1")
    subject.write("gone", None)
    before = list(subject.node.entries())
    subject.skew = skew
    assert stored(subject.wait(120.0)) == []
    assert list(subject.node.entries()) == before


def test_health_reports_keys_with_future_versions_until_deleted() -> None:
    subject = mesh()
    subject.receive(1, sync("a", entry("k", WALL + DAYS), entry("near", WALL + 60_000)))
    [reason] = subject.reasons()
    assert reason.startswith("future: A node whose clock was far ahead wrote 'k'. ")
    subject.write("k", None)
    assert subject.reasons() == ()


# Damaged rows


def damaged() -> Subject:
    subject = Subject(started=False)
    subject.handle(Started(WALL, damaged=("k",)))
    return subject


def test_damaged_key_is_reported_as_damaged_while_other_keys_are_served() -> None:
    subject = damaged()
    assert (subject.node.why_key_may_exist("k"), subject.node.why_key_may_exist("other")) == (
        "damaged",
        None,
    )
    assert not subject.node.catching_up
    assert list(subject.node.entries()) == []
    assert [reply.refused for reply in replies(subject.begin("k", b"2", Absent())[1])] == [
        "damaged"
    ]
    [reason] = subject.reasons()
    assert reason.startswith("damaged: The stored data of 'k' is corrupt.")
    assert subject.reasons()[0].startswith("damaged: The stored data of 'k' is corrupt. ")


@pytest.mark.parametrize("value", [b"2", None])
def test_a_write_replaces_a_damaged_key(value: bytes | None) -> None:
    subject = damaged()
    subject.write("k", value)
    assert (subject.node.why_key_may_exist("k"), subject.reasons()) == (None, ())


def test_damaged_key_is_repaired_by_entry_received_from_peer() -> None:
    subject = damaged()
    subject.joined(1, "a")
    assert stored(subject.receive(1, sync("a", entry("k")))) == [entry("k")]
    assert (subject.node.why_key_may_exist("k"), subject.reasons()) == (None, ())


# Pushes


def test_a_write_is_pushed_once_on_every_link() -> None:
    subject = mesh(3)
    effects = subject.write("k", b"1")
    for link in (1, 2, 3):
        assert pushed(effects, link) == ["k"]
        assert hops(effects, link) == [0]


def test_simultaneous_writes_share_one_frame() -> None:
    subject = mesh(1)
    assert pushed(subject.write("first", b"1")) == ["first"]
    for key in ("a", "b", "a", "c"):
        assert pushed(subject.write(key, b"2")) == []
    effects = subject.wait(0.003)
    assert len(sent(effects)) == 1
    assert pushed(effects) == ["b", "a", "c"]


def test_write_burst_is_batched_and_later_write_is_pushed_immediately() -> None:
    subject = Subject()
    for link in range(1, 20):
        subject.joined(link, f"peer-{link}")
    subject.wait(0.1)
    effects = []
    for number in range(200):
        effects += subject.write(f"key {number}", b"1") + subject.wait(0.005)
    effects += subject.wait(0.05)
    assert pushed(effects, 1) == [f"key {number}" for number in range(200)]
    assert len(pushes(effects, 1)) < 30
    assert pushed(subject.wait(0.05) + subject.write("later", b"1"), 1) == ["later"]


def test_peers_are_asked_to_forward_a_write_while_some_member_is_not_connected() -> None:
    subject = mesh(3)
    subject.lose(3)
    effects = subject.write("k", b"1")
    assert hops(effects, 1) == [5]
    subject.joined(4, "c")
    subject.wait(0.1)
    assert hops(subject.write("l", b"1"), 1) == [0]


def test_departed_member_does_not_cause_writes_to_be_forwarded_in_full_mesh() -> None:
    subject = mesh(2)
    deliver_rows(subject, row(later("b", left=WALL + GONE)), link=2)
    subject.lose(2)
    assert hops(subject.write("k", b"1"), 1) == [0]


def eager_mesh() -> Subject:
    """Return a node with three peers, which have all asked it to forward entries to them."""
    subject = mesh(3)
    for link in 1, 2, 3:
        subject.receive(link, exchange("", "eager", chosen=True))
    return subject


def test_entry_is_forwarded_with_one_less_hop_except_to_sender() -> None:
    subject = eager_mesh()
    effects = subject.receive(1, sync("a", entry(), hops=3))
    assert pushed(effects, 1) == []
    assert hops(effects, 2) == hops(effects, 3) == [2]


def test_entry_with_zero_hops_is_not_forwarded() -> None:
    subject = mesh(3)
    assert pushed(subject.receive(1, sync("a", entry(), hops=0))) == []


@pytest.mark.parametrize("invalid", [None, 256, -1, True, "3", 1.5])
def test_entry_with_invalid_hops_is_forwarded_like_new_write(invalid: object) -> None:
    subject = eager_mesh()
    effects = subject.receive(1, sync("a", entry(), hops=invalid))
    assert pushed(effects, 1) == []
    assert hops(effects, 2) == hops(effects, 3) == [0]


def test_only_new_entries_are_forwarded() -> None:
    subject = mesh(2)
    subject.hold(entry("known", 2))
    effects = subject.receive(1, sync("a", entry("known", 1), entry("known", 2), entry("new")))
    assert pushed(effects, 2) == ["new"]
    assert pushed(subject.receive(2, sync("b", entry("new"), hops=3)), 1) == []


def test_entry_from_legacy_node_is_forwarded_to_all_other_peers() -> None:
    subject = mesh(1)
    subject.legacy(2, "p")
    subject.legacy(3, "q")
    subject.wait(0.1)
    effects = subject.receive(2, message("gossip", "p", wire(entry("theirs")), 5))
    assert pushed(effects, 2) == []
    assert pushed(effects, 1) == pushed(effects, 3) == ["theirs"]
    assert hops(effects, 1) == [0]


# Blocked links


def test_blocked_connection_receives_no_data_until_writable() -> None:
    subject = mesh(2)
    subject.handle(LinkBlocked(LinkId(1)))
    effects = subject.write("k", b"1") + subject.wait(0.1)
    effects += subject.write("l", b"1") + subject.write("k", b"2") + subject.wait(0.1)
    assert pushed(effects, 1) == []
    assert pushed(effects, 2) == ["k", "l", "k"]
    effects = subject.handle(LinkWritable(LinkId(1)))
    assert pushed(effects, 1) == ["l", "k"]
    [array] = sent(effects, 1)
    assert [each["value"] for each in array["data"]] == [1, 2]


@pytest.mark.parametrize("limits", [{"outbox_entries": 2}, {"outbox_bytes": 250}])
def test_a_blocked_link_with_too_much_waiting_data_is_closed(limits: dict[str, int]) -> None:
    subject = mesh(2, limits=Limits(**limits))
    subject.handle(LinkBlocked(LinkId(1)))
    effects = subject.write("k1", b"1") + subject.write("k2", b"1") + subject.wait(0.1)
    assert closed(effects) == {}
    assert closed(subject.write("k3", b"1") + subject.wait(0.1)) == {1: 4413}
    assert pushed(subject.write("k4", b"1") + subject.wait(0.1), 2) == ["k4"]


def test_a_link_that_stays_blocked_is_closed() -> None:
    subject = mesh(2, limits=Limits(blocked_for=5.0))
    subject.handle(LinkBlocked(LinkId(1)))
    assert closed(subject.wait(4.0)) == {}
    assert closed(subject.wait(2.0)) == {1: 4413}


# Legacy nodes


def test_single_write_is_pushed_as_gossip_to_non_legacy_and_as_sync_to_legacy_peer() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.legacy(2, "p")
    effects = subject.write("first", b"1") + subject.wait(0.1) + subject.write("last", b"1")
    assert [frame["type"] for frame in pushes(effects, 1)] == ["gossip"] * 2
    assert [frame["type"] for frame in pushes(effects, 2)] == ["sync"] * 2
    [gossip] = [frame for frame in sent(subject.wait(15), 2) if frame["type"] == "gossip"]
    assert (gossip["data"]["key"], gossip["ttl"]) == ("last", 0)


def test_a_legacy_node_that_joins_gets_the_whole_state_in_pages() -> None:
    subject = Subject(limits=Limits(slice_entries=4))
    subject.hold(*(entry(f"{number:02}") for number in range(10)), entry("gone", 1, None))
    effects = subject.legacy(1, "p")
    assert pushed(effects, 1) == [*(f"{number:02}" for number in range(10)), "gone"]
    assert len([frame for frame in sent(effects, 1) if frame["type"] == "sync"]) == 3
    assert hops(effects, 1) == ["fresh"] * 3


def test_successive_gossip_rounds_resend_every_entry_to_legacy_node() -> None:
    subject = Subject()
    keys = [f"{number:02}" for number in range(50)]
    subject.hold(*map(entry, keys))
    # The legacy node first receives all the data when it joins.
    assert pushed(subject.legacy(1, "p"), 1) == keys
    seen: list[str] = []
    for _ in range(8):
        subject.receive(1, heartbeat("p", ttl=1))
        seen += pushed(subject.wait(5.0), 1)
    assert seen == keys * 2


@pytest.mark.parametrize(("size", "sent_each"), [(8_000, 3), (9_000, 2), (100_000, 1)])
def test_gossip_round_sends_limited_number_of_bytes_to_legacy_node(
    size: int, sent_each: int
) -> None:
    subject = Subject()
    value = b'"' + b"x" * size + b'"'
    subject.hold(*(Entry(f"{number}", 1, value) for number in range(5)))
    subject.legacy(1, "p")
    subject.wait(5.0)
    assert len(pushed(subject.wait(5.0), 1)) == sent_each


def test_a_page_with_the_largest_entry_fits_a_frame() -> None:
    limits = Limits()
    name = "\x01" * limits.node_id
    largest = Entry("\x01" * limits.key, 1, b'"%b"' % (b"x" * (limits.value - 2)), origin=name)
    together = []
    for filler in (PAGE - 200, PAGE - 100, PAGE, PAGE + 500):
        subject = Subject(limits=limits, node_id=name)
        # The key "3" sorts before the largest entry's key in hash order.
        subject.hold(Entry("3", 1, b'"%b"' % (b"x" * filler)), largest)
        subject.joined(1, "a")
        everything = exchange("a", "page-req", ranges=parts())
        [page] = sent(subject.receive(1, everything), 1)
        together.append(len(page["data"]["entries"]) == 2)
    # `Subject` asserts that every frame fits. Make sure that the cases cover both sides of the page
    # limit.
    assert together == [True, True, False, False]


@pytest.mark.parametrize(("version", "warnings"), [(WALL, 0), (WALL + 365 * DAY, 1)])
def test_health_warns_about_stored_entry_with_version_in_future(version, warnings):
    subject = Subject()
    subject.hold(entry(version=version))
    assert sum("far ahead" in reason for reason in subject.reasons()) == warnings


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
