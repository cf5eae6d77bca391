"""Large clusters: the partial mesh, and work that must not grow with the number of members."""

import sys
from collections.abc import Callable
from functools import partial
from math import inf

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.context import CloseCode
from gossip.core.machine.events import DialFailed, Started, TimerFired
from gossip.core.peering.failure_detector import MAX_HELPERS
from gossip.core.peering.overlay import SLACK, SPARSE_DEGREE
from gossip.core.replica.sync_status import NEW
from gossip.core.roster.sizes import CROWDED_DEGREE
from tests.support.core.core_harness import BOOTSTRAP, Subject, closed, dials, pushed, pushes, sent
from tests.support.core.frames import WALL, endpoint, join, record, row
from tests.support.core.member_table import (
    GONE,
    death,
    deliver_rows,
    linked,
    listening,
    pushed_rows,
    quiet,
    suspicion,
)

pytestmark = pytest.mark.slow

FULL_MESH_DEGREE = Limits().full_mesh
HOUR = 3_600_000


def among(count: int) -> Subject:
    """Return a node with one peer, from which it has learned of `count` other members."""
    subject = quiet()
    subject.joined(1, "teller")
    members = [record(f"n{number}") for number in range(count)]
    for first in range(0, count, 100):
        deliver_rows(subject, *map(row, members[first : first + 100]))
    return subject


@pytest.mark.parametrize(
    ("others", "links"),
    [(FULL_MESH_DEGREE, FULL_MESH_DEGREE), (FULL_MESH_DEGREE + 1, SPARSE_DEGREE)],
)
def test_node_connects_to_all_members_only_up_to_full_mesh_size_limit(others, links) -> None:
    subject, most_at_once = among(others - 1), 0
    for _ in range(30):
        urls = dials(subject.wait(1.0))
        most_at_once = max(most_at_once, len(urls))
        for url in urls:
            node_id, link = url.removeprefix("ws://").partition(".")[0], max(subject.open) + 1
            subject.reach(link, url)
            subject.receive(link, join(node_id))
    assert links <= len(subject.open) <= links + 3
    assert most_at_once <= SPARSE_DEGREE + 1


@pytest.mark.parametrize("others", [3, 50, 500])
def test_connections_awaiting_join_do_not_trigger_additional_dials(others: int) -> None:
    subject, urls, seconds = among(others), [], 8
    for _ in range(seconds):
        for url in dials(subject.wait(1.0)):
            subject.reach(max(subject.open) + 1, url)
            urls.append(url)
    assert len(set(urls)) == len(urls)
    # The overlay also dials a random member, at most once a second.
    assert min(others, SPARSE_DEGREE - 1) <= len(urls) <= SPARSE_DEGREE + seconds


def test_indirect_probe_asks_limited_number_of_peers() -> None:
    subject = linked(FULL_MESH_DEGREE, quiet(probe_interval=1.0))
    pings = [frame["data"] for frame in sent(subject.wait(2.9)) if frame["data"].get("target")]
    assert sum(ping["target"] == pings[0]["target"] for ping in pings) == MAX_HELPERS


def test_node_closes_connections_only_when_full_mesh_limit_is_exceeded_by_a_margin() -> None:
    assert not closed(linked(FULL_MESH_DEGREE + SLACK).wait(15.0))
    assert closed(linked(FULL_MESH_DEGREE + SLACK + 1).wait(15.0))


def searching() -> Subject:
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,), found_after=inf, suspicion_timeout=1e6)
    subject.handle(Started(WALL, sync_status=NEW))
    return subject


def test_node_searching_for_cluster_keeps_all_connections_and_retries_bootstrap_peer() -> None:
    subject, effects = linked(80, searching()), []
    for _ in range(30):
        subject.handle(DialFailed(BOOTSTRAP, refused=True))
        effects += (latest := subject.wait(5.0))
        assert BOOTSTRAP in dials(latest)
    assert not closed(effects)


def test_large_cluster_bootstraps_without_connection_to_every_member() -> None:
    subject = Subject(started=False, bootstrap=(endpoint("n1"),), found_after=inf)
    subject.handle(Started(WALL, sync_status=NEW))
    deliver_rows(linked(1, subject), *(row(record(f"far{n}")) for n in range(80)))
    subject.wait(0.5)
    assert subject.node.caught_up


@pytest.mark.parametrize(("links", "recipients"), [(FULL_MESH_DEGREE - 1, 62), (200, 12)])
def test_new_member_is_pushed_to_all_peers_unless_node_has_too_many_connections(
    links, recipients
) -> None:
    subject = linked(0)
    for link in range(1, links + 1):
        # Use peers without an address. Otherwise, the bootstrap peer would refer them to each other
        # and disconnect them.
        subject.joined(link, f"p{link}", gossip_endpoint=None)
    subject.wait(0.5)
    effects = subject.joined(999, "new") + subject.wait(0.2)
    assert sum("new" in pushed_rows(effects, link) for link in range(1, links + 1)) == recipients


@pytest.mark.parametrize("others", [49, 99])
def test_slow_stream_of_writes_is_batched_into_fewer_frames(others: int) -> None:
    subject = linked(min(others, 49))
    deliver_rows(subject, *(row(record(f"far{n}")) for n in range(others - 49)))
    subject.wait(2.0)
    for link in list(subject.open)[12:] if others > 49 else ():
        subject.lose(link, CloseCode.ENOUGH)
    link, effects = min(subject.open), []
    for number in range(100):
        latest = subject.write(f"k{number}", b"1")
        assert number > 3 or pushed(latest, link)
        effects += latest + subject.wait(0.05)
    effects += subject.wait(0.25)
    frames = pushes(effects, link)
    assert len(pushed(effects, link)) == 100
    assert len(frames) < 50


