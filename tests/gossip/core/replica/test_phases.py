"""Tests for when a node may bootstrap a cluster or finish catching up, using scripted peers."""

from math import inf

import pytest

from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Effect, Notice, NoticeKind, StoreSyncStatus
from gossip.core.machine.events import DialFailed, Started, StopRequested, SyncStatusStored
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.core.replication.bootstrap import MAX_SEARCH_TIME, SEARCH_TIME
from gossip.core.replication.catch_up import CATCH_UP_TIMEOUT, COMPARE_TIMEOUT
from tests.support.core.core_harness import BOOTSTRAP, Subject, dials, kinds, sent
from tests.support.core.frames import (
    WALL,
    endpoint,
    exchange,
    join,
    packed,
    page,
    record,
    root,
    sync,
)
from tests.support.core.legacy_state import alive, answer, fetches, keys, state
from tests.support.core.member_table import deliver_rows, suspicion

PARTIAL = SyncStatus(complete=False, together=0, contact=WALL)
YOUNG = SyncStatus(together=0, contact=WALL)
SEARCHING = root(0, 0) | {"stage": "searching"}
LARGE = Entry("large", WALL, b'"%b"' % (b"x" * 9_000))
"""An entry that is too large for the quota in `SMALL`."""
SMALL = {"max_state_bytes": 4_000}
NO_CELLS = packed(StateMap().summary.sketch())


def started(status: SyncStatus = NEW, *members: str, **changes) -> Subject:
    subject = Subject(started=False, **({"bootstrap": (BOOTSTRAP,)} | changes))
    subject.handle(Started(WALL, tuple(map(record, members)), status))
    return subject


def meet(subject: Subject, link: int, peer: str, said: dict, **roots: dict) -> list[Effect]:
    """Accept a connection from a peer whose root hash is `said`."""
    frame = join(peer) | {"timestamp": subject.wall}
    frame["data"] |= {"root": said, **roots}
    return subject.accept(link) + subject.receive(link, frame)


def pulls(effects: list[Effect]) -> list[int]:
    """The links on which the node begins to pull."""
    return [link for link in range(1, 4) for kind in kinds(effects, link) if kind == "sketch-req"]


def end_pull(subject: Subject, link: int, said: dict) -> list[Effect]:
    """End a pull with an empty sketch from the peer, and confirm any status that the node saves."""
    effects = subject.receive(link, exchange("", "sketch", cells=NO_CELLS, root=said))
    for each in effects:
        if isinstance(each, StoreSyncStatus):
            subject.handle(SyncStatusStored(each.sync_status))
    return effects


def stay(subject: Subject, seconds: float, *links: int) -> list[Effect]:
    """Advance time while these peers send acks to stay alive, but answer no requests."""
    effects = []
    for _ in range(round(seconds)):
        for link in links:
            effects += subject.receive(link, exchange("", "ack"))
        effects += subject.wait(1.0)
    return effects


def announced(effects: list[Effect], link: int = 1) -> list[tuple[str, str]]:
    """Return the `stage` and `waits` fields of each root hash that the node sent unprompted."""
    exchanges = (frame["data"] for frame in sent(effects, link) if "x" in frame["data"])
    roots = (it["root"] for it in exchanges if it["x"] == "root" and not it.get("answer"))
    return [(each.get("stage", "complete"), each.get("waits", "")) for each in roots]


# Bootstrapping a cluster


@pytest.mark.parametrize(
    ("status", "members", "founds"), [(PARTIAL, "a", False), (PARTIAL, "", True), (NEW, "a", True)]
)
def test_only_partly_synced_node_waits_for_known_members_before_bootstrapping_cluster(
    status: SyncStatus, members: str, founds: bool
) -> None:
    """In each case, the node has no bootstrap peers configured."""
    subject = started(status, *members, bootstrap=())
    subject.wait(30.0)
    assert (subject.node.caught_up, subject.node.catching_up) == (founds, not founds)


def test_new_node_bootstraps_without_waiting_for_offline_stored_member() -> None:
    subject = started(NEW, "gone", bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING)
    subject.wait(0.5)
    assert subject.node.caught_up


def test_node_does_not_bootstrap_until_membership_is_synced_with_peers() -> None:
    subject = started(bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING, mroot=root(5))
    subject.wait(5.0)
    assert not subject.node.caught_up


