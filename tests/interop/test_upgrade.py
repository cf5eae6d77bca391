"""A cluster of an earlier release is upgraded node by node while clients write."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.ports import free_ports
from tests.support.process import NodeProcess
from tests.support.released import FORMAT_2, RELEASE_0_2, RELEASE_0_3, REVISION, checkout, run_from
from tests.support.traffic import Traffic
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PUBLIC, HIDDEN = 3, 2
LISTED = 10.0
"""Seconds from the start of a node until all nodes list each other."""


@pytest.fixture(scope="module", params=[REVISION, FORMAT_2, RELEASE_0_2, RELEASE_0_3])
def old(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Path:
    return checkout(tmp_path_factory.mktemp("released") / "code", request.param)


@pytest.fixture
def nodes(tmp_path: Path, old: Path) -> Iterator[list[NodeProcess]]:
    """Five nodes of the released version; nobody can dial the first two."""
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
            # The checks of Django 6.1 open the database before these releases have made it.
            node.data_dir.mkdir(mode=0o700, exist_ok=True)
            (node.data_dir / "gossip.sqlite3").touch()
            run_from(node, old)
            node.start()
        for node in nodes:
            node.wait_ready(60)
        eventually(lambda: all_list_all(nodes), within=30)
        yield nodes
    finally:
        for node in nodes:
            node.kill()


def all_list_all(nodes: list[NodeProcess], *, apart: bool = False) -> bool:
    """Whether all nodes list each other as active.

    With `apart`, the nodes that nobody can dial need not list each other.
    """
    ids = [node.client.node_id() for node in nodes]
    for node, own in zip(nodes, ids, strict=True):
        listed = node.client.statuses()
        if apart and own in ids[:HIDDEN]:
            listed |= dict.fromkeys(ids[:HIDDEN], "active")
            del listed[own]
        assert listed == {node_id: "active" for node_id in ids if node_id != own}, node.port
    return True


def replace(node: NodeProcess, code: Path | None, nodes: list[NodeProcess]) -> None:
    """Stop a node, start it with other code, and wait until all nodes list each other."""
    assert node.stop() == 0
    run_from(node, code)
    node.start()
    node.wait_ready(60)
    # Nodes of different versions tell each other only of members with an address. So two nodes
    # that nobody can dial list each other once the first public node is upgraded.
    apart = nodes[HIDDEN].prefix != ()
    eventually(lambda: all_list_all(nodes, apart=apart), within=LISTED)


def test_released_nodes_are_upgraded_one_by_one_and_one_node_goes_back(
    nodes: list[NodeProcess], old: Path
) -> None:
    clients = [node.client for node in nodes]
    ids = [client.node_id() for client in clients]
    with Traffic(clients) as traffic:

        def turn(node: NodeProcess, code: Path | None) -> None:
            traffic.clients = [each for each in clients if each is not node.client]
            replace(node, code, nodes)
            traffic.clients = clients

        for node in nodes:
            # The node must find the others by the addresses that the released version stored.
            node.settings["GOSSIP_BOOTSTRAP_PEERS"] = ""
            turn(node, None)
        turn(nodes[-1], old)
        turn(nodes[-1], None)
    assert [client.node_id() for client in clients] == ids
    assert len(traffic.expected) > len(traffic.deleted) > 0 < len(traffic.expiring)
    for client in clients:
        eventually(lambda: client.data() == traffic.expected)  # noqa: B023
