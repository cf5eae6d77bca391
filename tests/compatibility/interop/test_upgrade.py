"""A cluster of the last release is upgraded node by node while clients write and delete keys."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.interop.upgrade_traffic import UpgradeTraffic
from tests.support.network.ports import free_ports
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout, run_from
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PUBLIC, HIDDEN = 3, 2
LISTED = 10.0
"""The most seconds allowed between a node becoming ready and all nodes listing each other."""


@pytest.fixture
def old(tmp_path: Path) -> Path:
    return checkout(tmp_path / "code", NEWEST_RELEASE)


@pytest.fixture
def nodes(tmp_path: Path, old: Path) -> Iterator[list[NodeProcess]]:
    """Start five nodes of the last release. The first two advertise no URL, as if behind NAT."""
    ports = free_ports(PUBLIC + HIDDEN)
    peers = ",".join(f"ws://localhost:{port}/ws" for port in ports[HIDDEN:])
    nodes = [
        NodeProcess(port, tmp_path / f"node-{port}", settings={"GOSSIP_BOOTSTRAP_PEERS": peers})
        for port in ports
    ]
    for node in nodes[:HIDDEN]:
        node.settings["GOSSIP_PUBLIC_URL"] = "none"
    try:
        for node in nodes:
            run_from(node, old)
            node.start()
        for node in nodes:
            node.wait_ready()
        eventually(lambda: all_list_all(nodes))
        yield nodes
    finally:
        for node in nodes:
            node.kill()


def all_list_all(nodes: list[NodeProcess]) -> bool:
    """Whether all nodes list each other as active."""
    ids = [node.client.node_id() for node in nodes]
    for node, own in zip(nodes, ids, strict=True):
        listed = node.client.statuses()
        assert listed == {node_id: "active" for node_id in ids if node_id != own}, node.port
    return True


def replace(node: NodeProcess, code: Path | None, nodes: list[NodeProcess]) -> None:
    """Stop a node, start it with other code, and wait until all nodes list each other."""
    assert node.stop() == 0
    run_from(node, code)
    node.start()
    node.wait_ready()
    eventually(lambda: all_list_all(nodes), within=LISTED)


def test_rolling_upgrade_and_rollback_lose_no_writes_or_deletes(
    nodes: list[NodeProcess], old: Path
) -> None:
    clients = [node.client for node in nodes]
    ids = [client.node_id() for client in clients]
    with UpgradeTraffic(clients) as traffic:

        def turn(node: NodeProcess, code: Path | None) -> None:
            with traffic.replacing(node.client):
                replace(node, code, nodes)
            # Every mix of old and new nodes must handle both kinds of delete.
            deleted, quickly_deleted = len(traffic.deleted), len(traffic.quickly_deleted)
            eventually(lambda: len(traffic.deleted) > deleted)
            eventually(lambda: len(traffic.quickly_deleted) > quickly_deleted)

        for node in nodes:
            # The node must find the others by the addresses that the released version stored.
            node.settings["GOSSIP_BOOTSTRAP_PEERS"] = ""
            turn(node, None)
        turn(nodes[-1], old)
        turn(nodes[-1], None)
    assert [client.node_id() for client in clients] == ids
    assert len(traffic.expected) > len(traffic.deleted) > 0 < len(traffic.expiring)
    traffic.wait_replicated(clients)
