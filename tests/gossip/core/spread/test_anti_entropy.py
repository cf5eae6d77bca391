"""Tests for anti-entropy: comparing root hashes, and pulling the entries that differ."""

from base64 import b64decode
from collections.abc import Iterable
from functools import cache
from hashlib import sha256
from itertools import count, islice
from typing import Any

import pytest

from gossip.core.fields import RANGE, to_json, unpack
from gossip.core.limits import Limits
from gossip.core.machine.effects import ScheduleResume
from gossip.core.machine.events import FrameReceived, LinkBlocked, LinkId, LinkWritable
from gossip.core.replica.digests import CELLS, PARTS, element_of
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.spread import anti_entropy
from gossip.core.wire.messages import MAX_HELD_IDS
from tests.support.core.core_harness import Subject, kinds, pushed, sent, stored
from tests.support.core.core_pair import LINK, Pair
from tests.support.core.frames import (
    WALL,
    Frame,
    entry,
    exchange,
    join,
    packed,
    page,
    parts,
    root,
    row,
    state_of,
    sync,
)
from tests.support.core.member_table import deliver_rows

COMMON = [Entry(f"key {number:05}", 1, b"1") for number in range(3_000)]
ENTRIES = tuple(sorted(COMMON[:5], key=element_of))
"""Five entries, sorted in the order in which a pull receives them."""


LAST = packed([2**64 - 1])


def part_of(element: int) -> int:
    return element >> 56


def entries(keys: Iterable[int], version: int) -> list[Entry]:
    return [Entry(f"key {number:05}", version, b"1") for number in keys]


def root_of(*entries: Entry) -> Frame:
    computed = state_of(*entries).root
    return root(computed.n, int(computed.sum, 16))


def sketch(peer: str, *entries: Entry, theirs: Frame | None = None) -> Frame:
    """Return the `sketch` (set digest) frame of a peer that has these entries."""
    cells = packed(state_of(*entries).summary.sketch())
    return exchange(peer, "sketch", cells=cells, root=theirs or root_of(*entries))


@cache
def common_sketch() -> Frame:
    """Return the `sketch` frame of peer `a`, which has the entries in `COMMON`."""
    return sketch("a", *COMMON)


def joining(peer: str, **roots: Frame) -> Frame:
    """Return a `join` frame that contains these root hashes."""
    frame = join(peer)
    frame["data"] |= roots
    return frame


def root_answer(peer: str, theirs: Frame) -> Frame:
    """Return a root hash frame in which the peer says that it is our turn to pull."""
    return exchange(peer, "root", root=theirs, answer=True)


def pulling(**changes: Any) -> Subject:
    """Return a node that has requested the sketch of peer `a` on connection 1."""
    subject = Subject(**changes)
    subject.joined(1, "a")
    assert kinds(subject.receive(1, exchange("a", "root", root=root(90))), 1) == ["sketch-req"]
    return subject


def paging(**changes: Any) -> Subject:
    """Return a node that has requested the first page of entries from peer `a` on connection 1."""
    subject = pulling(**changes)
    assert requests(subject.receive(1, common_sketch())) == [None]
    return subject


def requests(effects: Any, link: int = 1) -> list[str | None]:
    """Return the `start` field of each page request. None means the first page."""
    exchanges = [frame["data"] for frame in sent(effects, link)]
    return [
        data.get("start")
        for data in exchanges
        if isinstance(data, dict) and data.get("x") == "page-req"
    ]


def at(entry: Entry) -> str:
    return packed([element_of(entry)])


# Root hashes


def test_equal_root_hashes_trigger_no_pull() -> None:
    subject = Subject()
    subject.hold(*ENTRIES)
    subject.joined(1, "a")
    same = root_of(*ENTRIES)
    for frame in (exchange("a", "round", root=same), exchange("a", "root", root=same)):
        assert sent(subject.receive(1, frame)) == []


def test_initiator_pulls_after_join_if_root_hashes_differ() -> None:
    subject = Subject()
    subject.reach(1, "ws://a.example/ws")
    assert kinds(subject.receive(1, joining("a", root=root(9))), 1) == ["eager", "sketch-req"]


def test_node_that_accepted_the_connection_does_not_pull_after_join() -> None:
    subject = Subject()
    subject.accept(1)
    assert kinds(subject.receive(1, joining("a", root=root(9))), 1) == ["join", "eager"]


