"""A member that only some nodes can reach stays active, and the health check reports its URL."""

import time
from pathlib import Path

from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess, started
from tests.support.waiting import eventually

SOON = {
    "GOSSIP_HEARTBEAT_INTERVAL": "1000",
    "GOSSIP_SUSPICION_TIMEOUT": "1500",
    "GOSSIP_CLEANUP_TIMEOUT": "2000",
}
"""Timeouts short enough for a wrongly suspected member to become `lost` during the test."""


def all_listed(cluster: Cluster) -> bool:
    ids = {each.settings["NODE_ID"] for each in cluster}
    for each in cluster:
        others = ids - {each.settings["NODE_ID"]}
        assert each.client.statuses() == dict.fromkeys(others, "active"), each.settings["NODE_ID"]
    return True


def stays(cluster: Cluster, seconds: float = 4.0) -> None:
    """Wait until every node has listed all the others as active for `seconds` without a break.

    A node that can't reach a member suspects it once, but must not suspect it again.
    """
    since = time.monotonic()
    end = since + 30
    while time.monotonic() - since < seconds:
        try:
            all_listed(cluster)
        except AssertionError:
            since = time.monotonic()
            if since > end:
                raise
        time.sleep(0.1)


def test_nodes_advertising_same_public_url_stay_active_and_replicate(tmp_path: Path) -> None:
    ports = free_ports(3)
    shared, first = f"ws://localhost:{ports[0]}/ws", f"ws://127.0.0.1:{ports[0]}/ws"
    nodes = [
        NodeProcess(port, tmp_path / node_id, settings=SOON | {"NODE_ID": node_id})
        for node_id, port in zip("abc", ports, strict=True)
    ]
    for node in nodes:
        node.settings["GOSSIP_PUBLIC_URL"] = shared
    for node in nodes[1:]:
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = first
    cluster = Cluster.of(nodes)
    with started(*nodes):
        for node in nodes:
            node.wait_ready()
        eventually(lambda: all_listed(cluster))
        for node in nodes[1:]:
            eventually(lambda: f"unreachable: This node can't connect to {shared}" in reasons(node))  # noqa: B023
        stays(cluster)
        for node in nodes:
            node.client.set(f"by/{node.port}", 1)
        eventually(lambda: all(len(client.data("by/")) == 3 for client in cluster.clients))


def reasons(node: NodeProcess) -> str:
    return "\n".join(node.client.health()["reasons"])