def calls(action: Callable[[], object]) -> int:
    """Count an action's function calls and returns, to measure work regardless of machine load."""
    count = 0

    def note(*_: object) -> None:
        nonlocal count
        count += 1

    sys.setprofile(note)
    try:
        action()
    finally:
        sys.setprofile(None)
    return count


def test_cpu_cost_of_routine_membership_work_is_independent_of_cluster_size() -> None:
    def work(count: int) -> int:
        subject = among(count)
        for first in range(0, count // 2, 100):
            deliver_rows(subject, *(death(f"lost{number}") for number in range(first, first + 100)))
        subject.wait(2.0)
        subject.reasons()

        def live(number: int) -> None:
            deliver_rows(subject, suspicion(record(f"n{number}")))
            subject.handle(DialFailed(endpoint(f"lost{number}"), refused=True))
            subject.wait(1.0)
            subject.reasons()

        # Use the minimum, because some seconds happen to include a gossip round or a dial.
        return min(calls(partial(live, number)) for number in range(5))

    assert work(600) < 1.3 * work(200)


# Members whose address now belongs to another node


def with_silent(*running: int, at: str = endpoint("shared"), ago: int = 5_000) -> Subject:
    """Return a node that lists four lost members at the address `at`.

    The lost members started one after another, about `ago` milliseconds ago. Each value in
    `running` is the start time of an active member at the same address.
    """
    subject = listening(suspicion_timeout=30.0)
    lost = (record(f"old{n}", gossip_endpoint=at, started=WALL - ago + n) for n in range(4))
    deliver_rows(subject, *map(death, lost))
    for number, started in enumerate(running):
        deliver_rows(subject, row(record(f"new{number}", gossip_endpoint=at, started=started)))
    return subject


def test_minority_check_ignores_lost_members_whose_address_was_reused_by_newer_node() -> None:
    assert with_silent().node.stale == "minority"
    assert with_silent(WALL + 1).node.stale is None
    assert with_silent(at=endpoint("me")).node.stale is None


def test_node_still_reports_minority_if_only_some_lost_members_were_replaced() -> None:
    assert with_silent(WALL - HOUR, ago=9 * HOUR).node.stale == "minority"
    # Five nodes shared the address, and only one new node has started there.
    assert with_silent(WALL + 1, ago=9 * HOUR).node.stale == "minority"
    assert with_silent(WALL + 1, WALL + 2).node.stale == "minority"


def test_address_that_leads_to_self_is_redialed_with_backoff() -> None:
    subject, times = listening(), []
    deliver_rows(subject, row("x"))
    for second in range(200):
        if endpoint("x") in dials(subject.wait(1.0)):
            times.append(second)
            [own_join] = sent(subject.reach(out := 100 + 2 * second, endpoint("x")))
            subject.accept(out + 1)
            subject.receive(out + 1, own_join)
            subject.lose(out + 1, CloseCode.OWN_ID)
            subject.lose(out, CloseCode.OWN_ID)
    assert times[1] <= 10
    assert len(times) <= 7


def test_members_that_left_do_not_cause_minority_status() -> None:
    subject = listening()
    left = (row(record(f"n{n}", left=WALL + GONE)) for n in range(5))
    deliver_rows(subject, *(suspicion(record(f"n{n}", incarnation=WALL - 1)) for n in range(5)))
    assert subject.node.stale == "minority"
    deliver_rows(subject, *left)
    assert subject.node.stale is None


def test_node_with_one_connection_reports_minority_only_after_losing_it() -> None:
    subject = among(80)
    deliver_rows(subject, suspicion("x"))
    assert subject.node.stale is None
    subject.lose(1)
    assert subject.node.stale == "minority"


# Work that must not grow with the number of members


@pytest.mark.parametrize(
    "member",
    [
        death,
        lambda name: row(record(name, left=WALL + HOUR)),
        lambda name: row(record(name, gossip_endpoint=None)),
    ],
    ids=["lost", "gone", "hidden"],
)
def test_cpu_cost_does_not_grow_with_number_of_lost_departed_or_nat_members(member) -> None:
    def work(count: int) -> int:
        subject = listening()
        for first in range(0, count, 100):
            deliver_rows(subject, *(member(f"n{number}") for number in range(first, first + 100)))
        subject.wait(2.0)
        second = min(calls(partial(subject.wait, 1.0)) for _ in range(9))
        return second + min(calls(lambda: subject.node.stale) for _ in range(2))

    assert work(600) < 1.3 * work(200)


def test_silent_peers_do_not_increase_dial_rate_in_full_mesh() -> None:
    subject = linked(1, quiet(probe_interval=1.0))
    deliver_rows(subject, *(row(record(f"far{n}")) for n in range(50)))
    assert sum("far" in url for url in dials(subject.wait(2.9))) <= SPARSE_DEGREE + 2


def test_node_with_too_many_connections_pushes_new_member_to_only_twelve_peers() -> None:
    subject = linked(CROWDED_DEGREE)
    subject.accept(100)
    effects = subject.receive(100, join("new")) + subject.wait(0.01)
    told = [link for link in range(1, 100) if "new" in pushed_rows(effects, link)]
    assert len(told) == SPARSE_DEGREE


def test_liveness_check_makes_no_function_call_per_member_behind_nat() -> None:
    def work(count: int) -> int:
        subject = listening()
        hidden = (record(f"m{at}", gossip_endpoint=None, witness="teller") for at in range(count))
        deliver_rows(subject, *map(row, hidden))
        check = TimerFired("witnesses", subject.timers["witnesses"].generation)
        return calls(partial(subject.step, check))

    assert work(110) - work(10) < 100
