"""Which members a node dials, and how many links it keeps."""

from collections import Counter
from typing import Any

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Effect, Notice, NoticeKind, StorePeer
from gossip.core.machine.events import DialFailed, Started
from gossip.core.peering.overlay import SLACK, SPARSE_DEGREE
from gossip.core.replica.sync_status import NEW
from gossip.core.roster.sizes import PACED_FROM
from tests.support.core import frames
from tests.support.core.core_harness import (
    BOOTSTRAP,
    Subject,
    bootstrapped,
    closed,
    dials,
    forgotten,
    notices,
    remembered,
)
from tests.support.core.frames import MOVED, WALL, endpoint, join, record, row
from tests.support.core.member_table import (
    GONE,
    SENDER_LINK,
    death,
    deliver_rows,
    later,
    listening,
    quiet,
)

STARTED = {"incarnation": WALL}
MESH_DEGREE = Limits().full_mesh


def names(count: int) -> list[str]:
    return [f"n{number}" for number in range(count)]


def among(count: int, **changes: Any) -> tuple[Subject, list[Effect]]:
    """Return a node that learned of `count` members from its first peer, and its effects."""
    subject = listening(**changes)
    return subject, deliver_rows(subject, *map(row, names(count))) + subject.wait(1.0)


def crowded(count: int, **changes: Any) -> Subject:
    """Return a node that is connected to `count` members."""
    subject = quiet(**changes)
    for link, name in enumerate(names(count), 1):
        subject.joined(link, name)
    return subject


# Number of connections


@pytest.mark.parametrize("others", [1, 5, PACED_FROM - 2])
def test_new_node_dials_every_member_of_small_cluster(others: int) -> None:
    _, effects = among(others)
    assert sorted(dials(effects)) == sorted(map(endpoint, names(others)))


def test_new_node_dials_about_twelve_random_members_of_large_cluster() -> None:
    chosen = []
    for seed in (1, 2):
        subject, effects = among(MESH_DEGREE + 20, seed=seed)
        chosen.append(set(dials(effects + subject.wait(8.0))))
        # The existing connection to the first peer counts towards the twelve. Random dials can add
        # one or two more.
        assert SPARSE_DEGREE - 1 <= len(chosen[-1]) <= SPARSE_DEGREE + 1
    assert chosen[0] != chosen[1]


def test_surplus_connections_are_closed_and_not_redialed() -> None:
    subject = crowded(MESH_DEGREE + SLACK + 11)
    effects = subject.wait(20.0)
    assert set(closed(effects).values()) == {4430}
    assert SPARSE_DEGREE <= len(subject.open) <= SPARSE_DEGREE + SLACK
    [first, *_] = closed(effects)
    effects = subject.lose(first, 4430) + subject.wait(5.0)
    assert dials(effects) == []
    assert set(subject.statuses().values()) == {"active"}


def test_no_connections_are_closed_if_node_is_only_slightly_over_full_mesh_limit() -> None:
    assert closed(crowded(MESH_DEGREE + SLACK).wait(25.0)) == {}


# Redials


def test_repeatedly_breaking_connection_is_redialed_with_backoff() -> None:
    subject, waits = listening(), []
    subject.joined(2, "x")
    for link in range(3, 20):
        lost, began = subject.lose(link - 1), subject.monotonic
        while endpoint("x") not in dials(lost):
            lost = subject.wait(0.05)
        waits.append(subject.monotonic - began)
        subject.reach(link, endpoint("x"))
        subject.receive(link, join("x"))
    assert waits[0] <= 0.1
    assert max(waits[-8:]) >= 1.0


def test_broken_connection_is_not_redialed_if_second_connection_is_open() -> None:
    subject = listening()
    for link in (2, 3):
        subject.joined(link, "x")
    assert dials(subject.lose(2) + subject.wait(5.0)) == []


