"""Failure detection for members that a node can reach only through another member, a witness."""

from collections.abc import Collection

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster, name_of
from tests.simulation.clusters import SPARSE

EAST, WEST = ["n000", "n001", "n002"], ["n003", "n004", "n005"]


def at_rest(size: int = 6, hidden: Collection[str] = (), **options) -> Cluster:
    cluster = Cluster(1, size, unreachable=hidden, **options)
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=30, every=0.5)
    cluster.run(20)
    return cluster


def two_sites(size: int = 6) -> Cluster:
    """Return a cluster of two sites that are connected only through the first node of each."""
    cluster = at_rest(size)
    names = list(cluster.hosts)
    east, west = names[: size // 2], names[size // 2 :]
    cluster.partition(east[1:], west, reset=True)
    cluster.partition(east[:1], west[1:], reset=True)
    cluster.run(120)
    assert cluster.complete()
    return cluster


def site_behind_nat() -> Cluster:
    """Return a cluster in which two nodes behind NAT can't reach the other site directly."""
    cluster = at_rest(hidden=WEST[1:])
    cluster.partition(EAST, WEST[1:], reset=True)
    cluster.run(120)
    assert cluster.complete()
    return cluster


def the_east_gives_up_the_west(cluster: Cluster) -> None:
    def listed() -> set[str | None]:
        return {cluster.statuses(here).get(there) for here in EAST for there in WEST[1:]}

    cluster.wait_for(lambda: "active" not in listed(), within=60, every=1.0)


def suspected_since(cluster: Cluster, time: float) -> set[str]:
    noticed = cluster.notices(NoticeKind.PEER_SUSPECTED)
    return {each.notice.subject for each in noticed if each.time > time}


def incarnations(cluster: Cluster) -> dict[str, int]:
    return {host.name: host.node.overview(host.clock()).me.incarnation for host in cluster.up}


def test_remote_site_is_suspected_while_only_connection_is_down_then_recovers() -> None:
    cluster = two_sites()
    cluster.partition(EAST, WEST)
    the_east_gives_up_the_west(cluster)
    cluster.heal()
    cluster.wait_for(cluster.complete, within=30, every=1.0)


def test_remote_site_is_suspected_when_its_gateway_stops() -> None:
    cluster = two_sites()
    cluster.stop(WEST[0])
    the_east_gives_up_the_west(cluster)


@pytest.mark.parametrize("gateway_returns", [False, True])
def test_members_behind_nat_are_suspected_when_their_site_loses_its_power(
    gateway_returns: bool,
) -> None:
    cluster = site_behind_nat()
    for name in WEST:
        cluster.kill(name, dark=True)
    if gateway_returns:
        cluster.restart(WEST[0])
    the_east_gives_up_the_west(cluster)


@pytest.mark.parametrize("size", [6, pytest.param(30, marks=pytest.mark.full)])
def test_two_idle_sites_cause_no_suspicions(size: int) -> None:
    """The small cluster idles for over 30 minutes, the time within which each unreachable member
    must publish a new descriptor.
    """
    cluster = two_sites(size)
    begun = cluster.now
    cluster.run(1_900 if size == 6 else 60)
    assert suspected_since(cluster, begun) == set()


def test_a_rolling_restart_of_two_sites_shows_no_suspicion() -> None:
    cluster = two_sites()
    begun = cluster.now
    for name in cluster.hosts:
        cluster.stop(name)
        cluster.run(8)
        cluster.restart(name)
        cluster.run(30)
    assert suspected_since(cluster, begun) == set()


def test_member_behind_nat_increments_incarnation_once_when_its_vouching_peer_fails() -> None:
    hidden = [name_of(index) for index in range(5, 20)]
    cluster = at_rest(20, hidden)
    before, begun = incarnations(cluster), cluster.now
    witnesses = {each.record.node_id: each.record.witness for each in cluster.up[0].node.members()}
    failed = witnesses[hidden[0]]
    cluster.kill(failed, dark=True)
    cluster.run(60)
    renewals = {name: now - before[name] for name, now in incarnations(cluster).items()}
    assert renewals == {name: int(witnesses.get(name) == failed) for name in renewals}
    assert suspected_since(cluster, begun) == {failed}


@pytest.mark.full
def test_members_behind_nat_need_not_reannounce_themselves_when_connections_rotate() -> None:
    cluster = at_rest(40, [name_of(index) for index in range(30, 40)], settings=SPARSE)
    before = incarnations(cluster)
    cluster.run(300)
    assert incarnations(cluster) == before
