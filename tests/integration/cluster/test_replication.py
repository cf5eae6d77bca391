"""Writes, deletes and expiries at one node reach all nodes."""

from functools import partial
from itertools import combinations
from typing import Any

import msgspec

from tests.support.clients.node_client import Client
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess, sockets
from tests.support.waiting import eventually


def test_a_write_at_any_node_reaches_all_nodes(cluster: Cluster) -> None:
    for number, writer in enumerate(cluster.clients):
        writer.set("greeting", {"from": number})
        for reader in cluster.clients:
            eventually(partial(_has, reader, "greeting", {"from": number}))


def test_a_delete_reaches_all_nodes_and_leaves_a_tombstone(cluster: Cluster) -> None:
    writer, *others = cluster.clients
    writer.set("doomed", 1)
    for other in others:
        eventually(partial(_has, other, "doomed", 1))
    assert others[-1].delete("doomed").status == 200
    for client in cluster.clients:
        eventually(partial(_lacks, client, "doomed"))
    state = cluster.wait_equal()
    assert "value" not in state["doomed"]


def test_a_key_with_a_ttl_expires_on_all_nodes(cluster: Cluster) -> None:
    first, *others = cluster.clients
    body = msgspec.json.encode({"key": "expiry/short", "value": 1, "ttl": 6})
    answer = first.request("POST", "/gossip/data", body).json
    eventually(lambda: all(other.read("expiry/short").status == 200 for other in others))
    assert first.state()["expiry/short"]["expiresAt"] == answer["expiresAt"]
    eventually(lambda: all(node.read("expiry/short").status == 404 for node in cluster.clients))
    # After the key expires, the node that wrote it publishes a tombstone.
    version = answer["version"] + 1
    gone = {"version": version, "timestamp": answer["expiresAt"]}
    eventually(lambda: all(node.state()["expiry/short"] == gone for node in cluster.clients))


def test_every_pair_of_nodes_has_exactly_one_connection(cluster: Cluster) -> None:
    # `wait_whole` waits until every pair of nodes is connected. Two nodes may connect to each other
    # simultaneously, but once they have closed the duplicate, no new connection may open.
    cluster.wait_whole()
    before = _after_rounds(cluster, 3)
    after = _after_rounds(cluster, 3)
    for client, earlier, stats in zip(cluster.clients, before, after, strict=True):
        assert stats["links"] == len(cluster) - 1
        assert stats["linksOpened"] == earlier["linksOpened"]
        connections = client.get("/p2p/stats").json["stats"]["activeConnections"]
        assert connections == len(cluster) - 1
    # Confirm this against the kernel's table of TCP sockets.
    for one, other in combinations(cluster, 2):
        assert len(_connected(one) & {ends[::-1] for ends in _connected(other)}) == 1


def _connected(node: NodeProcess) -> set[tuple[int, int]]:
    """Return the (local port, remote port) of each of the node's TCP connections."""
    held = set(node.open_files())
    return {ports for ports, name in sockets().items() if name in held}


def _has(client: Client, key: str, value: object) -> bool:
    answer = client.read(key)
    return answer.status == 200 and answer.json["data"] == value


def _lacks(client: Client, key: str) -> bool:
    return client.read(key).status == 404


def _after_rounds(cluster: Cluster, rounds: int) -> list[dict[str, Any]]:
    """Wait until each node has run `rounds` more gossip rounds, and return each node's stats."""
    lasts = [client.stats()["gossipRounds"] + rounds for client in cluster.clients]
    return [
        eventually(partial(_from_round, client, last))
        for client, last in zip(cluster.clients, lasts, strict=True)
    ]


def _from_round(client: Client, last: int) -> dict[str, Any]:
    stats = client.stats()
    assert stats["gossipRounds"] >= last
    return stats