@pytest.mark.parametrize("order", [(2, 3), (3, 2)])
@pytest.mark.parametrize(("code", "status"), [(CloseCode.ENOUGH, "active"), (None, "suspected")])
def test_end_of_replaced_connection_does_not_decide_whether_member_is_suspected(
    order, code, status
):
    subject = listening()
    for link in (2, 3):
        subject.joined(link, "x", gossip_endpoint=None)
    assert closed(subject.receive(3, frames.exchange("x", "ping"))) == {2: CloseCode.DUPLICATE}
    for link in order:
        subject.lose(link, code if link == 3 else CloseCode.DUPLICATE)
    subject.wait(7.0)
    assert subject.statuses()["x"] == status


def test_new_node_reconnects_if_its_only_peer_closes_the_connection_as_unneeded() -> None:
    subject = quiet()
    subject.joined(1, "x")
    assert dials(subject.lose(1, CloseCode.ENOUGH) + subject.wait(1.1)) == [endpoint("x")]


@pytest.mark.parametrize(
    ("code", "status"),
    [(CloseCode.ENOUGH, "active"), (CloseCode.TOO_MANY, "active"), (None, "suspected")],
)
def test_member_at_connection_limit_is_not_suspected_for_refusing_connection(code, status):
    subject = listening()
    subject.joined(2, "x")
    assert endpoint("x") in dials(subject.lose(2) + subject.wait(1.0))
    subject.reach(3, endpoint("x"))
    subject.lose(3, code)
    assert subject.statuses()["x"] == status


def test_suspected_member_is_redialed_repeatedly() -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.lose(2)
    effects = subject.wait(0.1)
    tries = 0
    for _ in range(600):
        if endpoint("x") in dials(effects):
            tries += 1
            subject.handle(DialFailed(endpoint("x"), refused=True))
        effects = subject.wait(0.1)
    # The node keeps retrying, with backoff, for the whole minute.
    assert 15 < tries < 60


def test_member_is_redialed_at_latest_address() -> None:
    subject = listening()
    subject.joined(2, "x")
    deliver_rows(subject, row(later("x", gossip_endpoint=MOVED)))
    assert dials(subject.lose(2) + subject.wait(0.1)) == [MOVED]


def test_loopback_address_is_dialed_only_if_learned_from_loopback_peer() -> None:
    local = record("x", gossip_endpoint="ws://localhost:3002/ws")
    effects = deliver_rows(listening(), row(local))
    assert dials(effects) == []
    # The address must not be stored, or the node would dial it after a restart.
    assert not any(isinstance(effect, StorePeer) for effect in effects)
    subject = quiet()
    subject.accept(SENDER_LINK, loopback=True)
    subject.receive(SENDER_LINK, join("teller"))
    assert dials(deliver_rows(subject, row(local)) + subject.wait(1.0)) == [
        "ws://localhost:3002/ws"
    ]


@pytest.mark.slow
def test_active_but_unreachable_member_is_dialed_about_every_ten_seconds() -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.lose(2)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    # The member refutes the suspicion through other nodes, which can still reach it.
    deliver_rows(subject, row(later("x")))
    tries = 0
    for _ in range(600):
        if endpoint("x") in dials(subject.wait(1.0)):
            tries += 1
            subject.handle(DialFailed(endpoint("x"), refused=True))
    assert 40 <= tries <= 90
    assert subject.statuses()["x"] == "active"


@pytest.mark.slow
def test_ten_unreachable_members_are_each_dialed_about_every_ten_seconds() -> None:
    subject, effects = among(10)
    for refutation in range(2):
        # Each member refutes the resulting suspicion, which shows that other nodes can reach it.
        for url in dials(effects):
            subject.handle(DialFailed(url, refused=True))
        effects = deliver_rows(subject, *(row(later(name, 1 + refutation)) for name in names(10)))
        effects += subject.wait(1.5)
    tries: Counter[str] = Counter()
    for _ in range(600):
        for url in dials(effects):
            tries[url] += 1
            subject.handle(DialFailed(url, refused=True))
        effects = subject.wait(1.0)
    assert set(subject.statuses().values()) == {"active"}
    assert len(tries) == 10
    assert 40 <= tries.total() / 10 <= 90