def test_differing_membership_root_hash_in_join_triggers_membership_pull() -> None:
    subject = Subject()
    subject.reach(1, "ws://a.example/ws")
    _eager, asked = sent(subject.receive(1, joining("a", mroot=root(3))), 1)
    assert (asked["data"]["x"], asked["data"]["set"]) == ("sketch-req", "members")


def test_node_with_more_entries_asks_peer_to_pull_first() -> None:
    subject = Subject()
    subject.hold(*ENTRIES)
    subject.joined(1, "a")
    [answer] = sent(subject.receive(1, exchange("a", "root", root=root(2))), 1)
    assert answer["data"] == {"x": "root", "root": root_of(*ENTRIES), "answer": True}


def test_node_pulls_at_request_of_peer_even_if_peer_has_fewer_entries() -> None:
    subject = Subject()
    subject.hold(*ENTRIES)
    subject.joined(1, "a")
    assert sent(subject.receive(1, root_answer("a", root_of(*ENTRIES)))) == []
    assert kinds(subject.receive(1, root_answer("a", root(2)))) == ["sketch-req"]


def test_node_pulls_from_same_peer_at_most_once_per_interval() -> None:
    subject = paging()
    subject.receive(1, page("a"))
    assert kinds(subject.receive(1, root_answer("a", root(90))), 1) == []
    subject.wait(5.0)
    assert kinds(subject.receive(1, root_answer("a", root(90))), 1) == ["sketch-req"]


def test_root_hash_is_not_sent_to_peer_while_pulling_from_that_peer() -> None:
    subject = pulling(pull_timeout=60.0)
    assert "root" not in kinds(subject.wait(5.0), 1)


# Complete exchanges between two real nodes


def test_nodes_with_equal_data_exchange_only_root_hashes() -> None:
    pair = Pair(*COMMON[:10])
    pair.frames.clear()
    pair.round()
    assert {data["x"] for data in exchanges(pair)} == {"round"}


def test_only_differing_entries_are_transferred_once_each() -> None:
    pair = Pair(*COMMON)
    ours, theirs = entries([4_000], version=2), entries([5_000, 5_001], version=2)
    pair.differ(ours, theirs)
    pair.round()
    assert pair.equal
    assert sorted(pair.travelled) == sorted((e.key, e.version) for e in [*ours, *theirs])


def test_one_page_request_lists_hashes_of_all_local_entries_when_all_keys_differ() -> None:
    pair = Pair(*COMMON)
    pair.differ(entries(range(1_500), version=2), entries(range(1_500, 3_000), version=2))
    pair.round()
    assert pair.equal
    named = [len(unpack(b64decode(data["held"]))) for data in exchanges(pair, "page-req")]
    assert len(COMMON) <= max(named) < len(COMMON) + 100


@pytest.mark.parametrize("swapped", [False, True])
def test_nodes_converge_on_conflicting_values_with_same_version(swapped: bool) -> None:
    pair = Pair()
    sides = [[Entry("key", 5, b"1")], [Entry("key", 5, b"2")]]
    pair.differ(*(reversed(sides) if swapped else sides))
    pair.round(pair.ours)
    assert pair.equal


@pytest.mark.parametrize("swapped", [False, True])
def test_empty_node_receives_each_entry_once(swapped: bool) -> None:
    pair = Pair()
    sides = [[], COMMON[:1_200]]
    pair.differ(*(reversed(sides) if swapped else sides))
    pair.round(pair.ours)
    assert pair.equal
    assert len(pair.travelled) == 1_200


# Pulls


def test_page_request_covers_only_hash_ranges_that_differ() -> None:
    subject = Subject()
    subject.hold(*COMMON[:3])
    subject.joined(1, "a")
    subject.receive(1, root_answer("a", root(90)))
    changed = Entry(COMMON[0].key, 2, b"1")
    [asked] = sent(subject.receive(1, sketch("a", changed, COMMON[1])), 1)
    [number] = unpack(b64decode(asked["data"]["ranges"]), RANGE)
    assert number == part_of(element_of(changed)) << 8
    assert element_of(COMMON[0]) in unpack(b64decode(asked["data"]["held"]))


def test_pages_are_pulled_one_after_another() -> None:
    subject = paging()
    effects = subject.receive(1, page("a", *ENTRIES[:2], next=at(ENTRIES[2])))
    assert requests(effects) == [at(ENTRIES[2])]
    assert stored(effects) == list(ENTRIES[:2])
    assert requests(subject.receive(1, page("a", *ENTRIES[2:]))) == []
    assert set(subject.node.entries()) == set(ENTRIES)


