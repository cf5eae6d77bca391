"""Tests for a new node's initial sync in cases that the cluster simulation doesn't cover.

These cases involve legacy nodes or a load balancer.
"""

import pytest

from gossip.core.machine.effects import Effect, StoreSyncStatus
from gossip.core.machine.events import DialFailed, KeyWrite, Started, SyncStatusStored
from gossip.core.replica.conditions import Absent
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.core.replication.bootstrap import SEARCH_TIME
from gossip.core.replication.catch_up import CATCH_UP_TIMEOUT
from tests.support.core.core_harness import BOOTSTRAP, Subject, commits, dials, replies
from tests.support.core.frames import WALL, exchange, join, record, root, row
from tests.support.core.legacy_state import STATE, alive, answer, counting, fetches, keys, state
from tests.support.core.member_table import deliver_rows


def new() -> Subject:
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,))
    subject.handle(Started(WALL, sync_status=NEW))
    return subject


def store(subject: Subject, effects: list[Effect]) -> None:
    """Tell the node that each `SyncStatus` in these effects has been written to disk."""
    for effect in effects:
        if isinstance(effect, StoreSyncStatus):
            subject.handle(SyncStatusStored(effect.sync_status))


def meet(subject: Subject, link: int, node_id: str, said: dict[str, object]) -> None:
    """Connect through the bootstrap URL to a native node whose root hash is `said`."""
    subject.reach(link, BOOTSTRAP)
    frame = join(node_id)
    frame["data"]["root"] = said
    subject.receive(link, frame)


def test_new_node_accepts_plain_writes_but_rejects_conditional_writes() -> None:
    subject = new()
    assert commits(subject.begin("k", b"1")[1])
    [reply] = replies(subject.begin("other", b"1", Absent())[1])
    assert reply.refused == "behind"


def test_new_node_catches_up_once_legacy_node_data_is_on_disk() -> None:
    subject = new()
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    subject.legacy(1, "p")
    assert fetches(subject.wait(0.3)) == [STATE]
    effects = answer(subject, state(*keys(3), count=3))
    assert (subject.value("k2"), subject.node.catching_up) == (b"1", True)
    store(subject, effects)
    assert (subject.node.catching_up, subject.reasons()) == (False, ())


def test_new_node_downloads_from_every_known_legacy_node_before_ready() -> None:
    subject = new()
    subject.legacy(1, "p")
    subject.wait(0.3)
    store(subject, answer(subject, state(*keys(3), count=3)))
    assert not subject.node.ready
    subject.legacy(2, "q")
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    url = STATE.replace("//p.", "//q.")
    assert url in fetches(subject.wait(1.0))
    store(subject, answer(subject, None, url=url) + subject.wait(1.0))
    assert not subject.node.ready
    assert url in fetches(subject.wait(11.0))
    store(subject, answer(subject, state(*keys(1, "other"), count=1, node_id="q"), url=url))
    assert (subject.node.ready, subject.value("k0"), subject.value("other0")) == (True, b"1", b"1")


def test_unreadable_legacy_node_blocks_catch_up_for_one_minute() -> None:
    subject = new()
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    subject.legacy(1, "p")
    for _ in range(0, int(CATCH_UP_TIMEOUT) + 5, 5):
        assert subject.node.catching_up
        if fetches(alive(subject, 5, 3)):
            answer(subject, None)
    assert not subject.node.catching_up
    assert subject.reasons()[0].startswith("behind: ")
    assert fetches(alive(subject, 15, 3)) == [STATE]
    store(subject, answer(subject, state(*keys(3), count=3)))
    assert subject.node.overview(subject.now).complete


def test_new_node_redials_load_balancer_if_it_reached_another_new_node() -> None:
    subject = new()
    meet(subject, 1, "newcomer", root(0, 0) | {"stage": "searching"})
    assert dials(subject.wait(0.3)) == [BOOTSTRAP]
    meet(subject, 2, "older", root(1_000))
    subject.wait(2 * SEARCH_TIME)
    assert subject.reasons() == ("catching-up: this node has 0 of 1000 entries",)


def test_repeated_handover_requests_from_peer_cause_only_one_pull() -> None:
    subject = Subject()
    subject.joined(1, "a")
    for _ in range(5):
        subject.receive(1, exchange("a", "root", root=root(1), answer=True, leaving=True))
        subject.wait(6.0)
    assert subject.node.stats.pulls == 1


def test_new_node_catches_up_although_one_legacy_node_stays_unreadable() -> None:
    subject = new()
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    subject.legacy(1, "p")
    subject.legacy(2, "q")
    subject.wait(0.3)
    answer(subject, state(*keys(3), count=3))
    for _ in range(0, int(CATCH_UP_TIMEOUT) + 15, 5):
        subject.receive(2, counting(1, "q"))
        effects = answer(subject, None, url=STATE.replace("//p.", "//q.")) + alive(subject, 5, 3)
        store(subject, effects)
    assert subject.node.stale is None
    assert subject.reasons()[0].startswith("fetch: Can't download the data of the legacy node q.")


@pytest.mark.parametrize("all_connected", [True, False])
def test_write_to_all_members_after_member_list_reset_waits_for_every_connection(all_connected):
    subject = Subject(started=False)
    subject.handle(Started(WALL, sync_status=SyncStatus(forgot_members=True)))
    subject.accept(1)
    frame = join("a")
    frame["data"]["root"] = root(0, 0)
    subject.receive(1, frame)
    deliver_rows(subject, row(record("b")))
    if all_connected:
        subject.joined(2, "b")
    subject.wait(2.0)
    _, effects = subject.begin_batch(KeyWrite("k", b"1"), copies="all")
    assert bool(commits(effects)) == all_connected
    assert all("name or ID has changed" in reply.detail for reply in replies(effects))


@pytest.mark.parametrize("lists_differ", [False, True])
def test_new_node_does_not_bootstrap_before_pulling_differing_member_list(lists_differ):
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,))
    subject.handle(Started(WALL, sync_status=NEW))
    subject.reach(1, BOOTSTRAP)
    frame = join("boot")
    frame["data"]["root"] = root(0, 0) | {"stage": "searching"}
    if lists_differ:
        frame["data"]["mroot"] = root(1)
    subject.receive(1, frame)
    subject.wait(1.0)
    assert subject.node.ready != lists_differ