def test_health_reports_address_of_active_but_unreachable_member() -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.lose(2)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.reasons() == ()
    # The member refutes the suspicion, which shows that other nodes can reach it.
    deliver_rows(subject, row(later("x")))
    [reason] = subject.reasons()
    assert reason.startswith(f"unreachable: This node can't connect to {endpoint('x')},")


# Random dials


@pytest.mark.slow
def test_unconnected_members_are_dialed_periodically_at_random() -> None:
    """This ensures that every member is monitored, however large the cluster is."""
    subject = crowded(SPARSE_DEGREE)
    deliver_rows(subject, *(row(f"far{number}") for number in range(MESH_DEGREE)), link=1)
    subject.wait(5.0)
    dialed = dials(subject.wait(600.0))
    # The node makes about one random dial every 30 seconds.
    assert 10 <= len(dialed) <= 41


def test_member_that_refuses_random_dial_is_suspected() -> None:
    subject = crowded(SPARSE_DEGREE)
    deliver_rows(subject, *(row(record(f"far{number}")) for number in range(MESH_DEGREE)), link=1)
    effects: list[Effect] = []
    while not dials(effects):
        effects = subject.wait(1.0)
    [url] = dials(effects)
    subject.handle(DialFailed(url, refused=True))
    [suspected] = [name for name, status in subject.statuses().items() if status == "suspected"]
    assert endpoint(suspected) == url


# Lost members


@pytest.mark.slow
def test_lost_members_are_dialed_about_once_per_second_across_whole_cluster() -> None:
    subject = crowded(9)
    deliver_rows(subject, *(death(f"lost{number}") for number in range(5)), link=1)
    effects: list[Effect] = []
    for _ in range(300):
        now = subject.wait(1.0)
        for url in dials(now):
            subject.handle(DialFailed(url, refused=True))
        effects += now
    # This node is one of ten, so it makes about a tenth of the cluster's 300 dials.
    assert 15 <= len(dials(effects)) <= 50
    assert set(dials(effects)) == {endpoint(f"lost{number}") for number in range(5)}


def test_lost_member_becomes_active_after_successful_dial() -> None:
    subject = listening()
    deliver_rows(subject, death("x"))
    effects: list[Effect] = []
    while not dials(effects):
        effects = subject.wait(1.0)
    subject.reach(5, endpoint("x"))
    effects = subject.receive(5, join("x"))
    assert (NoticeKind.PEER_JOINED, "x") in notices(effects)
    assert subject.statuses()["x"] == "active"


# Bootstrap


def test_failing_bootstrap_peer_is_retried_indefinitely() -> None:
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,))
    effects = subject.handle(Started(**STARTED))
    for _ in range(20):
        assert dials(effects) == [BOOTSTRAP]
        effects = subject.handle(DialFailed(BOOTSTRAP, refused=True))
        assert dials(effects) == []
        # A node without peers never waits more than five seconds between attempts.
        waited = subject.monotonic
        while not dials(effects):
            effects = subject.wait(0.25)
        assert subject.monotonic - waited <= 5.25


def test_health_and_log_report_why_bootstrap_peer_failed() -> None:
    subject = bootstrapped()
    failure = DialFailed(BOOTSTRAP, refused=True, detail="connection refused")
    assert notices(subject.handle(failure)) == [(NoticeKind.BOOTSTRAP_SILENT, BOOTSTRAP)]
    [reason] = subject.node.overview(subject.now).reasons
    assert reason.startswith(f"bootstrap: Can't join {BOOTSTRAP} (connection refused). Start")
    subject.wait(5.0)
    # Each distinct cause is logged only once.
    assert notices(subject.handle(failure)) == []
    subject.joined(1, "a")
    assert subject.node.overview(subject.now).reasons == ()


def test_bootstrap_url_shared_by_several_nodes_is_redialed_to_find_others() -> None:
    """With a headless service or a load balancer, each dial may reach a different node."""
    subject = bootstrapped(heartbeat_interval=1e6, suspicion_timeout=1e6)
    subject.reach(1, BOOTSTRAP)
    subject.receive(1, join("a"))
    effects = subject.wait(5.0)
    assert BOOTSTRAP in dials(effects)
    subject.reach(2, BOOTSTRAP)
    subject.receive(2, join("b"))
    assert subject.statuses() == {"a": "active", "b": "active"}


