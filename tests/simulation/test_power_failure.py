"""Clusters that restart after a power failure, and can't reach all of their members at first."""

import pytest

from gossip.core.machine.events import ForgetRequested
from gossip.core.verdicts.timeouts import MIN_SEARCH_TIME
from gossip.sim.cluster import Cluster, url_of
from tests.support.marks import mostly_full

ONE, OTHER = ("n001", "n002"), ("n003", "n004")
LOST_FOR = 1_800.0
DAY = 86_400_000
YEAR = 365 * DAY


def dark(seed: int = 1) -> Cluster:
    """Return a cluster whose two racks lost power just after its bootstrap peer left."""
    cluster = Cluster(seed, 5, settings={"lost_for": LOST_FOR})
    cluster.start("n000", *ONE, *OTHER)
    cluster.wait_for(cluster.complete, within=10)
    cluster.run(5)
    cluster.stop("n000")
    cluster.run(3)
    for name in (*ONE, *OTHER):
        cluster.kill(name, dark=True)
    return cluster


def lost(cluster: Cluster, name: str) -> set[str]:
    """Return the members that this node's health check reports as lost."""
    host = cluster.hosts[name]
    said = [each for each in host.node.overview(host.clock()).reasons if each.startswith("lost")]
    return {other for other in cluster.hosts if other in "".join(said)}


def cycle(cluster: Cluster, *names: str) -> None:
    for name in names:
        cluster.kill(name, dark=True)
    cluster.start(*names)


def dials(cluster: Cluster, seconds: float) -> int:
    """Run for `seconds`, and return the number of connection attempts by all running nodes."""
    counters = [host.node.overview(host.clock()).stats for host in cluster.up]
    before = sum(stats.dials for stats in counters)
    cluster.run(seconds)
    return sum(stats.dials for stats in counters) - before


def assert_they_meet(cluster: Cluster) -> None:
    cluster.write(ONE[0], "k", b"1")
    cluster.heal()
    cluster.wait_for(lambda: cluster.complete() and cluster.visible("k", b"1"), within=90, every=1)
    assert [lost(cluster, host.name) for host in cluster.up] == [set()] * len(cluster.up)


@pytest.mark.parametrize("late", mostly_full([30.0, LOST_FOR - 60]))
@pytest.mark.parametrize("seed", range(3))
def test_racks_reconnect_if_network_stays_down_long_after_power_is_restored(
    seed: int, late: float
) -> None:
    cluster = dark(seed)
    cluster.partition(ONE)
    cluster.start(*ONE, *OTHER)
    assert lost(cluster, ONE[0]) == {ONE[1], *OTHER}
    assert dials(cluster, late) < 100 + 3 * late
    assert lost(cluster, ONE[0]) == set(OTHER)
    assert_they_meet(cluster)


@pytest.mark.parametrize("apart", [1.0, 12.0, 100.0])
def test_search_for_lost_members_continues_after_more_restarts(apart: float) -> None:
    cluster = dark()
    cluster.partition(ONE)
    cluster.start(*ONE, *OTHER)
    for _ in range(3):
        cluster.run(apart)
        cycle(cluster, *ONE, *OTHER)
    cluster.run(60)
    assert lost(cluster, ONE[0]) == set(OTHER)
    assert_they_meet(cluster)


@pytest.mark.parametrize("skews", [(-YEAR, 0), (YEAR, YEAR), (0, YEAR)])
@pytest.mark.parametrize("restarts", [False, True])
def test_wrong_clock_does_not_end_search_for_lost_members(
    skews: tuple[int, int], restarts: bool
) -> None:
    cluster = dark()
    cluster.partition(ONE)
    for step, skew in enumerate(skews):
        for host in cluster.hosts.values():
            host.skew = skew
        if restarts or not step:
            cycle(cluster, *ONE, *OTHER)
        cluster.run(60)
    # If the clock jumped forward before a restart, the other members seem to have expired. The node
    # still tries to connect to them, but doesn't report them as lost.
    overdue = restarts and skews[0] < skews[1]
    assert lost(cluster, ONE[0]) == (set() if overdue else set(OTHER))
    assert_they_meet(cluster)


