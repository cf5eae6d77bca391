"""Tests encrypted peer connections: on each server, through a web process, and during upgrades."""

from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

import pytest

from gossip.conf.cluster_key import new_key, read_key, write_key
from tests.integration.cluster_keys import all_accept, give
from tests.integration.node_settings import SETTINGS
from tests.integration.security.link_observations import encryption
from tests.support.clients.background_writes import Traffic
from tests.support.clients.node_client import Client
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout, run_from
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import SERVERS, Launch, NodeProcess
from tests.support.waiting import eventually

KEY, NEW_KEY = (write_key(new_key()) for _ in range(2))


def hidden_dialer(directory: Path, url: str) -> NodeProcess:
    """Create a node that has the cluster key but no public URL.

    Other nodes can't connect to it, so the connection under test is the one that it opens to `url`.
    """
    settings = SETTINGS | {"GOSSIP_BOOTSTRAP_PEERS": url, "GOSSIP_PUBLIC_URL": "none"}
    node = NodeProcess(free_port(), directory / "dialer", settings=settings)
    give([node], KEY)
    return node


def exchange_large_values(one: Client, other: Client) -> None:
    values = {f"from/{client.port}": "€" * 40_000 for client in (one, other)}
    for client, key in zip((one, other), values, strict=True):
        client.set(key, values[key])
    for client in one, other:
        eventually(lambda: client.data() == values)  # noqa: B023
        assert encryption(client) == ["keys"]
        assert b'reason="decryption"' not in client.get("/metrics").body


@pytest.mark.parametrize("launch", mostly_full(SERVERS))
def test_peer_connection_is_encrypted_on_every_server(tmp_path: Path, launch: Launch) -> None:
    member = NodeProcess(free_port(), tmp_path / "member", launch=launch, settings=SETTINGS)
    give([member], KEY)
    with member, hidden_dialer(tmp_path, member.url) as dialer:
        exchange_large_values(member.client, dialer.client)


@pytest.mark.full
def test_web_process_forwards_encrypted_peer_connection(tmp_path: Path) -> None:
    keys = tmp_path / "cluster.keys"
    keys.touch(0o600)
    keys.write_text(KEY)
    settings = SETTINGS | {"GOSSIP_CLUSTER_KEYS_FILE": str(keys)}
    member = ScaledNode(tmp_path / "member", web=1, workers=1, settings=settings)
    with member, hidden_dialer(tmp_path, member.url) as dialer:
        eventually(lambda: encryption(member.clients[0]) == ["keys"])
        exchange_large_values(member.clients[0], dialer.client)


def unencrypted(client: Client) -> bool:
    return any(reason.startswith("unencrypted") for reason in client.health().get("reasons", ()))


def change_key(cluster: Cluster, old: str, new: str) -> None:
    """Rotate the cluster key as in the manual, and wait until all connections use the new key."""
    for keys in (old, new), (new, old), (new,):
        give(cluster, *keys)
        eventually(lambda: all_accept(cluster, *keys))  # noqa: B023
    proved = f'gossip_members_linked{{proof="{read_key(new).name}"}} {len(cluster) - 1}'.encode()
    for client in cluster.clients:
        eventually(lambda: proved in client.get("/metrics").body)  # noqa: B023


def begin_with_last_release(directory: Path, nodes: Iterable[NodeProcess]) -> None:
    """Make these nodes run the last release when they first start."""
    code = checkout(directory / "code", NEWEST_RELEASE)
    for node in nodes:
        run_from(node, code)


@pytest.mark.full
@pytest.mark.parametrize("old_dials", [True, False], ids=["dials", "is dialed"])
def test_current_code_and_last_release_authenticate_each_other_whichever_connects_first(
    tmp_path: Path, old_dials: bool
) -> None:
    cluster = Cluster(tmp_path, 4, settings=SETTINGS)
    give(cluster, KEY)
    acceptors, dialers = cluster.nodes[:2], cluster.nodes[2:]
    for node, mode in zip(cluster, ("accept", "require") * 2, strict=True):
        node.settings["GOSSIP_ADMISSION"] = mode
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = ",".join(each.url for each in acceptors)
    for node in dialers:
        node.settings["GOSSIP_PUBLIC_URL"] = "none"
    old, new = (dialers, acceptors) if old_dials else (acceptors, dialers)
    begin_with_last_release(tmp_path, old)
    with Cluster.of(acceptors), ExitStack() as stack:
        assert acceptors[0].client.post("before", 0).status == 201
        for node in dialers:
            stack.callback(node.kill)
            node.start()
        for node in dialers:
            node.wait_ready()
        old_ids = {node.client.node_id() for node in old}
        for node in new:
            eventually(lambda: proven_links(node.client, old_ids) == ["keys"] * 2)  # noqa: B023
        written = {f"from/{node.port}": 1 for node in cluster}
        for node, key in zip(cluster, written, strict=True):
            node.client.set(key, 1)
        for client in cluster.clients:
            eventually(lambda: client.data() == written | {"before": 0})  # noqa: B023
            assert b'reason="admission"' not in client.get("/metrics").body


def proven_links(client: Client, node_ids: set[str]) -> list[str]:
    """Assert that all connections are authenticated, and return the encryption for these peers."""
    assert not any(reason.startswith("admission") for reason in client.health().get("reasons", ()))
    peers = client.get("/gossip/peers").json["peers"]
    return [peer.get("encryption", "") for peer in peers if peer["nodeId"] in node_ids]


@pytest.mark.full
def test_cluster_key_rotates_during_and_after_rolling_upgrade(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 3, settings=SETTINGS)
    give(cluster, KEY)
    begin_with_last_release(tmp_path, cluster)
    first, second, third = cluster
    with cluster:
        with Traffic(cluster.clients) as traffic:

            def upgrade(node: NodeProcess) -> None:
                traffic.clients = [other.client for other in cluster if other is not node]
                assert node.stop() == 0
                run_from(node, None)
                cluster.revive()
                traffic.clients = cluster.clients

            upgrade(first)
            assert encryption(first.client) == ["keys", "keys"]
            assert not unencrypted(first.client)
            upgrade(second)
            # Rotating the key must reauthenticate the connections to both upgraded and old nodes,
            # regardless of which end opened them.
            change_key(cluster, KEY, NEW_KEY)
            assert encryption(first.client) == encryption(second.client) == ["keys", "keys"]
            assert not unencrypted(first.client)
            upgrade(third)
            closed = [client.stats()["linksClosed"] for client in cluster.clients]
            change_key(cluster, NEW_KEY, KEY)
        assert [client.stats()["linksClosed"] for client in cluster.clients] == closed
        assert len(traffic.expected) > len(traffic.deleted) > 0
        traffic.wait_replicated(cluster.clients)
        for client in cluster.clients:
            assert (encryption(client), unencrypted(client)) == (["keys", "keys"], False)
