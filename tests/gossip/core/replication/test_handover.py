"""Tests for handing over data at shutdown, first on the leaving node and then on its peer."""

from collections.abc import Iterable
from typing import Any

import pytest

from gossip.core.machine.effects import Effect, HandedOver, NoticeKind, StoreSyncStatus
from gossip.core.machine.events import HandOverRequested, Started, SyncStatusStored
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW
from gossip.core.replication.handover import HANDOVER_TIMEOUT
from tests.support.core.core_harness import BOOTSTRAP, Subject, kinds, notices, sent
from tests.support.core.core_pair import LINK, Pair
from tests.support.core.frames import WALL, Frame, entry, exchange, record, root, row, rows, sync

SAME = root(1, entry().hash)
STORED, RECEIVED = exchange("", "pulled", stored=True), exchange("", "pulled")
LEAVING = exchange("", "root", root=SAME, answer=True, leaving=True)
WARNING = NoticeKind.NOT_HANDED_OVER


def node(peers: int) -> Subject:
    """Return a node with one entry, and peers p1, p2, … that have the same entry."""
    subject = Subject()
    subject.hold(entry())
    for link in range(1, peers + 1):
        subject.joined(link, f"p{link}")
        subject.receive(link, exchange("", "root", root=SAME))
    return subject


def asked(effects: list[Effect]) -> list[int]:
    """Return the connections on which the node requested a handover."""
    return [n for n in range(1, 9) if any("leaving" in it["data"] for it in sent(effects, n))]


def end(effects: list[Effect]) -> list[NoticeKind] | None:
    """Return the notices logged when the handover ended, or None if it hasn't ended."""
    reported = [kind for kind, _ in notices(effects) if kind is WARNING]
    return reported if reported or HandedOver() in effects else None


# The node that leaves


def test_stopping_node_waits_for_peer_to_confirm_its_data_even_if_root_hashes_are_equal() -> None:
    subject = node(1)
    begun = subject.handle(HandOverRequested())
    assert (asked(begun), end(begun)) == ([1], None)
    assert end(subject.wait(HANDOVER_TIMEOUT)) == [WARNING]


def test_shutdown_handover_ends_as_soon_as_one_peer_confirms_it_stored_the_data() -> None:
    subject = node(2)
    subject.handle(HandOverRequested())
    assert end(subject.receive(2, STORED)) == []
    assert end(subject.receive(1, STORED) + subject.wait(HANDOVER_TIMEOUT)) is None


def test_reply_without_stored_does_not_confirm_shutdown_handover() -> None:
    subject = node(1)
    subject.handle(HandOverRequested())
    assert end(subject.receive(1, RECEIVED)) is None
    assert end(subject.wait(HANDOVER_TIMEOUT)) == [WARNING]


def test_handover_asks_another_peer_when_one_leaves_or_disconnects() -> None:
    subject = node(5)
    assert asked(subject.handle(HandOverRequested())) == [1, 2, 3]
    assert asked(subject.receive(1, LEAVING)) == [4]
    assert asked(subject.lose(2)) == [5]
    assert end(subject.receive(5, STORED)) == []


@pytest.mark.parametrize("in_order", [True, False])
def test_cluster_wide_shutdown_warns_only_if_peer_disconnects_without_announcing_leave(
    in_order: bool,
) -> None:
    subject = node(2)
    subject.handle(HandOverRequested())
    if in_order:
        left = record("p1", incarnation=WALL + 1, left=WALL + 60_000)
        subject.receive(1, rows(row(left)))
    subject.lose(1)
    assert end(subject.receive(2, LEAVING)) == ([] if in_order else [WARNING])


def downloading(*restored: Entry) -> Subject:
    """Return a new node that has received one of the 100 entries of its peer."""
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,))
    subject.hold(*restored)
    subject.handle(Started(WALL, sync_status=NEW))
    subject.joined(1, "p1")
    subject.receive(1, exchange("", "root", root=root(100)))
    subject.receive(1, sync("p1", entry()))
    assert (subject.node.catching_up, subject.value(entry().key)) == (True, entry().raw)
    return subject