def test_membership_pull_timeout_does_not_block_bootstrap_if_earlier_pull_succeeded() -> None:
    subject = started(bootstrap=(endpoint("a"), endpoint("b")))
    meet(subject, 1, "a", SEARCHING)
    differs = {"set": "members", "root": root(2)}
    assert pulls(subject.receive(1, exchange("", "root", **differs))) == [1]
    subject.receive(1, exchange("", "sketch", cells=NO_CELLS, **differs))
    subject.receive(1, page("", set="members"))
    stay(subject, 5, 1)
    subject.receive(1, exchange("", "root", **differs))
    stay(subject, 10, 1)
    assert (subject.refused["pull-timeout"], subject.node.caught_up) == (1, False)
    meet(subject, 2, "b", SEARCHING)
    stay(subject, 1, 1, 2)
    assert subject.node.caught_up


def test_node_does_not_bootstrap_while_unreached_member_is_suspected() -> None:
    subject = started(bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING)
    deliver_rows(subject, suspicion("far"))
    stay(subject, 10, 1)
    assert not subject.node.caught_up


def test_node_does_not_bootstrap_while_peer_is_downloading() -> None:
    subject = started(bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING | {"stage": "fetching"})
    stay(subject, 100, 1)
    assert subject.node.readiness_problem == "catching-up"


def test_new_node_that_reaches_no_peer_bootstraps_after_configured_timeout() -> None:
    subject, seen = started(found_after_is_set=True), []
    for seconds in SEARCH_TIME - 0.5, 1.0, 57.0, 1.0:
        subject.wait(seconds)
        seen.append((subject.node.readiness_problem, subject.node.stale))
    searching, provisional = ("catching-up", "provisional"), ("provisional", "provisional")
    assert seen == [searching, provisional, provisional, (None, None)]


@pytest.mark.parametrize("dialed", [True, False])
def test_new_node_extends_search_for_cluster_while_awaiting_reply_from_dialed_peer(
    dialed: bool,
) -> None:
    subject = started(heartbeat_interval=100.0)
    subject.reach(1, BOOTSTRAP) if dialed else subject.accept(1)
    subject.wait(MAX_SEARCH_TIME - 1)
    assert subject.node.catching_up == dialed
    subject.wait(2.0)
    assert subject.node.readiness_problem == "provisional"


def test_new_node_stops_redialing_load_balancer_after_its_initial_search_for_data() -> None:
    subject, count = started(), 0
    subject.wait(SEARCH_TIME + 0.5)
    for link in range(1, 6):
        subject.reach(link, BOOTSTRAP)
        frame = join(f"peer{link}")
        frame["data"]["root"] = SEARCHING
        subject.receive(link, frame)
        count += dials(subject.wait(0.3)).count(BOOTSTRAP)
    assert (count, subject.node.readiness_problem) == (0, "provisional")


def test_rejected_node_never_bootstraps_and_downloads_once_admitted() -> None:
    subject = started()
    subject.reach(1, BOOTSTRAP)
    subject.lose(1, CloseCode.NOT_ADMITTED)
    subject.wait(100.0)
    assert (subject.node.readiness_problem, subject.node.catching_up) == ("refused", True)
    assert pulls(meet(subject, 2, "a", root(9)) + subject.wait(1.0)) == [2]


def test_node_that_found_no_cluster_resumes_catching_up_when_a_peer_is_downloading() -> None:
    subject = started()
    subject.wait(5.0)
    meet(subject, 1, "a", SEARCHING | {"stage": "fetching"})
    subject.wait(0.5)
    assert subject.node.catching_up


# Downloading the data


def fetching(**changes) -> Subject:
    """A new node that has begun to pull from `a`, which has nine entries."""
    subject = started(**changes)
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    assert pulls(meet(subject, 1, "a", root(9))) == [1]
    return subject


def test_new_node_pulls_twice_and_is_caught_up_once_data_is_on_disk() -> None:
    subject = fetching()
    assert pulls(end_pull(subject, 1, root(9))) == [1]
    effects = subject.receive(1, exchange("", "sketch", cells=NO_CELLS, root=root(9)))
    [status] = [each.sync_status for each in effects if isinstance(each, StoreSyncStatus)]
    assert pulls(meet(subject, 2, "b", root(99))) == []
    subject.handle(SyncStatusStored(YOUNG))
    assert (subject.node.readiness_problem, subject.node.stale) == ("catching-up", "behind")
    assert announced(subject.handle(SyncStatusStored(status))) == [("complete", "")]
    assert subject.node.caught_up


def test_saving_incomplete_sync_status_does_not_finish_catch_up() -> None:
    subject = started()
    [stored] = [it for it in meet(subject, 1, "a", root(9)) if isinstance(it, StoreSyncStatus)]
    subject.handle(SyncStatusStored(stored.sync_status))
    assert not subject.node.caught_up


