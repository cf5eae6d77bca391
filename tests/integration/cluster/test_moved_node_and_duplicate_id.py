"""Tests a node that moves to a new address, and two nodes that use the same ID."""

from collections.abc import Iterator
from pathlib import Path
from shutil import copytree
from urllib.parse import urlsplit

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

SETTINGS = {"GOSSIP_INTERVAL": "500", "GOSSIP_HEARTBEAT_INTERVAL": "1000"}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(tmp_path, 3, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def spare(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node outside the cluster that is not started yet."""
    node = NodeProcess(free_port(), tmp_path / "spare")
    yield node
    node.kill()


def _listed(node: NodeProcess, node_id: str) -> list[tuple[str, int | None]]:
    """Return the status and port of each entry with this ID in the node's member list."""
    peers = node.client.get("/gossip/peers?status=all").json["peers"]
    found = [peer for peer in peers if peer["nodeId"] == node_id]
    return [(peer["status"], urlsplit(peer["gossipEndpoint"]).port) for peer in found]


def _list_it_at(nodes: list[NodeProcess], node_id: str, port: int) -> None:
    """Wait until these nodes list the member as active at that port, and nowhere else."""
    for node in nodes:
        eventually(lambda: _listed(node, node_id) == [("active", port)])  # noqa: B023


def _says_so(node: NodeProcess) -> bool:
    return any(reason.startswith("identity") for reason in node.client.health()["reasons"])


def test_peers_learn_new_address_of_node_restarted_on_different_port(
    cluster: Cluster, spare: NodeProcess
) -> None:
    *others, mover = cluster.nodes
    node_id = mover.client.node_id()
    mover.client.set("before", 1)
    mover.kill()

    spare.data_dir, spare.settings = mover.data_dir, mover.settings
    spare.bring_up()
    assert spare.client.node_id() == node_id
    _list_it_at(others, node_id, spare.port)
    spare.client.set("after", 2)
    moved = Cluster.of([*others, spare])
    moved.wait_whole()
    assert moved.wait_equal().keys() == {"before", "after"}


@pytest.mark.parametrize("disk_copied", [True, False], ids=["copied disk", "same NODE_ID"])
@pytest.mark.full
def test_duplicate_node_id_is_reported_and_loses_no_writes(
    cluster: Cluster, spare: NodeProcess, disk_copied: bool
) -> None:
    *others, first = cluster.nodes
    assert first.stop() == 0
    if disk_copied:
        copytree(first.data_dir, spare.data_dir)
    else:
        first.settings["NODE_ID"] = "twin"
    first.bring_up()
    node_id = first.client.node_id()
    _list_it_at(others, node_id, first.port)
    spare.settings = first.settings
    spare.bring_up()
    both = first, spare
    eventually(lambda: any(_says_so(node) for node in both))
    for node in others:
        [(_, port)] = _listed(node, node_id)
        assert port in {first.port, spare.port}
    # Writes at either of them still reach all nodes.
    for value, node in enumerate(both):
        node.client.set(f"written/{value}", value)
    for node in [*others, *both]:
        eventually(lambda: len(node.client.data("written/")) == 2)  # noqa: B023

    first.stop()
    _list_it_at(others, node_id, spare.port)
    for node in others:
        _list_it_at([spare], node.client.node_id(), node.port)
