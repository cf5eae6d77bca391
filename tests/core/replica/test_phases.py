"""The guards of founding and of catching up, with peers that the test plays frame by frame."""

from math import inf

import pytest

from gossip.core.context import CloseCode
from gossip.core.effects import Effect, Notice, NoticeKind, StoreSyncStatus
from gossip.core.events import DialFailed, Started, StopRequested, SyncStatusStored
from gossip.core.replica.bootstrap import LONGEST_SEARCH, SEARCH
from gossip.core.replica.catch_up import CATCH_UP_TIMEOUT, COMPARE_TIMEOUT
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.replica.sync_status import NEW, SyncStatus
from tests.support.core import BOOTSTRAP, Subject, dials, kinds, sent
from tests.support.frames import WALL, endpoint, exchange, join, packed, page, record, root, sync
from tests.support.legacy import alive, answer, fetches, keys, state
from tests.support.members import deliver_rows, suspicion

PARTIAL = SyncStatus(complete=False, together=0, contact=WALL)
YOUNG = SyncStatus(together=0, contact=WALL)
SEARCHING = root(0, 0) | {"stage": "searching"}
LARGE = Entry("large", WALL, b'"%b"' % (b"x" * 9_000))
"""It does not fit into `SMALL`."""
SMALL = {"max_state_bytes": 4_000}
NO_CELLS = packed(StateMap().summary.sketch())


def started(status: SyncStatus = NEW, *members: str, **changes) -> Subject:
    subject = Subject(started=False, **({"bootstrap": (BOOTSTRAP,)} | changes))
    subject.handle(Started(WALL, tuple(map(record, members)), status))
    return subject


def meet(subject: Subject, link: int, peer: str, said: dict, **roots: dict) -> list[Effect]:
    """A peer with this root dials the node."""
    frame = join(peer) | {"timestamp": subject.wall}
    frame["data"] |= {"root": said, **roots}
    return subject.accept(link) + subject.receive(link, frame)


def pulls(effects: list[Effect]) -> list[int]:
    """The links on which the node begins to pull."""
    return [link for link in range(1, 4) for kind in kinds(effects, link) if kind == "sketch-req"]


def end_pull(subject: Subject, link: int, said: dict) -> list[Effect]:
    """The peer responds that it has nothing more, and the disk stores what the node asks for."""
    effects = subject.receive(link, exchange("", "sketch", cells=NO_CELLS, root=said))
    for each in effects:
        if isinstance(each, StoreSyncStatus):
            subject.handle(SyncStatusStored(each.sync_status))
    return effects


def stay(subject: Subject, seconds: float, *links: int) -> list[Effect]:
    """Let time pass in which these peers show that they are alive, and respond to nothing."""
    effects = []
    for _ in range(round(seconds)):
        for link in links:
            effects += subject.receive(link, exchange("", "ack"))
        effects += subject.wait(1.0)
    return effects


def announced(effects: list[Effect], link: int = 1) -> list[tuple[str, str]]:
    """The stage in each root that the node sends unasked, and what it waits for."""
    exchanges = (frame["data"] for frame in sent(effects, link) if "x" in frame["data"])
    roots = (it["root"] for it in exchanges if it["x"] == "root" and not it.get("answer"))
    return [(each.get("stage", "complete"), each.get("waits", "")) for each in roots]


# Founding


@pytest.mark.parametrize(
    ("status", "members", "founds"), [(PARTIAL, "a", False), (PARTIAL, "", True), (NEW, "a", True)]
)
def test_without_bootstrap_peers_a_node_waits_only_for_members_that_it_fetched_from(
    status: SyncStatus, members: str, founds: bool
) -> None:
    subject = started(status, *members, bootstrap=())
    subject.wait(30.0)
    assert (subject.node.caught_up, subject.node.catching_up) == (founds, not founds)


def test_a_new_node_does_not_wait_for_a_member_that_had_no_state_either() -> None:
    subject = started(NEW, "gone", bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING)
    subject.wait(0.5)
    assert subject.node.caught_up


def test_a_node_founds_only_once_it_knows_the_members_that_its_peers_know() -> None:
    subject = started(bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING, mroot=root(5))
    subject.wait(5.0)
    assert not subject.node.caught_up


