"""Simulated clusters that are large enough to form a partial mesh."""

from statistics import median

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import NoticeKind
from gossip.core.roster.sizes import SLACK, SPARSE_DEGREE
from gossip.sim.cluster import Cluster
from tests.simulation.clusters import CALM, SPARSE, crowd, parts, suspected_by_all, tables


@pytest.fixture(scope="module")
def settled() -> Cluster:
    """A large cluster for tests that neither stop nor cut off any of its nodes."""
    # Nodes don't close recently opened connections, so after the default 20 seconds some would
    # still have far too many.
    return crowd(seconds=40)


def test_a_large_cluster_has_few_links_per_node_and_is_connected(settled: Cluster) -> None:
    held = settled.links_of_each()
    assert min(held.values()) >= SPARSE_DEGREE - 1
    assert max(held.values()) <= SPARSE_DEGREE + SLACK + 2
    assert len(parts(settled)) == 1
    assert settled.notices(NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED) == []


@pytest.mark.full
def test_links_change_over_time_and_the_cluster_stays_connected(settled: Cluster) -> None:
    before = set(settled.links())
    settled.run(120)
    assert len(before - set(settled.links())) > len(before) // 10
    assert len(parts(settled)) == 1
    assert settled.complete()


def test_a_write_reaches_all_nodes_of_a_large_cluster_within_300_ms(settled: Cluster) -> None:
    settled.write("n005", "key", b"1")
    settled.wait_for(lambda: settled.visible("key", b"1"), within=0.3)


@pytest.mark.parametrize(("size", "bootstraps", "within"), [(41, 2, 2), (91, 1, 3)])
@pytest.mark.full
def test_a_new_node_and_the_others_list_each_other_within_seconds(
    size: int, bootstraps: int, within: int
) -> None:
    cluster = Cluster(1, size, conditions=CALM, bootstraps=bootstraps)
    *rest, last = cluster.hosts
    cluster.start(*rest, apart=4 / size)
    cluster.run(30)
    cluster.start(last)
    cluster.wait_for(cluster.complete, within=within)


@pytest.mark.full
def test_many_nodes_form_a_cluster_although_bootstrap_peers_accept_few_links() -> None:
    few = Limits(links=40)
    cluster = Cluster(1, 100, conditions=CALM, bootstraps=2, settings={"limits": few})
    cluster.start(apart=0.01)
    cluster.wait_for(cluster.complete, within=10, every=0.1)
    assert cluster.notices(NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED) == []


@pytest.mark.full
def test_a_cluster_recovers_when_half_of_its_nodes_are_killed_at_once() -> None:
    cluster = crowd()
    for name in list(cluster.hosts)[::2]:
        cluster.kill(name)
    cluster.wait_for(lambda: len(parts(cluster)) == 1, within=5, every=0.1)
    # Some killed nodes had only killed peers, so no survivor saw their connections break. Random
    # connection attempts find them in about a minute.
    cluster.wait_for(cluster.complete, within=240, every=1.0)
    cluster.run(10)
    assert min(cluster.links_of_each().values()) >= SPARSE_DEGREE - 1


