"""Nodes crash, freeze, stop, return or lose their disk, and the others notice."""

from tests.support.clients.node_client import Client, dialed
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.cluster import Cluster
from tests.support.waiting import PROMPTLY, eventually


def test_peers_suspect_killed_node_quickly_and_record_it_in_history(
    cluster: Cluster,
) -> None:
    victim, *others = cluster.nodes
    victim_id = victim.client.node_id()
    victim.kill()
    # The wait is shorter than the 30-second suspicion timeout, so the peers must have reacted
    # to the broken connections.
    for other in others:
        _sees(other.client, victim_id, "suspected")
        assert victim_id not in _listed(other.client)
        assert other.client.stats()["suspectedPeers"] == 1
        eventually(lambda: _recorded(other.client, "peer_suspected", victim_id))  # noqa: B023

    victim.start()
    cluster.wait_whole()
    assert victim.client.node_id() == victim_id
    eventually(lambda: _recorded(others[0].client, "peer_refuted", victim_id))


def test_peers_suspect_frozen_node_despite_open_connections(cluster: Cluster) -> None:
    victim, *others = cluster.nodes
    victim_id = victim.client.node_id()
    refuted = victim.client.stats()["refutations"]
    with victim.paused():
        # The peers must notice before the 30-second suspicion timeout, while the connections
        # are still open.
        for other in others:
            _sees(other.client, victim_id, "suspected")
    for other in others:
        _sees(other.client, victim_id, "active")
    # The frozen node must not count its own pause as failed probes of its peers.
    assert victim.client.stats()["probesFailed"] == 0
    eventually(lambda: victim.client.stats()["refutations"] > refuted)


def test_node_restarted_with_empty_disk_downloads_all_data(cluster: Cluster) -> None:
    other, *_, victim = cluster.nodes
    for number in range(100):
        victim.client.set(f"restart/{number}", number)
    before = cluster.wait_equal()
    # Fix the node ID. The private key is on the disk too, so the node would otherwise restart with
    # a new ID.
    victim.settings["NODE_ID"] = victim.client.node_id()
    victim.kill()
    victim.forget()
    other.client.set("restart/meanwhile", "written")

    victim.bring_up()
    after = cluster.wait_equal()
    assert after.keys() == before.keys() | {"restart/meanwhile"}
    assert {key: after[key] for key in before} == before


def test_stopping_node_announces_leave_and_loses_no_writes(cluster: Cluster) -> None:
    leaver, *others = cluster.nodes
    leaver_id = leaver.client.node_id()
    # This write is acknowledged just before the stop, and must reach the others.
    leaver.client.set("last-words", "goodbye")
    assert leaver.stop(within=PROMPTLY) == 0
    for other in others:
        _sees(other.client, leaver_id, "inactive")
        assert leaver_id not in _listed(other.client)
        assert other.client.stats()["suspectedPeers"] == 0
        assert other.client.read("last-words").json["data"] == "goodbye"


def test_stopping_node_closes_all_connections_with_code_1000(cluster: Cluster) -> None:
    leaver = cluster.nodes[-1]
    with dialed(leaver.port) as idle, dialed(leaver.port) as joined:
        # Announce an address. Other nodes would list a peer without an address based only on this
        # node's report, even after the peer has gone.
        joined.join(gossipEndpoint=f"ws://127.0.0.1:{CLOSED}/ws")
        joined.receive()
        assert leaver.stop(within=PROMPTLY) == 0
        assert (idle.close_code(), joined.close_code()) == (1000, 1000)


def _sees(client: Client, node_id: str, status: str) -> None:
    eventually(lambda: client.statuses().get(node_id) == status, within=PROMPTLY)


def _listed(client: Client) -> set[str]:
    """The ids that `GET /gossip/peers` lists by default: those of active members."""
    return {peer["nodeId"] for peer in client.get("/gossip/peers").json["peers"]}


def _recorded(client: Client, kind: str, node_id: str) -> bool:
    """Whether the node's history has such an event about this member."""
    records = client.get(f"/gossip/history?kind={kind}").json["history"]
    return any(record["subject"] == node_id for record in records)