def test_one_whole_pull_of_the_members_is_enough_to_found_although_a_later_one_fails() -> None:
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


def test_a_node_does_not_found_while_a_member_that_it_never_reached_may_refute() -> None:
    subject = started(bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING)
    deliver_rows(subject, suspicion("far"))
    stay(subject, 10, 1)
    assert not subject.node.caught_up


def test_a_node_does_not_found_while_a_peer_fetches() -> None:
    subject = started(bootstrap=(endpoint("a"),))
    meet(subject, 1, "a", SEARCHING | {"stage": "fetching"})
    stay(subject, 100, 1)
    assert subject.node.unready == "catching-up"


def test_a_node_is_provisional_after_two_seconds_and_founds_after_a_minute() -> None:
    subject, seen = started(), []
    for seconds in SEARCH - 0.5, 1.0, 57.0, 1.0:
        subject.wait(seconds)
        seen.append((subject.node.unready, subject.node.stale))
    searching, provisional = ("catching-up", "provisional"), ("provisional", "provisional")
    assert seen == [searching, provisional, provisional, (None, None)]


@pytest.mark.parametrize("dialed", [True, False])
def test_a_node_waits_longer_for_the_join_of_a_peer_that_it_dialed(dialed: bool) -> None:
    subject = started(heartbeat_interval=100.0)
    subject.reach(1, BOOTSTRAP) if dialed else subject.accept(1)
    subject.wait(LONGEST_SEARCH - 1)
    assert subject.node.catching_up == dialed
    subject.wait(2.0)
    assert subject.node.unready == "provisional"


def test_a_name_for_several_nodes_is_dialed_again_and_again_only_at_first() -> None:
    subject, count = started(), 0
    subject.wait(SEARCH + 0.5)
    for link in range(1, 6):
        subject.reach(link, BOOTSTRAP)
        frame = join(f"peer{link}")
        frame["data"]["root"] = SEARCHING
        subject.receive(link, frame)
        count += dials(subject.wait(0.3)).count(BOOTSTRAP)
    assert (count, subject.node.unready) == (0, "provisional")


def test_a_refused_node_founds_nothing_and_fetches_once_it_is_admitted() -> None:
    subject = started()
    subject.reach(1, BOOTSTRAP)
    subject.lose(1, CloseCode.NOT_ADMITTED)
    subject.wait(100.0)
    assert (subject.node.unready, subject.node.catching_up) == ("refused", True)
    assert pulls(meet(subject, 2, "a", root(9)) + subject.wait(1.0)) == [2]


def test_a_provisional_node_stops_serving_misses_when_a_peer_has_found_the_state() -> None:
    subject = started()
    subject.wait(5.0)
    meet(subject, 1, "a", SEARCHING | {"stage": "fetching"})
    subject.wait(0.5)
    assert subject.node.catching_up


# Fetching


def fetching(**changes) -> Subject:
    """A new node that has begun to pull from `a`, which has nine entries."""
    subject = started(**changes)
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    assert pulls(meet(subject, 1, "a", root(9))) == [1]
    return subject


def test_a_node_pulls_twice_and_is_complete_once_that_is_stored() -> None:
    subject = fetching()
    assert pulls(end_pull(subject, 1, root(9))) == [1]
    effects = subject.receive(1, exchange("", "sketch", cells=NO_CELLS, root=root(9)))
    [status] = [each.sync_status for each in effects if isinstance(each, StoreSyncStatus)]
    assert pulls(meet(subject, 2, "b", root(99))) == []
    subject.handle(SyncStatusStored(YOUNG))
    assert (subject.node.unready, subject.node.stale) == ("catching-up", "behind")
    assert announced(subject.handle(SyncStatusStored(status))) == [("complete", "")]
    assert subject.node.caught_up


def test_a_stored_status_of_a_node_that_still_fetches_completes_nothing() -> None:
    subject = started()
    [stored] = [it for it in meet(subject, 1, "a", root(9)) if isinstance(it, StoreSyncStatus)]
    subject.handle(SyncStatusStored(stored.sync_status))
    assert not subject.node.caught_up