@pytest.mark.full
def test_cluster_that_shrinks_to_eight_nodes_becomes_full_mesh() -> None:
    cluster = crowd()
    for name in list(cluster.hosts)[8:]:
        cluster.kill(name)
    cluster.wait_for(cluster.complete, within=240, every=1.0)
    cluster.wait_for(lambda: len(cluster.links()) == 8 * 7 // 2, within=10, every=0.5)


@pytest.mark.full
def test_the_last_three_nodes_of_a_cluster_link_to_each_other() -> None:
    """Two of the three are bootstrap peers, which start out without a connection between them."""
    cluster = crowd()
    cluster.wait_for(lambda: ("n000", "n001") not in cluster.links(), within=600, every=1)
    for name in list(cluster.hosts)[3:]:
        cluster.stop(name)
    cluster.wait_for(lambda: len(cluster.links()) == 3, within=5, every=0.5)


def test_all_nodes_suspect_powered_off_host_within_ten_seconds() -> None:
    cluster = crowd()
    cluster.kill("n007", dark=True)
    # Detection typically takes four seconds, but every node must manage it within ten.
    cluster.wait_for(lambda: suspected_by_all(cluster, "n007"), within=10, every=0.1)


@pytest.mark.full
def test_killed_node_is_suspected_within_second_and_active_soon_after_restart() -> None:
    cluster = crowd()
    cluster.kill("n007")
    cluster.wait_for(lambda: suspected_by_all(cluster, "n007"), within=1, every=0.05)
    cluster.run(90)
    cluster.restart("n007", keep_disk=False)
    cluster.wait_for(cluster.complete, within=3, every=0.1)


@pytest.mark.full
def test_stopped_node_is_inactive_immediately_and_active_soon_after_restart() -> None:
    cluster = crowd()
    cluster.stop("n007")
    cluster.wait_for(
        lambda: all(cluster.statuses(host.name)["n007"] == "inactive" for host in cluster.up),
        within=0.3,
    )
    cluster.run(1)
    cluster.restart("n007", keep_disk=False)
    cluster.wait_for(cluster.complete, within=3, every=0.1)
    assert cluster.notices(NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED) == []


@pytest.mark.full
def test_node_behind_nat_lists_all_members_and_is_never_suspected() -> None:
    cluster = Cluster(1, 40, conditions=CALM, settings=SPARSE, bootstraps=2, unreachable={"n007"})
    cluster.start(apart=0.1)
    cluster.run(120)
    assert cluster.complete()
    assert cluster.notices(NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED) == []
    assert tables(cluster) == 1
    cluster.write("n007", "key", b"1")
    cluster.wait_for(lambda: cluster.visible("key", b"1"), within=1)


@pytest.mark.full
def test_cluster_with_most_nodes_behind_nat_stays_connected() -> None:
    hidden = {f"n{number:03}" for number in range(12, 40)}
    cluster = Cluster(1, 40, conditions=CALM, settings=SPARSE, bootstraps=2, unreachable=hidden)
    cluster.start(apart=0.1)
    cluster.run(60)
    assert len(parts(cluster)) == 1
    assert min(cluster.links_of_each().values()) >= 4
    before = sum(host.node.overview(host.clock()).stats.dials for host in cluster.up)
    cluster.run(60)
    after = sum(host.node.overview(host.clock()).stats.dials for host in cluster.up)
    assert after - before < 40 * 60 / 10
    assert cluster.notices(NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED) == []


@pytest.mark.full
def test_a_large_cluster_restarted_without_its_bootstrap_peers_is_connected() -> None:
    cluster = crowd()
    for name in cluster.hosts:
        cluster.kill(name)
    cluster.run(5)
    for name in list(cluster.hosts)[2:]:
        cluster.restart(name)
    cluster.wait_for(lambda: len(parts(cluster)) == 1, within=30, every=0.5)


@pytest.mark.full
def test_a_cluster_stays_connected_without_bootstrap_peers_after_a_total_outage() -> None:
    cluster = crowd()
    for name in cluster.hosts:
        cluster.partition([name])
    cluster.run(45)
    cluster.heal()
    cluster.run(120)
    assert cluster.complete()
    assert min(cluster.links_of_each().values()) >= 4
    # A node accepts every connection, and closes the extra ones shortly afterwards. The bootstrap
    # peers receive a new one almost every second, because all nodes reconnect to them.
    most = SPARSE_DEGREE + SLACK
    cluster.wait_for(lambda: max(cluster.links_of_each().values()) <= most, within=30, every=0.5)
    for name in list(cluster.hosts)[:2]:
        cluster.kill(name)
    cluster.run(30)
    assert len(parts(cluster)) == 1


@pytest.mark.full
def test_two_nodes_cut_off_from_each_other_cause_few_suspicions() -> None:
    cluster = crowd()
    cluster.partition(["n004"], ["n009"])
    cluster.run(150)
    suspected = cluster.notices(NoticeKind.PEER_SUSPECTED)
    # Each of the two nodes may suspect the other twice: when their connection breaks, and after a
    # random connection attempt.
    assert len(suspected) <= 4 * 39
    assert cluster.complete()


@pytest.mark.full
def test_the_writes_of_an_isolated_node_reach_all_others_within_eight_seconds() -> None:
    cluster = crowd()
    cluster.partition(["n007"])
    for number in range(200):
        cluster.write("n007", f"alone/{number}", b"1")
    cluster.run(20)
    cluster.heal()
    cluster.wait_for(cluster.equal, within=8, every=0.1)


@pytest.mark.full
def test_power_failure_of_half_of_cluster_is_detected_within_seconds() -> None:
    # Use the median because the probe order is random. One seed in four takes up to 15 s.
    assert median(_until_half_are_suspected(seed) for seed in range(9)) < 9


def _until_half_are_suspected(seed: int) -> float:
    cluster = crowd(10, seed=seed)
    failed = list(cluster.hosts)[5:]
    for name in failed:
        cluster.kill(name, dark=True)
    began = cluster.now
    cluster.wait_for(
        lambda: all(suspected_by_all(cluster, name) for name in failed), within=15, every=0.1
    )
    return cluster.now - began