def test_bootstrap_peer_is_not_dialed_while_connected() -> None:
    subject = bootstrapped(heartbeat_interval=1e6, suspicion_timeout=1e6)
    subject.reach(1, BOOTSTRAP)
    subject.receive(1, join("boot", gossip_endpoint=BOOTSTRAP))
    assert dials(subject.wait(600.0)) == []
    assert BOOTSTRAP in dials(subject.lose(1) + subject.wait(0.1))


# After a restart


def test_restarted_node_dials_stored_member_addresses() -> None:
    subject = Subject(started=False)
    effects = subject.handle(Started(**STARTED, peers=(record("a"), record("b"))))
    assert sorted(dials(effects)) == [endpoint("a"), endpoint("b")]
    assert subject.statuses() == {"a": "lost", "b": "lost"}


def test_many_stored_addresses_do_not_delay_dialing_address_learned_from_peer() -> None:
    subject = Subject(started=False)
    subject.handle(Started(**STARTED, peers=tuple(map(record, names(200)))))
    subject.legacy(1, "p")
    assert dials(subject.receive(1, frames.names("p", ["x"]))) == [endpoint("x")]


def test_member_is_stored_on_join_and_forgotten_after_leaving() -> None:
    subject = quiet()
    assert "x" in remembered(subject.joined(1, "x"))
    effects = deliver_rows(subject, row(later("x", left=WALL + GONE)))
    subject.lose(1, 1000)
    assert forgotten(effects + subject.wait(70.0)) == ["x"]


@pytest.mark.parametrize(("is_set", "status"), [(True, "suspected"), (False, "active")])
def test_fixed_suspicion_timeout_suspects_silent_legacy_node_without_waiting_for_dials(
    is_set: bool, status: str
) -> None:
    subject = Subject(suspicion_timeout_is_set=is_set)
    subject.legacy(1, "p")
    subject.wait(29.9)
    assert subject.statuses() == {"p": "active"}
    subject.wait(2.1)
    assert subject.statuses() == {"p": status}


# Edge cases of connection attempts


@pytest.mark.parametrize(("own", "prunes"), [(endpoint("me"), False), (None, True)])
def test_surplus_connections_to_nat_peers_are_closed_only_if_local_node_is_behind_nat(
    own, prunes
) -> None:
    subject = quiet(gossip_endpoint=own)
    for link, name in enumerate(names(MESH_DEGREE + 20), 1):
        subject.joined(link, name, gossip_endpoint=None)
    assert bool(closed(subject.wait(15.0))) == prunes


@pytest.mark.slow
@pytest.mark.parametrize(("members", "least", "most"), [(1, 50, 200), (20, 5, 20)])
def test_retry_rate_for_failing_bootstrap_peer_decreases_with_cluster_size(
    members, least, most
) -> None:
    subject, tries, dialing = crowded(members, bootstrap=(BOOTSTRAP,)), 0, True
    for _ in range(200):
        if dialing:
            subject.handle(DialFailed(BOOTSTRAP, refused=True))
            tries += 1
        dialing = BOOTSTRAP in dials(subject.wait(1.0))
    assert least <= tries <= most


def bootstrap_notices(subject: Subject, *causes: str) -> list[Notice]:
    failures = [DialFailed(BOOTSTRAP, refused=False, detail=cause) for cause in causes]
    logged = [it for each in failures for it in subject.handle(each) if isinstance(it, Notice)]
    return [it for it in logged if it.kind is NoticeKind.BOOTSTRAP_SILENT]


def joined_to_bootstrap_peer() -> Subject:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    subject.receive(1, join("x"))
    return subject