@pytest.mark.parametrize(("entries", "pulled"), [(0, []), (5, [2])])
def test_a_node_pulls_from_a_second_peer_only_if_that_has_more(entries: int, pulled: list) -> None:
    subject = fetching()
    meet(subject, 2, "b", root(entries, entries))
    end_pull(subject, 1, root(9))
    assert pulls(end_pull(subject, 1, root(9))) == pulled
    assert subject.node.caught_up == (not pulled)


def test_a_node_does_without_a_second_peer_that_fails_twice() -> None:
    subject = fetching()
    meet(subject, 2, "b", root(5))
    end_pull(subject, 1, root(9))
    end_pull(subject, 1, root(9))
    effects = stay(subject, 20, 1, 2)
    assert pulls(effects) == [2]
    assert any(it.sync_status.complete for it in effects if isinstance(it, StoreSyncStatus))


def test_a_node_pulls_once_at_a_time_and_only_from_a_peer_with_the_state() -> None:
    subject = fetching()
    meet(subject, 2, "b", root(0, 0) | {"stage": "searching"})
    subject.wait(3.0)
    subject.lose(1)
    effects = stay(subject, 3, 2)
    assert (pulls(effects), fetches(effects)) == ([], [])


def test_a_fetch_stalls_after_a_minute_tells_its_peers_and_goes_on_with_progress() -> None:
    subject = fetching()
    assert announced(stay(subject, CATCH_UP_TIMEOUT + 2, 1)) == [("searching", "silent")]
    stay(subject, 100, 1)
    assert (subject.node.unready, subject.node.catching_up) == ("behind", False)
    assert any(pulls(stay(subject, 1, 1)) for _ in range(10))
    assert announced(end_pull(subject, 1, root(9))) == [("fetching", "")]


def test_a_page_that_brings_entries_is_progress() -> None:
    subject, theirs = fetching(), StateMap()
    theirs.merge(Entry("k", WALL, b"1"))
    stay(subject, CATCH_UP_TIMEOUT - 10, 1)
    assert any(pulls(stay(subject, 1, 1)) for _ in range(10))
    subject.receive(1, exchange("", "sketch", cells=packed(theirs.summary.sketch()), root=root(9)))
    stay(subject, 6, 1)
    subject.receive(1, page("a", *theirs.entries()))
    stay(subject, 30, 1)
    assert subject.node.catching_up


def test_a_node_that_lacks_room_stops_pulling_and_never_says_that_it_searches() -> None:
    subject = fetching(**SMALL)
    end_pull(subject, 1, root(9))
    subject.receive(1, sync("a", LARGE))
    effects = end_pull(subject, 1, root(9)) + stay(subject, CATCH_UP_TIMEOUT + 10, 1)
    assert (pulls(effects), subject.node.unready) == ([], "behind")
    assert {stage for stage, _ in announced(effects)} <= {"fetching"}
    # The pull in which an entry was refused has not counted.
    assert pulls(stay(subject, 55, 1)) == [1]


def test_a_newcomer_logs_no_old_key_of_its_cluster_and_takes_the_floor_at_the_end() -> None:
    subject, said = started(), root(9) | {"floor": WALL - 2 * 86_400_000}

    def is_logged(key: str) -> bool:
        effects = subject.receive(1, sync("a", Entry(key, 1, b"1"))) + subject.wait(1.0)
        return NoticeKind.OLD_KEYS_SPREAD in [it.kind for it in effects if isinstance(it, Notice)]

    meet(subject, 1, "a", said)
    assert not is_logged("first")
    end_pull(subject, 1, said)
    end_pull(subject, 1, said)
    assert is_logged("second")


def test_an_unreadable_legacy_node_is_not_asked_every_second() -> None:
    subject, count = started(), 0
    subject.legacy(1, "p")
    for _ in range(9):
        if fetches(subject.wait(1.0)):
            answer(subject, None)
            count += 1
    assert 0 < count < 5


def test_a_node_that_has_read_a_legacy_node_waits_for_its_first_dials() -> None:
    subject = started()
    subject.legacy(1, "p")
    subject.wait(0.3)
    effects = answer(subject, state(*keys(3), count=3)) + subject.wait(2.0)
    assert not any(it.sync_status.complete for it in effects if isinstance(it, StoreSyncStatus))


# A node that had the state