def test_page_merged_in_several_chunks_is_fully_stored_and_next_page_is_requested() -> None:
    subject = paging(limits=Limits(slice_entries=2))
    effects = subject.receive(1, page("a", *ENTRIES, next=LAST))
    assert requests(effects) == [LAST]
    assert len(stored(effects)) == 5


def test_small_page_is_merged_immediately_without_deferring_work() -> None:
    """Deferred work would stop the driver from reading the next page until all work is done."""
    subject = paging(limits=Limits(slice_entries=len(ENTRIES)))
    frame = to_json(page("a", *ENTRIES, next=LAST))
    effects = subject.step(FrameReceived(LinkId(1), frame))
    assert requests(effects) == [LAST]
    assert ScheduleResume() not in effects


def test_pull_ends_when_page_cursor_does_not_advance() -> None:
    subject = paging()
    here = at(ENTRIES[2])
    assert requests(subject.receive(1, page("a", *ENTRIES[:2], next=here))) == [here]
    assert requests(subject.receive(1, page("a", ENTRIES[2], next=here))) == []
    assert subject.refused["pull-endless"] == 1


def test_pull_exceeding_time_limit_ends_and_next_peer_is_pulled() -> None:
    subject = paging(pull_longest=3.0)
    subject.joined(2, "b")
    subject.receive(2, root_answer("b", root(90)))
    assert requests(subject.receive(1, page("a", ENTRIES[0], next=packed([1])))) == [packed([1])]
    subject.wait(2.9)
    assert requests(subject.receive(1, page("a", ENTRIES[1], next=packed([2])))) == [packed([2])]
    subject.wait(0.1)
    effects = subject.receive(1, page("a", ENTRIES[2], next=packed([3])))
    assert (requests(effects), kinds(effects, 2)) == ([], ["sketch-req"])


def test_pull_from_silent_peer_times_out_and_next_peer_is_pulled() -> None:
    subject = pulling()
    subject.joined(2, "b")
    subject.receive(2, root_answer("b", root(80)))
    assert "sketch-req" not in kinds(subject.wait(4.0), 2)
    assert "sketch-req" in kinds(subject.wait(2.0), 2)
    assert subject.refused["pull-timeout"] == 1


def test_each_received_page_resets_pull_timeout() -> None:
    subject = paging()
    for number in range(1, 4):
        subject.wait(4.0)
        answer = page("a", ENTRIES[number], next=packed([number]))
        assert requests(subject.receive(1, answer)) == [packed([number])]
    assert subject.refused["pull-timeout"] == 0


def test_queued_peer_is_skipped_if_root_hash_no_longer_differs() -> None:
    subject = paging()
    for link, peer, theirs in ((2, "b", root_of(*ENTRIES)), (3, "c", root(70))):
        subject.joined(link, peer)
        assert kinds(subject.receive(link, root_answer(peer, theirs)), link) == []
    effects = subject.receive(1, page("a", *ENTRIES))
    assert "sketch-req" not in kinds(effects, 2)
    assert "sketch-req" in kinds(effects, 3)


def test_closed_connection_starts_pull_from_next_queued_peer() -> None:
    subject = pulling()
    subject.joined(2, "b")
    subject.receive(2, root_answer("b", root(80)))
    assert kinds(subject.lose(1), 2) == ["sketch-req"]


def test_unrequested_page_or_digest_is_dropped() -> None:
    subject = pulling()
    subject.joined(2, "b")
    odd = (1, page("a", *ENTRIES)), (2, page("b", *ENTRIES)), (2, sketch("b", *ENTRIES))
    for link, frame in odd:
        effects = subject.receive(link, frame)
        assert (stored(effects), sent(effects)) == ([], [])
    assert subject.refused["answer-late"] == 3


@pytest.mark.parametrize(
    ("count", "more", "passed_on"), [(50, {}, 50), (51, {}, 0), (1, {"next": packed([1])}, 0)]
)
def test_pulled_entries_are_forwarded_to_other_peers_only_if_pull_is_small(
    count: int, more: Frame, passed_on: int
) -> None:
    """After a large pull, the other peers receive the new root hash instead."""
    subject = paging()
    subject.joined(2, "b")
    effects = subject.receive(1, page("a", *COMMON[:count], **more)) + subject.wait(1.0)
    assert len(pushed(effects, 2)) == passed_on
    assert passed_on or "root" in kinds(effects, 2)