def stop(subject: Subject) -> list[NoticeKind] | None:
    """Run a handover that no peer confirms, and return the notices."""
    return end(subject.handle(HandOverRequested()) + subject.wait(HANDOVER_TIMEOUT))


def test_node_without_writes_does_not_warn_if_stopped_during_first_download() -> None:
    assert stop(downloading()) == []


def test_node_that_accepted_write_warns_if_stopped_during_first_download() -> None:
    subject = downloading()
    subject.write("own", b"1")
    assert stop(subject) == [WARNING]


def test_node_with_entries_from_before_restart_warns_if_stopped_during_first_download() -> None:
    assert stop(downloading(entry("own"))) == [WARNING]


def test_node_that_stored_leaving_peer_entries_warns_if_stopped_during_first_download() -> None:
    subject = downloading()
    subject.joined(2, "p2")
    assert flushes(subject.receive(2, LEAVING))
    assert stop(subject) == [WARNING]


def test_node_that_lost_its_source_warns_if_stopped_during_first_download() -> None:
    subject = downloading()
    subject.lose(1)
    assert stop(subject) == [WARNING]


def test_node_that_lost_one_of_two_sources_warns_if_stopped_during_first_download() -> None:
    subject = downloading()
    subject.joined(2, "p2")
    subject.receive(2, sync("p2", entry("only-on-p2")))
    subject.lose(2)
    assert stop(subject) == [WARNING]


# The peer that stays


def flushes(effects: Iterable[Effect]) -> list[SyncStatusStored]:
    """Return the events with which the database would confirm each `StoreSyncStatus`."""
    return [SyncStatusStored(it.sync_status) for it in effects if isinstance(it, StoreSyncStatus)]


def confirmations(effects: list[Effect], link: int = 1) -> list[Frame]:
    return [frame for frame in sent(effects, link) if frame["data"].get("x") == "pulled"]


def test_peer_with_equal_data_confirms_only_after_database_flush() -> None:
    subject = node(1)
    effects = subject.receive(1, LEAVING)
    assert kinds(effects) == []
    [flushed] = flushes(effects)
    assert confirmations(subject.handle(flushed)) == [STORED]


def test_handover_is_not_confirmed_by_database_flush_that_began_before_handover_request() -> None:
    subject = node(2)
    [earlier], [later] = (flushes(subject.receive(link, LEAVING)) for link in (1, 2))
    assert earlier == later
    assert not confirmations(subject.handle(earlier), 2)
    effects = subject.handle(later)
    assert confirmations(effects, 1) == confirmations(effects, 2) == [STORED]


def test_peer_that_is_shutting_down_does_not_confirm_handover() -> None:
    subject = node(1)
    [flushed] = flushes(subject.receive(1, LEAVING))
    subject.handle(HandOverRequested())
    assert not confirmations(subject.handle(flushed))


@pytest.mark.parametrize(
    ("only_here", "expected"),
    [
        ({}, []),
        ({"value": b'"%b"' % (b"x" * 5_000)}, [WARNING]),
        ({"version": 2**53 - 1}, [WARNING]),
    ],
    ids=["taken", "quota", "version"],
)
def test_peer_confirms_handover_only_if_no_entry_was_rejected(
    only_here: dict[str, Any], expected: list[NoticeKind]
) -> None:
    pair = Pair(entry("common"), max_state_bytes=2_000)
    pair.differ([entry("only here", **only_here)], [])
    ours, theirs = pair.ours, pair.theirs
    effects = everything = ours.handle(HandOverRequested())
    while frames := sent(effects, LINK):
        answers = [effect for frame in frames for effect in theirs.receive(LINK, frame)]
        answers += [effect for flushed in flushes(answers) for effect in theirs.handle(flushed)]
        effects = [effect for frame in sent(answers, LINK) for effect in ours.receive(LINK, frame)]
        everything += effects
    assert end(everything + ours.wait(HANDOVER_TIMEOUT)) == expected
    assert (theirs.value("only here") is None) == bool(expected)