@pytest.mark.slow
def test_bootstrap_peer_that_left_is_reported_once_until_it_fails_differently() -> None:
    subject = joined_to_bootstrap_peer()
    deliver_rows(subject, row(later("x", left=WALL + GONE)))
    subject.lose(1, 1000)
    [notice] = bootstrap_notices(subject, "broken pipe", *["connection refused"] * 3)
    assert "has left" in notice.detail
    subject.wait(3600.0)
    assert subject.statuses() == {}
    assert bootstrap_notices(subject, "connection refused") == []
    assert f"bootstrap: {notice.detail}" in subject.reasons()
    [notice] = bootstrap_notices(subject, "TLS: wrong version number")
    assert "Use ws://" in notice.detail


def test_crashed_bootstrap_peer_is_attributed_to_suspicion_unless_cause_is_specific() -> None:
    subject = joined_to_bootstrap_peer()
    subject.lose(1)
    logged = bootstrap_notices(subject, "connection refused", "TLS: wrong version number")
    assert [notice.caused_by for notice in logged] == [NoticeKind.PEER_SUSPECTED, None]


def unplugged(subject: Subject, seconds: int) -> list[Effect]:
    """Advance the clock while no frame arrives and every dial fails, and return the effects."""
    effects: list[Effect] = []
    for _ in range(seconds):
        latest = subject.wait(1.0)
        effects += latest
        while urls := dials(latest):
            latest = subject.handle(DialFailed(urls[0], refused=False, detail="no route to host"))
            effects += latest
    return effects


def test_unplugged_bootstrap_peer_is_reported_once_per_outage() -> None:
    url = endpoint("x")
    subject = Subject(bootstrap=(url,), probe_interval=1.0)
    subject.reach(1, url)
    subject.receive(1, join("x"))
    for _ in range(2):
        # The outage is too short for the node to close the silent connection.
        assert notices(unplugged(subject, 20)).count((NoticeKind.BOOTSTRAP_SILENT, url)) == 1
        for _ in range(100):
            subject.receive(1, frames.heartbeat("x"))
            subject.wait(0.1)


def test_health_gives_one_remedy_for_several_failing_bootstrap_peers() -> None:
    urls = tuple(map(endpoint, names(3)))
    subject = Subject(bootstrap=urls)
    for url in urls:
        subject.handle(DialFailed(url, refused=True))
    [reason] = subject.node.overview(subject.now).reasons
    assert reason.count("Start the peer") == 1
    assert "3 peers" in reason


def test_log_includes_error_detail_of_failed_bootstrap_dial() -> None:
    effects = bootstrapped().handle(DialFailed(BOOTSTRAP, refused=False, detail="no such name"))
    [detail] = [it.detail for it in effects if isinstance(it, Notice)]
    assert detail.startswith(f"Can't join {BOOTSTRAP} (no such name). ")
    assert detail.endswith(" This node keeps retrying.")


@pytest.mark.parametrize(("unlinked", "starting"), [(0, False), (1, True), (80, False)])
def test_startup_waits_for_connection_to_every_member_of_full_mesh(unlinked, starting) -> None:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    subject.receive(1, join("seed"))
    deliver_rows(subject, *map(row, names(unlinked)))
    subject.wait(0.5)
    assert subject.node.starting == starting


def test_startup_waits_for_first_dial_to_stored_member() -> None:
    subject = quiet(started=False)
    subject.handle(Started(WALL, (record("x"),)))
    subject.wait(0.5)
    assert subject.node.starting


def test_unidentified_incoming_connection_does_not_delay_dialing_new_member() -> None:
    subject = listening()
    subject.accept(2)
    assert dials(deliver_rows(subject, row("x")) + subject.wait(1.0)) == [endpoint("x")]


def test_failed_member_is_suspected_even_if_it_earlier_refused_duplicate_connection() -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.reach(3, endpoint("x"))
    subject.lose(3, CloseCode.NOT_ADMITTED)
    subject.lose(2)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "suspected"


def test_new_node_does_not_redial_bootstrap_peer_while_waiting_for_its_join_reply() -> None:
    subject = bootstrapped(started=False)
    subject.handle(Started(WALL, sync_status=NEW))
    subject.reach(1, BOOTSTRAP)
    assert not dials(subject.wait(2))
