"""Two locations that are connected by one pair of nodes, so most members can't reach each other."""

from typing import Any

import pytest
from msgspec.structs import replace

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster, url_of

FAILURES = (NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED)


def two_locations(size: int, **settings: Any) -> Cluster:
    """Return a cluster that isn't started yet.

    Hosts with even numbers are in one location, and hosts with odd numbers are in the other. The
    only connection between the locations is the one between `n000` and `n001`.
    """
    cluster = Cluster(1, size, settings=settings, keep_notices=FAILURES)
    east, west = list(cluster.hosts)[0::2], list(cluster.hosts)[1::2]
    for name in west[1:]:
        host = cluster.hosts[name]
        host.config = replace(host.config, bootstrap=(url_of(west[0]),))
    cluster.partition(east[1:], west)
    cluster.partition(east[:1], west[1:])
    return cluster


def test_outage_shorter_than_suspicion_timeout_causes_no_suspicion_of_distant_members() -> None:
    cluster = two_locations(
        4, suspicion_timeout=90.0, suspicion_timeout_is_set=True, cleanup_timeout=180.0
    )
    cluster.start(apart=0.1)
    cluster.run(420)
    cluster.stop("n001")
    cluster.run(45)
    cluster.restart("n001")
    cluster.run(15)
    assert cluster.notices(*FAILURES) == []
    assert cluster.complete()


@pytest.mark.parametrize(("behind", "cleanup_timeout"), [(90, 60.0), (12, 10.0)])
def test_node_with_slow_clock_keeps_distant_members_active(
    behind: int, cleanup_timeout: float
) -> None:
    cluster = two_locations(4, cleanup_timeout=cleanup_timeout)
    cluster.hosts["n002"].skew = -1000 * behind
    cluster.start(apart=0.1)
    cluster.run(180)
    # During the first minute, the nodes find out which members they can't reach.
    assert [each for each in cluster.notices(*FAILURES) if each.time > 60] == []
    assert cluster.complete()


def test_cluster_across_two_locations_forms_without_repeated_false_suspicions() -> None:
    cluster = two_locations(12)
    cluster.start(apart=0.1)
    cluster.run(90)
    assert max(host.node.stats.refutations for host in cluster.up) <= 2
    assert cluster.complete()