@pytest.mark.parametrize(("entries", "pulled"), [(0, []), (5, [2])])
def test_catching_up_node_pulls_from_second_peer_only_if_that_peer_has_more_entries(
    entries: int, pulled: list
) -> None:
    subject = fetching()
    meet(subject, 2, "b", root(entries, entries))
    end_pull(subject, 1, root(9))
    assert pulls(end_pull(subject, 1, root(9))) == pulled
    assert subject.node.caught_up == (not pulled)


def test_catch_up_gives_up_on_second_peer_after_two_failed_pulls_and_finishes() -> None:
    subject = fetching()
    meet(subject, 2, "b", root(5))
    end_pull(subject, 1, root(9))
    end_pull(subject, 1, root(9))
    effects = stay(subject, 20, 1, 2)
    assert pulls(effects) == [2]
    assert any(it.sync_status.complete for it in effects if isinstance(it, StoreSyncStatus))


def test_node_does_not_download_from_peer_that_is_itself_still_looking_for_data() -> None:
    subject = fetching()
    meet(subject, 2, "b", root(0, 0) | {"stage": "searching"})
    subject.wait(3.0)
    subject.lose(1)
    effects = stay(subject, 3, 2)
    assert (pulls(effects), fetches(effects)) == ([], [])


def test_node_tells_peers_when_download_has_stalled_for_one_minute_and_when_it_resumes() -> None:
    subject = fetching()
    assert announced(stay(subject, CATCH_UP_TIMEOUT + 2, 1)) == [("searching", "silent")]
    stay(subject, 100, 1)
    assert (subject.node.readiness_problem, subject.node.catching_up) == ("behind", False)
    assert any(pulls(stay(subject, 1, 1)) for _ in range(10))
    assert announced(end_pull(subject, 1, root(9))) == [("fetching", "")]


def test_page_with_entries_resets_stall_timeout() -> None:
    subject, theirs = fetching(), StateMap()
    theirs.merge(Entry("k", WALL, b"1"))
    stay(subject, CATCH_UP_TIMEOUT - 10, 1)
    assert any(pulls(stay(subject, 1, 1)) for _ in range(10))
    subject.receive(1, exchange("", "sketch", cells=packed(theirs.summary.sketch()), root=root(9)))
    stay(subject, 6, 1)
    subject.receive(1, page("a", *theirs.entries()))
    stay(subject, 30, 1)
    assert subject.node.catching_up


def test_new_node_pauses_initial_sync_when_data_exceeds_its_quota() -> None:
    subject = fetching(**SMALL)
    end_pull(subject, 1, root(9))
    subject.receive(1, sync("a", LARGE))
    effects = end_pull(subject, 1, root(9)) + stay(subject, CATCH_UP_TIMEOUT + 10, 1)
    assert (pulls(effects), subject.node.readiness_problem) == ([], "behind")
    assert {stage for stage, _ in announced(effects)} <= {"fetching"}
    # The pull during which an entry was rejected didn't count, so the node pulls again.
    assert pulls(stay(subject, 55, 1)) == [1]


def test_warning_about_possibly_resurrected_keys_is_logged_only_after_initial_sync() -> None:
    subject, said = started(), root(9) | {"floor": WALL - 2 * 86_400_000}

    def is_logged(key: str) -> bool:
        effects = subject.receive(1, sync("a", Entry(key, 1, b"1"))) + subject.wait(1.0)
        return NoticeKind.OLD_KEYS_SPREAD in [it.kind for it in effects if isinstance(it, Notice)]

    meet(subject, 1, "a", said)
    assert not is_logged("first")
    end_pull(subject, 1, said)
    end_pull(subject, 1, said)
    assert is_logged("second")


def test_unreadable_legacy_node_is_not_retried_every_second() -> None:
    subject, count = started(), 0
    subject.legacy(1, "p")
    for _ in range(9):
        if fetches(subject.wait(1.0)):
            answer(subject, None)
            count += 1
    assert 0 < count < 5


def test_catch_up_from_legacy_node_waits_for_first_connection_attempts() -> None:
    subject = started()
    subject.legacy(1, "p")
    subject.wait(0.3)
    effects = answer(subject, state(*keys(3), count=3)) + subject.wait(2.0)
    assert not any(it.sync_status.complete for it in effects if isinstance(it, StoreSyncStatus))


# Nodes that have already caught up


def test_recently_joined_node_resyncs_only_if_new_peer_has_over_twice_as_many_entries() -> None:
    subject = started(YOUNG, bootstrap=())
    subject.hold(*keys(5))
    meet(subject, 1, "a", root(10))
    subject.receive(1, exchange("a", "root", root=root(99)))
    assert subject.node.caught_up
    meet(subject, 2, "b", root(11))
    assert not subject.node.caught_up


