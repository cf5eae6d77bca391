"""Merging entries from peers, and pushing entries to peers."""

import pytest

from gossip.core.events import LinkBlocked, LinkId, LinkWritable, Started
from gossip.core.limits import Limits
from gossip.core.replica.broadcast import PAGE
from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import MOST_AHEAD, Entry
from tests.support.core import Subject, closed, hops, mesh, pushed, pushes, replies, sent, stored
from tests.support.frames import (
    WALL,
    entry,
    exchange,
    heartbeat,
    message,
    parts,
    row,
    sync,
    wire,
)
from tests.support.members import GONE, deliver_rows, later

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
def test_an_entry_from_the_future_is_shown_and_replaced_like_any_other(value: bytes | None) -> None:
    subject = mesh()
    effects = subject.receive(1, sync("a", entry("k", WALL + DAYS)))
    assert (subject.value("k"), pushed(effects, 2)) == (b"1", ["k"])
    subject.write("k", value)
    subject.receive(1, sync("a", entry("k", WALL + DAYS)))
    assert subject.value("k") == value


def test_only_a_version_beyond_every_clock_is_refused() -> None:
    subject = mesh()
    last = subject.wall + MOST_AHEAD
    effects = subject.receive(1, sync("a", entry("last", last), entry("beyond", last + 1)))
    assert [each.key for each in stored(effects)] == ["last"]


@pytest.mark.parametrize("skew", [-DAYS, DAYS])
def test_no_clock_makes_a_node_rewrite_a_version(skew: int) -> None:
    subject = Subject()
    subject.write("k", b"1")
    subject.write("gone", None)
    before = list(subject.node.entries())
    subject.skew = skew
    assert stored(subject.wait(120.0)) == []
    assert list(subject.node.entries()) == before


def test_health_names_values_from_the_future_until_they_are_deleted() -> None:
    subject = mesh()
    subject.receive(1, sync("a", entry("k", WALL + DAYS), entry("near", WALL + 60_000)))
    [reason] = subject.reasons()
    assert reason.startswith("future: 'k': ")
    subject.write("k", None)
    assert subject.reasons() == ()


# Damaged rows


def damaged() -> Subject:
    subject = Subject(started=False)
    subject.handle(Started(WALL, damaged=("k",)))
    return subject


def test_a_damaged_key_is_neither_absent_nor_deleted_and_the_node_serves() -> None:
    subject = damaged()
    assert (subject.node.unsure("k"), subject.node.unsure("other")) == ("damaged", None)
    assert not subject.node.catching_up
    assert list(subject.node.entries()) == []
    assert [reply.refused for reply in replies(subject.begin("k", b"2", Absent())[1])] == [
        "damaged"
    ]
    assert subject.reasons() == ("damaged: 'k': the stored rows failed their check",)


@pytest.mark.parametrize("value", [b"2", None])
def test_a_write_replaces_a_damaged_key(value: bytes | None) -> None:
    subject = damaged()
    subject.write("k", value)
    assert (subject.node.unsure("k"), subject.reasons()) == (None, ())


def test_the_entry_of_a_peer_replaces_a_damaged_key() -> None:
    subject = damaged()
    subject.joined(1, "a")
    assert stored(subject.receive(1, sync("a", entry("k")))) == [entry("k")]
    assert (subject.node.unsure("k"), subject.reasons()) == (None, ())


# Pushes


def test_a_write_is_pushed_once_on_every_link() -> None:
    subject = mesh(3)
    effects = subject.write("k", b"1")
    for link in (1, 2, 3):
        assert pushed(effects, link) == ["k"]
        assert hops(effects, link) == [0]


def test_writes_of_the_same_moment_share_a_frame() -> None:
    subject = mesh(1)
    assert pushed(subject.write("first", b"1")) == ["first"]
    for key in ("a", "b", "a", "c"):
        assert pushed(subject.write(key, b"2")) == []
    effects = subject.wait(0.003)
    assert len(sent(effects)) == 1
    assert pushed(effects) == ["b", "a", "c"]