@pytest.mark.parametrize(("meshed", "expected"), [(False, (200, False)), (True, (0, True))])
def test_large_pulled_page_is_forwarded_during_ongoing_writes_only_in_partial_mesh(
    meshed, expected
) -> None:
    subject = paging()
    subject.joined(2, "b")
    if not meshed:
        deliver_rows(subject, row("far"))
    subject.receive(2, sync("b", COMMON[200], hops=0))
    effects = subject.receive(1, page("a", *COMMON[:200])) + subject.wait(1.0)
    assert (len(pushed(effects, 2)), "root" in kinds(effects, 2)) == expected


def test_late_sync_page_is_stored_and_increases_next_timeout() -> None:
    subject = paging()
    subject.wait(8.0)
    assert subject.refused["pull-timeout"] == 1
    effects = subject.receive(1, page("a", *COMMON[:500], next=packed([1])))
    assert len(stored(effects)) == 500
    subject.receive(1, root_answer("a", root(3_000)))
    assert requests(subject.receive(1, common_sketch())) == [None]
    subject.wait(12.0)
    assert subject.refused["pull-timeout"] == 1


@pytest.mark.parametrize(("room", "count"), [(1, 1), (2_500, 3), (0, 112), (2**50, 112)])
def test_entries_are_added_to_page_until_requested_size_is_reached(room: int, count: int) -> None:
    subject = Subject()
    subject.hold(*(Entry(f"key {number:03}", 1, to_json("x" * 1_000)) for number in range(300)))
    subject.joined(1, "a")
    [answer] = sent(subject.receive(1, exchange("a", "page-req", ranges=parts(), room=room)))
    assert len(answer["data"]["entries"]) == count


def test_large_hash_range_that_differs_is_subdivided_before_entries_are_requested() -> None:
    names = (f"key {number}" for number in count())
    common = [Entry(name, 1, b"1") for name in islice(filter(in_first_part, names), 301)]
    pair = Pair(*common[1:])
    pair.differ(common[:1], [])
    pair.round()
    assert pair.equal
    assert pair.travelled == [(common[0].key, 1)]
    asked = exchanges(pair, "sketch-req")
    assert [data.get("parts") for data in asked] == [None, "AA=="]
    [named] = [len(unpack(b64decode(data["held"]))) for data in exchanges(pair, "page-req")]
    assert named < 30


def in_first_part(key: str) -> bool:
    return sha256(key.encode()).digest()[0] == 0


@pytest.mark.parametrize("number", [PARTS - 1, PARTS + 1])
def test_digest_with_wrong_size_is_ignored(number: int) -> None:
    subject = pulling()
    odd = exchange("a", "sketch", cells=packed([1] * number), root=root(90))
    assert sent(subject.receive(1, odd)) == []
    assert subject.refused["answer-late"] == 1


# Responding to a peer that pulls


def asked(*held: Entry, **fields: Any) -> Frame:
    """Return a page request for all entries except those in `held`."""
    said = {"ranges": parts(), "held": packed(map(element_of, held))}
    return exchange("a", "page-req", **(said | fields))


def serving(*held: Entry, **changes: Any) -> Subject:
    subject = Subject(**changes)
    subject.hold(*held)
    subject.joined(1, "a")
    return subject


def served(subject: Subject, request: Frame) -> tuple[list[str], str | None]:
    [frame] = sent(subject.receive(1, request), 1)
    return [entry["key"] for entry in frame["data"]["entries"]], frame["data"].get("next")


def test_page_requests_can_be_served_in_any_order() -> None:
    subject = serving(*ENTRIES, limits=Limits(slice_entries=2))
    keys, places = [entry.key for entry in ENTRIES], [at(entry) for entry in ENTRIES]
    assert served(subject, asked()) == (keys[:2], places[2])
    assert served(subject, asked(start=places[4])) == (keys[4:], None)
    assert served(subject, asked(start=places[2])) == (keys[2:4], places[4])
    assert served(subject, asked(start=LAST)) == ([], None)
    assert subject.node.stats.pages_served == 4


def test_page_omits_entries_that_requester_already_has() -> None:
    subject = serving(*ENTRIES)
    assert served(subject, asked(*ENTRIES[1:])) == ([ENTRIES[0].key], None)
    only = part_of(element_of(ENTRIES[3]))
    assert ENTRIES[3].key in served(subject, asked(ranges=parts(only, only)))[0]