def test_wiped_node_learns_list_of_lost_members_from_its_peer() -> None:
    cluster = dark()
    cluster.partition(ONE)
    cluster.start(ONE[0], *OTHER)
    cluster.restart(ONE[1], keep_disk=False)
    cluster.run(60)
    cycle(cluster, ONE[0])
    cluster.run(60)
    assert lost(cluster, ONE[0]) == lost(cluster, ONE[1]) == set(OTHER)


def test_restart_does_not_extend_how_long_a_node_searches_for_lost_members() -> None:
    cluster = dark()
    cluster.start(*ONE)
    cluster.run(LOST_FOR / 2)
    cycle(cluster, *ONE)
    cluster.run(LOST_FOR / 2 + 15)
    assert lost(cluster, ONE[0]) == set()
    assert set(cluster.hosts[ONE[0]].disk.peers) == {ONE[1]}


@pytest.mark.parametrize("after", [2.0, 60.0])
def test_forgetting_lost_member_takes_effect_on_all_nodes_immediately(after: float) -> None:
    cluster = dark()
    cluster.start(*ONE, OTHER[0])
    cluster.run(after)
    process = cluster.hosts[ONE[0]].process
    assert process is not None
    process.feed(ForgetRequested(OTHER[1]))
    cluster.run(1)
    assert [lost(cluster, host.name) for host in cluster.up] == [set()] * 3
    cycle(cluster, *ONE, OTHER[0])
    cluster.run(2)
    assert [lost(cluster, host.name) for host in cluster.up] == [set()] * 3


@pytest.mark.parametrize("away", [10.0, 100.0, LOST_FOR + 200])
@pytest.mark.full
def test_member_that_left_while_node_was_down_is_not_reported_lost(away: float) -> None:
    cluster = dark()
    cluster.start(*ONE, *OTHER)
    cluster.wait_for(cluster.complete, within=90)
    cluster.run(1)
    cluster.kill(ONE[0], dark=True)
    cluster.stop(OTHER[1])
    cluster.run(away)
    cluster.start(ONE[0])
    cluster.run(10)
    assert lost(cluster, ONE[0]) == set()
    cluster.run(70)
    assert [lost(cluster, host.name) for host in cluster.up] == [set()] * 3
    stored = {peer.gossip_endpoint for peer in cluster.hosts[ONE[0]].disk.peers.values()}
    assert stored == {url_of(ONE[1]), url_of(OTHER[0])}


def pass_time(cluster: Cluster, milliseconds: int) -> None:
    """Advance all wall clocks, as if the machines had been off for that long."""
    for host in cluster.hosts.values():
        host.skew += milliseconds


@pytest.mark.parametrize("suspected", [False, True], ids=["at-once", "switch-first"])
@pytest.mark.parametrize("off", [7 * DAY, YEAR, -YEAR], ids=["week", "ahead", "behind"])
def test_nodes_that_start_minutes_apart_without_network_reconnect_later(
    off: int, suspected: bool
) -> None:
    cluster = dark()
    cluster.start(*ONE, *OTHER)
    cluster.wait_for(cluster.complete, within=90)
    cluster.run(1)
    for name in (*ONE, *OTHER):
        cluster.partition([name])
    cluster.run(30 if suspected else 0)
    for host in cluster.up:
        cluster.kill(host.name, dark=True)
    pass_time(cluster, off)
    for name in (*ONE, *OTHER):
        cluster.start(name)
        cluster.run(180)
    assert_they_meet(cluster)


@pytest.mark.parametrize("saw_it", [False, True], ids=["while-off", "while-running"])
def test_lost_member_expires_even_if_survivor_restarts_every_two_days(saw_it: bool) -> None:
    cluster = Cluster(1, 2)
    cluster.start("n000", "n001")
    cluster.wait_for(cluster.complete, within=10)
    cluster.run(5)
    cluster.kill("n000")
    cluster.run(5 if saw_it else 0)
    named = []
    for _ in range(3):
        cycle(cluster, "n001")
        cluster.run(MIN_SEARCH_TIME + 30)
        named.append(lost(cluster, "n001"))
        cluster.kill("n001")
        pass_time(cluster, 2 * DAY)
    assert named == [{"n000"}, {"n000"}, set()]
    assert not cluster.hosts["n001"].disk.peers