def test_a_long_burst_to_many_peers_travels_in_few_frames_and_a_later_write_at_once() -> None:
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


def test_a_node_that_lacks_a_link_to_a_member_pushes_with_hops() -> None:
    subject = mesh(3)
    subject.lose(3)
    effects = subject.write("k", b"1")
    assert hops(effects, 1) == [5]
    subject.joined(4, "c")
    subject.wait(0.1)
    assert hops(subject.write("l", b"1"), 1) == [0]


def test_a_member_that_left_requires_no_hops() -> None:
    subject = mesh(2)
    deliver_rows(subject, row(later("b", left=WALL + GONE)), link=2)
    subject.lose(2)
    assert hops(subject.write("k", b"1"), 1) == [0]


def test_an_entry_is_passed_on_with_one_hop_less_but_not_to_its_sender() -> None:
    subject = mesh(3)
    effects = subject.receive(1, sync("a", entry(), hops=3))
    assert pushed(effects, 1) == []
    assert hops(effects, 2) == hops(effects, 3) == [2]


def test_an_entry_without_hops_left_is_not_passed_on() -> None:
    subject = mesh(3)
    assert pushed(subject.receive(1, sync("a", entry(), hops=0))) == []


@pytest.mark.parametrize("invalid", [None, 256, -1, True, "3", 1.5])
def test_an_entry_without_valid_hops_is_passed_on_like_a_new_write(invalid: object) -> None:
    subject = mesh(3)
    effects = subject.receive(1, sync("a", entry(), hops=invalid))
    assert pushed(effects, 1) == []
    assert hops(effects, 2) == hops(effects, 3) == [0]


def test_only_new_entries_are_passed_on() -> None:
    subject = mesh(2)
    subject.hold(entry("known", 2))
    effects = subject.receive(1, sync("a", entry("known", 1), entry("known", 2), entry("new")))
    assert pushed(effects, 2) == ["new"]
    assert pushed(subject.receive(2, sync("b", entry("new"), hops=3)), 1) == []


def test_an_entry_of_a_legacy_node_goes_to_all_peers_but_that_node() -> None:
    subject = mesh(1)
    subject.legacy(2, "p")
    subject.legacy(3, "q")
    subject.wait(0.1)
    effects = subject.receive(2, message("gossip", "p", wire(entry("theirs")), 5))
    assert pushed(effects, 2) == []
    assert pushed(effects, 1) == pushed(effects, 3) == ["theirs"]
    assert hops(effects, 1) == [0]


# Blocked links


def test_a_blocked_link_gets_no_data_until_it_drains() -> None:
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


def test_one_write_is_a_gossip_but_a_legacy_node_gets_a_sync_first() -> None:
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


def test_rounds_send_every_entry_to_a_legacy_node_in_turn() -> None:
    subject = Subject()
    keys = [f"{number:02}" for number in range(50)]
    subject.hold(*map(entry, keys))
    # The whole state, which it gets when it joins, comes first.
    assert pushed(subject.legacy(1, "p"), 1) == keys
    seen: list[str] = []
    for _ in range(8):
        subject.receive(1, heartbeat("p", ttl=1))
        seen += pushed(subject.wait(5.0), 1)
    assert seen == keys * 2


@pytest.mark.parametrize(("size", "sent_each"), [(8_000, 3), (9_000, 2), (100_000, 1)])
def test_a_round_sends_a_legacy_node_a_limited_number_of_bytes(size: int, sent_each: int) -> None:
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
        # This key comes before the other one.
        subject.hold(Entry("3", 1, b'"%b"' % (b"x" * filler)), largest)
        subject.joined(1, "a")
        everything = exchange("a", "page-req", ranges=parts())
        [page] = sent(subject.receive(1, everything), 1)
        together.append(len(page["data"]["entries"]) == 2)
    # `Subject` checks the length of the frames on both sides of the limit.
    assert together == [True, True, False, False]