def test_page_of_large_entries_is_cut_to_fit_frame() -> None:
    subject = serving(*(Entry(f"{n}", 1, b'"%b"' % (b"x" * 100_000)) for n in range(5)))
    keys, following = served(subject, asked())
    assert 1 <= len(keys) < 5
    assert following is not None


@pytest.mark.parametrize("request_", [exchange("a", "sketch-req"), asked()])
def test_pull_request_on_blocked_connection_is_ignored(request_: Frame) -> None:
    subject = serving(*ENTRIES)
    subject.handle(LinkBlocked(LinkId(1)))
    assert sent(subject.receive(1, request_)) == []
    assert subject.refused["answer-blocked"] == 1
    subject.handle(LinkWritable(LinkId(1)))
    assert len(sent(subject.receive(1, request_), 1)) == 1


@pytest.mark.parametrize(
    ("x", "fields"),
    [
        ("root", {}),
        ("sketch", {"cells": "*", "root": root(1)}),
        ("sketch", {"cells": packed([1] * PARTS)}),
        ("page-req", {}),
        ("page-req", {"ranges": 5}),
        ("page-req", {"ranges": parts(*[1] * (PARTS * CELLS + 1))}),
        ("page-req", {"ranges": parts(), "held": packed([1] * (MAX_HELD_IDS + 1))}),
        ("page-req", {"ranges": parts(), "start": "AAAA"}),
        ("page", {}),
        ("page", {"entries": [], "next": 5}),
        ("page", {"entries": [0] * 501}),
    ],
)
def test_malformed_anti_entropy_frame_is_rejected_and_counted(x: str, fields: Frame) -> None:
    subject = serving(*ENTRIES)
    assert sent(subject.receive(1, exchange("a", x, **fields))) == []
    assert subject.refused["data"] == 1


def test_nodes_converge_after_blocked_connection_becomes_writable() -> None:
    pair = Pair(*COMMON[:10])
    pair.differ(COMMON[10:15], [])
    pair.ours.step(LinkBlocked(LinkId(LINK)))
    pair.round(pair.theirs)
    assert not pair.equal
    pair.ours.step(LinkWritable(LinkId(LINK)))
    pair.round()
    pair.round()
    assert pair.equal


# Refused entries


def refusing(count: int = 1) -> Pair:
    """Return two nodes, where `ours` rejects entries of `theirs` as too far in the future."""
    pair = Pair(*COMMON[:10])
    pair.differ(
        [], [Entry(f"far {n}", WALL + MAX_VERSION_LEAD + 3_600_000, b"1") for n in range(count)]
    )
    pair.round(pair.ours)
    return pair


def test_rejected_entry_is_pulled_again_in_next_round() -> None:
    pair = refusing()
    assert not pair.equal
    pair.ours.skew = 3_600_000
    pair.round()
    assert pair.equal


def test_many_rejected_entries_delay_next_pull() -> None:
    pair = refusing(3_000)
    pair.frames.clear()
    for _ in range(14):
        pair.round()
    assert len(pair.travelled) == 3_000


def exchanges(pair: Pair, x: str | None = None) -> list[Frame]:
    """The data of all exchanges, or of those of one kind."""
    said = [frame["data"] for frame in pair.frames if frame["type"] == "sync"]
    return [data for data in said if x is None or data["x"] == x]


def pull(pair, count):
    """Make our node pull from a peer that has `count` entries, and return the messages."""
    pair.differ([], [entry(f"key {number:02}") for number in range(count)])
    invitation = exchange("0xpeer", "root", root=root(count), answer=True)
    pair.deliver(pair.ours.receive(LINK, invitation), pair.ours)
    return [frame["data"] for frame in pair.frames]


def test_root_hash_is_not_sent_after_pull_that_made_data_equal():
    pair = Pair()
    messages = pull(pair, 3)
    assert pair.equal
    assert messages[-1]["x"] == "page"


def test_bulk_copy_requests_nothing_beyond_last_page(monkeypatch):
    monkeypatch.setattr(anti_entropy, "COPIED_FROM", 10)
    pair = Pair(limits=Limits(slice_entries=10))
    pages = [each for each in pull(pair, 25) if each["x"] == "page"]
    assert [len(each["entries"]) for each in pages] == [10, 10, 5]
