"""One DNS name that stands for all nodes, as with a headless service or a load balancer."""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster

ALL = "ws://all.example:3000/ws"


def behind_one_name(seed: int, size: int) -> Cluster:
    """Return a cluster whose only bootstrap peer is the common name of all nodes."""
    cluster = Cluster(seed, size, settings={"bootstrap": (ALL,)})
    for name in cluster.hosts:
        cluster.world.network.register(ALL, name)
    return cluster


@pytest.mark.parametrize("size", [2, 4, 10])
def test_nodes_with_only_shared_dns_name_as_bootstrap_peer_form_one_cluster(size: int) -> None:
    for seed in range(5):
        cluster = behind_one_name(seed, size)
        cluster.start()
        cluster.wait_for(cluster.complete, within=30, every=0.1)


@pytest.mark.full
def test_connected_nodes_rarely_reconnect_to_shared_dns_name() -> None:
    cluster = behind_one_name(1, 4)
    cluster.start()
    cluster.wait_for(cluster.complete, within=30, every=0.1)
    cluster.run(600)
    before = {host.name: host.node.overview(host.clock()).stats.dials for host in cluster.up}
    cluster.run(600)
    assert all(
        host.node.overview(host.clock()).stats.dials - before[host.name] <= 8 for host in cluster.up
    )
    assert cluster.notices(NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED) == []
