"""The queue of entries that wait to be pushed, and the logging of rejected entries."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.limits import Limits
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import LinkId
from gossip.core.replica.entries import Entry
from gossip.core.spread.broadcast import BroadcastQueue, PushBatch
from gossip.core.wire.encoding import encode_entry
from tests.support.core.core_harness import notices
from tests.support.core.frames import entry, row
from tests.support.core.member_table import deliver_rows, listening
from tests.support.fuzzing.strategies import entries

ONE, TWO, THREE = LinkId(1), LinkId(2), LinkId(3)


def taken(outbox: BroadcastQueue, *links: LinkId) -> list[tuple[tuple[int, ...], int, list[str]]]:
    return [(batch.links, batch.hops, keys(batch)) for batch in outbox.take(links)]


def keys(batch: PushBatch) -> list[str]:
    return [f"{item['key']} {item['version']}" for item in map(json.loads, batch.entries)]


def test_connections_with_identical_queues_share_batch() -> None:
    waiting = BroadcastQueue(Limits())
    waiting.add(entry("a"), 0, [TWO, ONE])
    waiting.add(entry("b"), 0, [ONE, TWO])
    waiting.add(entry("c"), 0, [THREE])
    assert taken(waiting, TWO, THREE, ONE) == [((1, 2), 0, ["a 1", "b 1"]), ((3,), 0, ["c 1"])]


def test_entries_with_different_hops_go_in_different_batches() -> None:
    waiting = BroadcastQueue(Limits())
    for key, hops in (("a", 3), ("b", 2), ("c", 3)):
        waiting.add(entry(key), hops, [ONE])
    assert taken(waiting, ONE) == [
        ((1,), 3, ["a 1", "c 1"]),
        ((1,), 2, ["b 1"]),
    ]


def test_newer_version_replaces_queued_entry() -> None:
    waiting = BroadcastQueue(Limits())
    for key, version in (("a", 1), ("b", 1), ("a", 2)):
        waiting.add(entry(key, version), 0, [ONE])
    assert taken(waiting, ONE) == [((1,), 0, ["b 1", "a 2"])]


def test_entries_for_blocked_connection_stay_queued() -> None:
    waiting = BroadcastQueue(Limits())
    waiting.add(entry("a"), 0, [ONE, TWO])
    assert taken(waiting, TWO) == [((2,), 0, ["a 1"])]
    assert taken(waiting, ONE, TWO) == [((1,), 0, ["a 1"])]


def test_entries_for_a_closed_link_are_dropped() -> None:
    waiting = BroadcastQueue(Limits())
    waiting.add(entry("a"), 0, [ONE])
    waiting.drop(ONE)
    waiting.drop(TWO)
    assert taken(waiting, ONE) == []


@pytest.mark.parametrize(
    "limits", [Limits(outbox_entries=2), Limits(outbox_bytes=2 * len(encode_entry(entry("a"))))]
)
def test_replaced_entries_do_not_count_towards_queue_limit(limits: Limits) -> None:
    waiting = BroadcastQueue(limits)
    assert waiting.fullness(ONE) == 0
    for key, version in (("a", 1), ("a", 2), ("b", 1)):
        waiting.add(entry(key, version), 0, [ONE])
    assert not waiting.overflows(ONE)
    waiting.add(entry("c"), 0, [ONE])
    assert waiting.overflows(ONE)


def test_queued_entry_is_discarded_if_peer_has_same_or_newer_version() -> None:
    waiting = BroadcastQueue(Limits())
    for key, theirs in (("a", 1), ("b", 2), ("c", 3)):
        waiting.add(entry(key, 2), 0, [ONE])
        waiting.discard(ONE, entry(key, theirs))
    waiting.discard(ONE, entry("unknown"))
    waiting.discard(TWO, entry("a", 2))
    assert taken(waiting, ONE) == [((1,), 0, ["a 2"])]


links = st.integers(1, 3).map(LinkId)


@pytest.mark.slow
@given(st.lists(st.tuples(entries, links), max_size=30), st.sets(links))
def test_broadcast_queue_keeps_one_entry_per_key_for_each_peer(
    added: list[tuple[Entry, LinkId]], writable: set[LinkId]
) -> None:
    outbox = BroadcastQueue(Limits(outbox_entries=2, outbox_bytes=100))
    model: dict[LinkId, dict[str, Entry]] = {}
    for queued, link in added:
        outbox.add(queued, 0, [link])
        model.setdefault(link, {})[queued.key] = queued
    for link, waiting in model.items():
        size = sum(map(len, map(encode_entry, waiting.values())))
        assert outbox.overflows(link) == (len(waiting) > 2 or size > 100)
    taken = {link: batch.entries for batch in outbox.take(writable) for link in batch.links}
    expected = {link: len(waiting) for link, waiting in model.items() if link in writable}
    assert {link: len(items) for link, items in taken.items()} == expected


def test_unreadable_membership_entry_is_counted_but_not_logged():
    subject = listening()
    effects = deliver_rows(subject, entry("x", 4, b"{}"))
    assert subject.refused == {"record": 1}
    assert notices(effects) == []


def test_new_member_that_does_not_fit_in_member_table_is_logged():
    subject = listening(limits=Limits(members=1))
    effects = deliver_rows(subject, row("x"))
    assert subject.refused == {"members-full": 1}
    assert [kind for kind, _ in notices(effects)] == [NoticeKind.INPUT_REFUSED]
