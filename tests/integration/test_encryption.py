"""Real nodes encrypt their links: under each server, through a web process, after an upgrade."""

from pathlib import Path

import pytest

from gossip.conf.cluster_key import new_key, read_key, write_key
from tests.integration.test_admission import SETTINGS, all_accept, give
from tests.support.client import Client
from tests.support.cluster import Cluster
from tests.support.marks import mostly_full
from tests.support.ports import free_port
from tests.support.process import Launch, NodeProcess
from tests.support.released import UNENCRYPTED, checkout, run_from
from tests.support.scaled import ScaledNode
from tests.support.serving import SERVERS
from tests.support.traffic import Traffic
from tests.support.waiting import eventually

KEY, NEW_KEY = (write_key(new_key()) for _ in range(2))


def encryption(client: Client) -> list[str]:
    """What encrypts the link to each other active member, sorted; empty text without a link."""
    peers = client.get("/gossip/peers").json["peers"][1:]
    return sorted(peer.get("encryption", "") for peer in peers)


def hidden_dialer(directory: Path, url: str) -> NodeProcess:
    """A node with the key that nobody can dial, so that its link is the one that it opens."""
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
def test_each_server_carries_an_encrypted_link(tmp_path: Path, launch: Launch) -> None:
    member = NodeProcess(free_port(), tmp_path / "member", launch=launch, settings=SETTINGS)
    give([member], KEY)
    with member, hidden_dialer(tmp_path, member.url) as dialer:
        exchange_large_values(member.client, dialer.client)


@pytest.mark.full
def test_a_web_process_forwards_an_encrypted_link(tmp_path: Path) -> None:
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
    """Take the steps of the manual, and wait until all links have proved the new key."""
    for keys in (old, new), (new, old), (new,):
        give(cluster, *keys)
        eventually(lambda: all_accept(cluster, *keys))  # noqa: B023
    proved = f'gossip_members_linked{{proof="{read_key(new).name}"}} {len(cluster) - 1}'.encode()
    for client in cluster.clients:
        eventually(lambda: proved in client.get("/metrics").body)  # noqa: B023


@pytest.mark.full
def test_a_cluster_with_keys_upgrades_node_by_node_and_changes_its_key(tmp_path: Path) -> None:
    old = checkout(tmp_path / "code", UNENCRYPTED)
    cluster = Cluster(tmp_path, 3, settings=SETTINGS)
    give(cluster, KEY)
    for node in cluster:
        # The checks of Django 6.1 open the database before that release has made it.
        node.data_dir.mkdir(mode=0o700)
        (node.data_dir / "gossip.sqlite3").touch()
        run_from(node, old)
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
            assert encryption(first.client) == ["none", "none"]
            assert not unencrypted(first.client)
            upgrade(second)
            # Links of both kinds are asked again, whichever end dialed.
            change_key(cluster, KEY, NEW_KEY)
            assert encryption(first.client) == encryption(second.client) == ["keys", "none"]
            assert unencrypted(first.client)
            upgrade(third)
            closed = [client.stats()["linksClosed"] for client in cluster.clients]
            change_key(cluster, NEW_KEY, KEY)
        assert [client.stats()["linksClosed"] for client in cluster.clients] == closed
        assert len(traffic.expected) > len(traffic.deleted) > 0
        for client in cluster.clients:
            eventually(lambda: client.data() == traffic.expected)  # noqa: B023
            assert (encryption(client), unencrypted(client)) == (["keys", "keys"], False)
