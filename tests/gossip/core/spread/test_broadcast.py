"""The queue of entries that wait to be pushed."""

import json

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.events import LinkId
from gossip.core.spread.broadcast import BroadcastQueue, PushBatch
from gossip.core.wire.encoding import encode_entry
from tests.support.core.frames import entry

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
