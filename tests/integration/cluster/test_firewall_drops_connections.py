"""Simulates a firewall that silently drops existing connections but allows new ones."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.network_fault_proxy import Network, Trouble
from tests.support.node_process import NodeProcess
from tests.support.ports import free_ports
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

BACK = 3.0
"""The seconds within which all members must be active again and have all writes."""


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
    assert time.monotonic() - began < BACK
    lost.end()
