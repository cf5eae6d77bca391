"""Tests with real nodes that only peers with the cluster key can join."""

import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from gossip.conf.cluster_key import new_key, read_key, write_key
from tests.integration.cluster_keys import NOT_ADMITTED, all_accept, give, keys_file
from tests.integration.management_commands import gossip
from tests.integration.node_settings import SETTINGS
from tests.support.clients.background_writes import Traffic
from tests.support.clients.node_client import dialed
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually


def suspected(nodes: Iterable[NodeProcess]) -> set[str]:
    """Return the members that any of these nodes has ever suspected, according to their logs."""
    texts = (node.output.read_text() for node in nodes)
    return {name for text in texts for name in re.findall(r"peer_suspected subject=(\S+)", text)}


def lists(node: NodeProcess, others: set[str]) -> bool:
    """Whether this node lists exactly these members as active."""
    active = {name for name, status in node.client.statuses().items() if status == "active"}
    return active == others


@pytest.fixture(scope="module")
def closed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Two nodes that accept only peers with their cluster key."""
    cluster = Cluster(tmp_path_factory.mktemp("closed"), 2, settings=SETTINGS)
    give(cluster, write_key(new_key()))
    with cluster:
        yield cluster


def test_peer_without_cluster_key_is_disconnected_and_ignored(closed: Cluster) -> None:
    client = closed.clients[0]
    client.set("secret", 1)
    with dialed(closed.nodes[0].port, "stranger") as peer:
        peer.send("gossip", {"key": "strange", "value": 1, "version": 1})
        peer.send_raw('{"type":"sync","data":{"x":"page"},"ttl":0}')
        peer.join()
        assert peer.close_code() == NOT_ADMITTED
    assert client.data() == {"secret": 1}
    assert "stranger" not in client.statuses()


@pytest.mark.full
def test_100_unauthenticated_connections_do_not_disturb_members(closed: Cluster) -> None:
    node, other = closed.nodes
    with ExitStack() as crowd:
        for number in range(100):
            stranger = crowd.enter_context(dialed(node.port, f"stranger-{number}"))
            if number % 2:
                stranger.join()
        version = other.client.set("beside", 1)
        eventually(lambda: node.client.state().get("beside", {}).get("version") == version)
        eventually(lambda: node.client.stats()["links"] == 1)
    assert lists(node, {other.client.node_id()})
    assert suspected(closed) == set()
    other.client.delete("beside")


def test_keys_command_lists_cluster_keys_of_each_member(closed: Cluster) -> None:
    node = closed.nodes[0]
    status, output, _ = gossip(node, "keys")
    assert status == 0
    name = read_key(keys_file(node).read_text()).name
    ids = {client.node_id() for client in closed.clients}
    assert {tuple(line.split("\t")[:3]) for line in output.decode().splitlines()} == {
        (name, "active", node_id) for node_id in ids
    }


def test_only_owning_node_can_write_keys_under_its_node_id(closed: Cluster) -> None:
    owner, other = closed.clients
    key = f"@{owner.node_id()}/status"
    refused = other.post(key, "made up")
    assert (refused.status, refused.json["success"]) == (403, False)
    assert "belongs to the node" in refused.json["message"]
    owner.set(key, "up")
    eventually(lambda: other.data().get(key) == "up")
    assert other.delete(key).status == 403
    assert owner.delete(key).status == 200
    eventually(lambda: key not in other.data())


def wait_together(nodes: Iterable[NodeProcess]) -> None:
    """Wait until these nodes list each other, and nobody else, as active."""
    ids = {node.client.node_id(): node for node in nodes}
    for own, node in ids.items():
        eventually(partial(lists, node, ids.keys() - {own}))


def change(nodes: list[NodeProcess], old: str, new: str) -> None:
    """Rotate the key of running nodes: add the new one, prefer it, remove the old one."""
    for keys in (old, new), (new, old), (new,):
        give(nodes, *keys)
        eventually(partial(all_accept, nodes, *keys))
    wait_together(nodes)


@pytest.mark.full
def test_running_cluster_enables_and_rotates_keys_and_expels_member(tmp_path: Path) -> None:
    """Follows the steps of docs/operating/cluster-keys.md while clients write."""
    first, second, third = (write_key(new_key()) for _ in range(3))
    with Cluster(tmp_path, 5, settings=SETTINGS) as cluster:
        *staying, expelled = nodes = cluster.nodes
        with Traffic(cluster.clients) as traffic:
            give(nodes, first)
            for mode in "accept", "require":
                for node in nodes:
                    node.settings["GOSSIP_ADMISSION"] = mode
                    traffic.clients = [each.client for each in nodes if each is not node]
                    assert node.stop() == 0
                    node.bring_up()
                    wait_together(nodes)
            traffic.clients = cluster.clients
            change(nodes, first, second)
            assert suspected(nodes) == set()
            traffic.clients = [node.client for node in staying]
            change(staying, second, third)
            wait_together(staying)
            assert suspected(staying) == {expelled.client.node_id()}
        traffic.wait_replicated(traffic.clients)
