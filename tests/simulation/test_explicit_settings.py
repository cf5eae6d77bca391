"""The effects of explicitly setting the suspicion timeout, hop limit and heartbeat interval."""

from itertools import pairwise
from typing import Any

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster, url_of
from tests.simulation.clusters import suspected_by_all

pytestmark = pytest.mark.quick

PATIENT = {"suspicion_timeout": 30.0, "suspicion_timeout_is_set": True}
LAST = "n003"


def four(settings: dict[str, Any], seed: int = 1, **options: Any) -> Cluster:
    cluster = Cluster(seed, 4, settings=settings, **options)
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=60, every=0.5)
    cluster.run(6)
    return cluster


def suspicions(cluster: Cluster) -> int:
    return len(cluster.notices(NoticeKind.PEER_SUSPECTED))


def test_short_pause_causes_suspicion_with_default_settings() -> None:
    cluster = four({})
    cluster.stall(LAST, 25)
    cluster.wait_for(lambda: suspected_by_all_others(cluster), within=2.5)


def suspected_by_all_others(cluster: Cluster) -> bool:
    return all(
        cluster.statuses(name)[LAST] == "suspected" for name in cluster.hosts.keys() - {LAST}
    )


@pytest.mark.parametrize(
    "unreachable",
    [(), pytest.param((LAST,), marks=pytest.mark.full)],
    ids=["dialable", "behind NAT"],
)
@pytest.mark.parametrize("fault", ["pause", "cut", "cut with resets"])
def test_outage_shorter_than_suspicion_timeout_causes_no_suspicion(
    fault: str, unreachable: tuple[str]
) -> None:
    # Use more seeds behind NAT, where reconnecting in time after the fault depends on chance.
    for seed in range(1, 31 if unreachable and fault != "pause" else 4):
        cluster = four(PATIENT, seed, unreachable=unreachable)
        if fault == "pause":
            cluster.stall(LAST, 20)
        else:
            cluster.partition([LAST], reset=fault == "cut with resets")
        cluster.run(20)
        cluster.heal()
        cluster.run(40)
        assert not suspicions(cluster), seed
        assert cluster.complete()


@pytest.mark.parametrize("timeout", [30.0, 90.0])
@pytest.mark.parametrize("fault", ["power failure", "cut with resets", "crash behind NAT"])
def test_silent_member_is_suspected_when_suspicion_timeout_expires(
    fault: str, timeout: float
) -> None:
    hidden = [LAST] if fault == "crash behind NAT" else []
    cluster = four(PATIENT | {"suspicion_timeout": timeout}, unreachable=hidden)
    if fault == "cut with resets":
        cluster.partition([LAST], reset=True)
    else:
        cluster.kill(LAST, dark=not hidden)
    # The timeout counts from the last frame, which may have arrived a few probes before the fault.
    cluster.run(timeout - 4)
    assert not suspicions(cluster)
    cluster.wait_for(lambda: suspected_by_all_others(cluster), within=5.5, every=0.1)


def test_refused_connection_causes_suspicion_without_waiting_for_timeout() -> None:
    cluster = four(PATIENT)
    cluster.kill(LAST)
    cluster.wait_for(lambda: suspected_by_all(cluster, LAST), within=0.5)


def test_crashed_member_is_dialed_about_once_a_second_during_suspicion_timeout() -> None:
    cluster = four(PATIENT)
    # Remove the host name, so that connection attempts fail immediately without being refused, as
    # with a stopped container.
    del cluster.world.network._names[url_of(LAST)]
    cluster.kill(LAST)
    cluster.run(5)
    before = [host.node.stats.dials for host in cluster.up]
    cluster.run(20)
    for host, earlier in zip(cluster.up, before, strict=True):
        assert 10 <= host.node.stats.dials - earlier <= 40
    cluster.wait_for(lambda: suspected_by_all_others(cluster), within=7, every=0.1)


@pytest.mark.parametrize("timeout", [0.03, 0.5])
def test_very_short_suspicion_timeout_keeps_healthy_connections_open(timeout: float) -> None:
    short = {"suspicion_timeout": timeout, "heartbeat_interval": timeout / 3}
    cluster = Cluster(1, 3, settings=PATIENT | short)
    cluster.start(apart=0.3)
    cluster.run(4)
    opened = [host.node.stats.links_opened for host in cluster.up]
    cluster.run(8)
    assert [host.node.stats.links_opened for host in cluster.up] == opened
    assert not suspicions(cluster)
    assert cluster.complete()


def test_member_reachable_by_indirect_probe_is_not_suspected_before_timeout() -> None:
    cluster = four(PATIENT)
    cluster.partition([LAST], ["n001"])
    cluster.run(25)
    assert not suspicions(cluster)


def test_node_waits_for_its_own_suspicion_timeout_even_if_peers_suspect_sooner() -> None:
    cluster = Cluster(1, 4)
    patient = cluster.hosts["n000"]
    patient.config = Cluster(1, 4, settings=PATIENT).hosts["n000"].config
    cluster.start(apart=0.1)
    cluster.run(10)
    cluster.stall(LAST, 20)
    for _ in range(18):
        cluster.run(1)
        assert cluster.statuses("n000")[LAST] == "active"
    assert cluster.statuses("n001")[LAST] == "suspected"


@pytest.mark.parametrize("most", [1, 2])
def test_push_stops_at_hop_limit_and_anti_entropy_delivers_rest(most: int) -> None:
    cluster = Cluster(1, 4, settings={"max_ttl": most, "max_ttl_is_set": True})
    cluster.start(apart=0.1)
    cluster.run(10)
    # Reduce the connections to a chain from n000 to n003.
    cluster.partition(["n000"], ["n002", "n003"], reset=True)
    cluster.partition(["n001"], ["n003"], reset=True)
    cluster.run(60)
    cluster.write("n000", "key", b"1")
    cluster.run(0.1)
    reached = [name for name in cluster.hosts if cluster.get(name, "key")]
    assert reached == list(cluster.hosts)[: most + 1]
    cluster.wait_for(cluster.equal, within=30, every=0.5)


def test_short_heartbeat_interval_on_one_node_speeds_up_heartbeats_in_both_directions() -> None:
    rare = {"interval": 3600.0}
    often = rare | {"heartbeat_interval": 0.5}
    cluster = Cluster(1, 3, settings=rare)
    cluster.hosts["n000"].config = Cluster(1, 3, settings=often).hosts["n000"].config
    cluster.start(apart=0.1)
    cluster.run(10)
    readings = []
    for _ in range(10):
        cluster.run(0.55)
        views = [*cluster.hosts["n000"].node.members(), cluster.hosts["n001"].node.members()[0]]
        readings.append(
            [n for view in views for n in (view.heartbeat_count, view.record.last_seen)]
        )
    for before, after in pairwise(readings):
        assert all(earlier < later for earlier, later in zip(before, after, strict=True))