def test_recently_joined_node_stays_unready_if_peer_with_more_data_disconnects() -> None:
    subject = started(YOUNG)
    meet(subject, 1, "a", root(9))
    subject.lose(1)
    subject.wait(5 * CATCH_UP_TIMEOUT)
    assert subject.node.readiness_problem == "behind"


@pytest.mark.parametrize(
    ("settings", "plan"),
    [
        ({}, "keeps waiting. To start a new cluster instead, set GOSSIP_FOUND"),
        ({"found_after_is_set": True}, "After 60 seconds without a"),
        ({"found_after": inf}, "GOSSIP_FOUND_AFTER is never"),
    ],
)
def test_health_of_node_that_found_no_cluster_shows_bootstrap_timeout(settings, plan):
    subject = started(**settings)
    subject.wait(5.0)
    assert plan in subject.reasons()[0]


@pytest.mark.parametrize(("members", "stale"), [("a", "behind"), ("", None)])
def test_node_missing_entries_stays_stale_while_members_are_unreachable(members, stale):
    subject = started(SyncStatus(contact=WALL, shortfall=True), *members, bootstrap=())
    assert subject.node.stale == "behind"
    subject.wait(300.0)
    assert (subject.node.ready, subject.node.stale) == (True, stale)


def test_new_node_that_hit_quota_retries_download_after_restart() -> None:
    subject = started(SyncStatus(complete=False, contact=WALL, shortfall=True))
    meet(subject, 1, "a", root(9))
    assert pulls(end_pull(subject, 1, root(9))) == [1]


@pytest.mark.parametrize(("peer", "ages"), [("complete", True), ("legacy", True), ("new", False)])
def test_time_spent_in_cluster_is_counted_only_while_a_synced_or_legacy_peer_is_present(
    peer: str, ages: bool
) -> None:
    subject = started(SyncStatus(together=590, contact=WALL, inherited=0), bootstrap=())
    if peer == "legacy":
        subject.legacy(1, "p")
    else:
        meet(subject, 1, "a", SEARCHING if peer == "new" else root(0, 0))
    effects = alive(subject, 25, 0) if peer == "legacy" else stay(subject, 75, 1)
    stored = [each.sync_status.together for each in effects if isinstance(each, StoreSyncStatus)]
    assert stored == ([600] if ages else [])


def test_node_is_stale_after_quota_rejects_entry_until_smaller_version_arrives() -> None:
    subject = started(SyncStatus(contact=WALL), bootstrap=(), **SMALL)
    meet(subject, 1, "a", root(0, 0))
    subject.receive(1, sync("a", LARGE))
    assert announced(subject.wait(1.0)) == [("fetching", "")]
    assert (subject.node.ready, subject.node.stale) == (True, "behind")
    subject.receive(1, exchange("a", "root", root=root(0, 0)))
    assert subject.node.stale == "behind"
    smaller, theirs = Entry(LARGE.key, LARGE.version + 1, b"1"), StateMap()
    theirs.merge(smaller)
    subject.receive(1, sync("a", smaller))
    subject.receive(1, exchange("a", "root", root=root(1, int(theirs.root.sum, 16))))
    assert announced(subject.wait(1.0)) == [("complete", "")]


def test_restarted_node_pulls_once_even_if_root_hashes_are_equal() -> None:
    subject = started(SyncStatus(contact=WALL))
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    assert pulls(meet(subject, 1, "new", SEARCHING) + meet(subject, 2, "a", root(0, 0))) == [2]
    assert (pulls(subject.wait(3.0)), subject.node.readiness_problem) == ([], "starting")
    effects = end_pull(subject, 2, root(0, 0)) + stay(subject, 2, 1, 2)
    assert (pulls(effects), subject.node.ready) == ([], True)


def test_restarted_node_stops_catch_up_timers_once_ready() -> None:
    subject = started(SyncStatus(contact=WALL))
    meet(subject, 1, "a", root(0, 0))
    stay(subject, COMPARE_TIMEOUT - 1, 1)
    assert not subject.node.ready
    stay(subject, 2, 1)
    assert (subject.node.ready, subject.timers.keys() & {"compare", "search"}) == (True, set())


@pytest.mark.parametrize("status", [YOUNG, NEW])
def test_shutdown_does_not_change_whether_node_has_found_cluster(
    status: SyncStatus,
) -> None:
    subject = started(status)
    effects = subject.wait(5.0) + subject.handle(StopRequested())
    *_, last = [status, *(it.sync_status for it in effects if isinstance(it, StoreSyncStatus))]
    assert last.contact == status.contact


def test_new_node_stays_unready_until_it_has_downloaded_data_of_its_legacy_peer() -> None:
    subject = started()
    subject.legacy(1, "p")
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    alive(subject, 100, 0)
    assert subject.node.readiness_problem == "behind"
