"""Simulates a firewall that silently drops existing connections but allows new ones."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossip.sim.cluster import Cluster as SimulatedCluster
from tests.support.network.network_fault_proxy import Network, Trouble
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import PROMPTLY, eventually

pytestmark = pytest.mark.full


@pytest.fixture(params=["abc", "aB"])
def network(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Network, Cluster]]:
    """Start nodes behind a simulated firewall. The first node is the bootstrap peer.

    Each letter of the parameter is a node ID, and the IDs decide which node opens each connection.
    A node with an uppercase ID has no public URL, so other nodes can't connect to it.
    """
    ids: str = request.param
    ports, proxy_ports = free_ports(len(ids)), free_ports(len(ids))
    first = f"ws://localhost:{proxy_ports[0]}/ws"
    nodes = [
        NodeProcess(
            port,
            tmp_path / node_id,
            settings={
                "NODE_ID": node_id,
                "GOSSIP_PUBLIC_URL": (
                    "none" if node_id.isupper() else f"ws://localhost:{proxy_port}/ws"
                ),
                "GOSSIP_BOOTSTRAP_PEERS": "" if node_id == ids[0] else first,
            },
        )
        for node_id, port, proxy_port in zip(ids, ports, proxy_ports, strict=True)
    ]
    with Network(zip(proxy_ports, ports, strict=True)) as network, Cluster.of(nodes) as cluster:
        yield network, cluster


def test_nodes_replace_silently_dropped_connections_within_seconds(
    network: tuple[Network, Cluster],
) -> None:
    firewall, cluster = network
    lost = firewall.disturb_links(Trouble.HALF_OPEN, lambda links: links, 0.0)
    began = time.monotonic()
    for node in cluster:
        node.client.set(f"by/{node.port}", 1)
    written = {f"by/{node.port}": 1 for node in cluster}
    for node in cluster:
        eventually(lambda: node.client.data("by/") == written)  # noqa: B023
        eventually(lambda: set(node.client.statuses().values()) == {"active"})  # noqa: B023
    # Silent connections are closed after 30 seconds anyway. The next test has the exact limit.
    assert time.monotonic() - began < PROMPTLY
    lost.end()


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(("size", "unreachable"), [(3, ()), (2, ("n001",))], ids=["public", "nat"])
def test_simulated_nodes_replace_dropped_connections_within_three_seconds(
    size, unreachable, seed, monkeypatch
):
    cluster = SimulatedCluster(seed, size, unreachable=unreachable)
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=15)
    network, dropped = cluster.world.network, set()
    network.arrived = lambda end, _frame: dropped.update((end, end.peer))
    cluster.run(15)
    network.arrived = None
    # A partition would also block new connections.
    monkeypatch.setattr(network, "_passable", lambda end: end not in dropped)
    for name in cluster.hosts:
        cluster.write(name, name, b"1")

    def has_recovered():
        return cluster.complete() and all(cluster.visible(name, b"1") for name in cluster.hosts)

    cluster.wait_for(has_recovered, within=3)
    assert network.traffic.lost