def test_a_young_node_fetches_again_only_when_it_first_meets_a_far_fuller_peer() -> None:
    subject = started(YOUNG, bootstrap=())
    subject.hold(*keys(5))
    meet(subject, 1, "a", root(10))
    subject.receive(1, exchange("a", "root", root=root(99)))
    assert subject.node.caught_up
    meet(subject, 2, "b", root(11))
    assert not subject.node.caught_up


def test_a_young_node_stays_unready_if_the_fuller_peer_vanishes() -> None:
    subject = started(YOUNG)
    meet(subject, 1, "a", root(9))
    subject.lose(1)
    subject.wait(5 * CATCH_UP_TIMEOUT)
    assert subject.node.unready == "behind"


def test_a_node_says_whether_it_will_ever_found_a_cluster() -> None:
    soon, never = started(), started(found_after=inf)
    for subject, end in (soon, "after 60 s of silence"), (never, "GOSSIP_FOUND_AFTER is never"):
        subject.wait(5.0)
        assert subject.reasons()[0].endswith(end)


@pytest.mark.parametrize(("members", "stale"), [("a", "behind"), ("", None)])
def test_a_node_does_not_forget_what_did_not_fit_while_it_misses_its_members(members, stale):
    subject = started(SyncStatus(contact=WALL, shortfall=True), *members, bootstrap=())
    assert subject.node.stale == "behind"
    subject.wait(300.0)
    assert (subject.node.ready, subject.node.stale) == (True, stale)


def test_a_newcomer_that_lacked_room_tries_again_at_its_next_start() -> None:
    subject = started(SyncStatus(complete=False, contact=WALL, shortfall=True))
    meet(subject, 1, "a", root(9))
    assert pulls(end_pull(subject, 1, root(9))) == [1]


@pytest.mark.parametrize(("peer", "ages"), [("complete", True), ("legacy", True), ("new", False)])
def test_a_store_ages_only_among_peers_with_the_state(peer: str, ages: bool) -> None:
    subject = started(SyncStatus(together=590, contact=WALL, inherited=0), bootstrap=())
    if peer == "legacy":
        subject.legacy(1, "p")
    else:
        meet(subject, 1, "a", SEARCHING if peer == "new" else root(0, 0))
    effects = alive(subject, 25, 0) if peer == "legacy" else stay(subject, 75, 1)
    stored = [each.sync_status.together for each in effects if isinstance(each, StoreSyncStatus)]
    assert stored == ([600] if ages else [])


def test_a_complete_node_says_behind_until_it_has_what_did_not_fit() -> None:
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


def test_a_restarted_node_pulls_once_even_from_a_peer_with_an_equal_root() -> None:
    subject = started(SyncStatus(contact=WALL))
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    assert pulls(meet(subject, 1, "new", SEARCHING) + meet(subject, 2, "a", root(0, 0))) == [2]
    assert (pulls(subject.wait(3.0)), subject.node.unready) == ([], "starting")
    effects = end_pull(subject, 2, root(0, 0)) + stay(subject, 2, 1, 2)
    assert (pulls(effects), subject.node.ready) == ([], True)


def test_a_restarted_node_sets_no_timer_for_catching_up_once_it_is_ready() -> None:
    subject = started(SyncStatus(contact=WALL))
    meet(subject, 1, "a", root(0, 0))
    stay(subject, COMPARE_TIMEOUT - 1, 1)
    assert not subject.node.ready
    stay(subject, 2, 1)
    assert (subject.node.ready, subject.timers.keys() & {"compare", "search"}) == (True, set())


@pytest.mark.parametrize("status", [YOUNG, NEW])
def test_a_stop_notes_the_time_only_in_a_store_that_has_met_a_cluster(status: SyncStatus) -> None:
    subject = started(status)
    effects = subject.wait(5.0) + subject.handle(StopRequested())
    *_, last = [status, *(it.sync_status for it in effects if isinstance(it, StoreSyncStatus))]
    assert last.contact == (subject.wall if status.contact else None)


def test_a_legacy_node_that_was_never_read_completes_nobody() -> None:
    subject = started()
    subject.legacy(1, "p")
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    alive(subject, 100, 0)
    assert subject.node.unready == "behind"
