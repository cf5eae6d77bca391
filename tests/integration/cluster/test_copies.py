"""Tests the `copies` option, which makes a write wait until several nodes have stored it."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import gossipnode.client
from tests.support.clients.cli_process import Script
from tests.support.clients.node_client import Answer, Client
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.multi_process_node import Mixed
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

PROGRAM = """
import django
django.setup()
from gossip import services
from gossip.cache import GossipCache
"""


def put(client: Client, key: str, value: object, copies: object) -> Answer:
    return client.request("PUT", f"/gossip/data/{key}?copies={copies}", json.dumps(value).encode())


def batch(client: Client, **body: object) -> Answer:
    return client.request("POST", "/gossip/batch", json.dumps(body).encode())


def test_write_with_copies_all_is_immediately_readable_on_every_node(cluster: Cluster) -> None:
    for number in range(30):
        writer = cluster.clients[number % 3]
        assert put(writer, "all", number, "all").json["copies"] == 3
        assert [each.read("all").json["data"] for each in cluster.clients] == [number] * 3
    assert writer.request("DELETE", "/gossip/data/all?copies=all").json["copies"] == 3
    assert [each.read("all").status for each in cluster.clients] == [404] * 3
    writes = [{"key": f"many/{number}", "value": "x" * 900} for number in range(1_000)]
    assert batch(writer, writes=writes, copies="all").json["copies"] == 3
    assert [len(each.data("many/")) for each in cluster.clients] == [1_000] * 3


def test_python_api_and_cache_backend_can_wait_for_write_to_reach_several_nodes(
    cluster: Cluster,
) -> None:
    program = """
cache = GossipCache("", {"OPTIONS": {"copies": "all"}})
cache.set("beside/cache", 1)
services.set("beside/set", 1, copies=3)
services.batch([services.Write("beside/batch", 1)], copies="all")
try:
    services.set("beside/refused", 1, copies=4)
except services.WriteRefused as refusal:
    print(refusal.reason)
"""
    assert cluster.nodes[0].run(PROGRAM + program) == ["copies"]
    for client in cluster.clients:
        assert set(client.data("beside/")) == {"beside/cache", "beside/set", "beside/batch"}


def test_write_with_three_copies_survives_cluster_crash_and_loss_of_one_disk(
    tmp_path: Path,
) -> None:
    with Cluster(tmp_path, 3, settings={"GOSSIP_COPIES": "3"}) as cluster:
        writer, *others = cluster
        for number in range(20):
            assert writer.client.post(f"kept/{number}", number).json["copies"] == 3
        imported = [{"key": "kept/imported", "value": 1, "version": 5}]
        assert batch(writer.client, entries=imported).json["copies"] == 3
        cluster.kill()
        writer.forget()
        # Run one node at a time, so that its data can only come from its own disk.
        for node in others:
            node.bring_up()
            assert len(node.client.data("kept/")) == 21
            assert node.client.post("alone", 1).status == 503
            assert node.client.read("alone").status == 404
            assert put(node.client, f"own/{node.port}", 1, 1).json["copies"] == 1
            node.kill()


def test_delete_prefix_with_member_down_finishes_all_batches_and_is_unconfirmed(
    tmp_path: Path,
) -> None:
    with Cluster(tmp_path, 3) as (writer, peer, crashed):
        for prefix in "client/a", "client/b", "command/a", "command/b":
            writes = [{"key": f"{prefix}{number}", "value": 1} for number in range(600)]
            assert batch(writer.client, writes=writes, copies="all").json["copies"] == 3
        node_id = crashed.client.node_id()
        crashed.kill()
        eventually(lambda: writer.client.statuses()[node_id] != "active")

        with (
            gossipnode.client.Client(url(writer)) as client,
            pytest.raises(gossipnode.client.Unconfirmed, match="not confirmed by") as raised,
        ):
            client.delete_prefix("client/", copies="all")
        assert not peer.client.data("client/")
        assert (raised.value.copies, raised.value.effect) == (2, "applied")

        command = Script(url(writer), tmp_path)
        done = command("delete", "--prefix", "command/", "--copies", "all")
        assert not peer.client.data("command/")
        assert done.code == 8
        assert "deleted 1,200 keys" in done.errors
        assert "gossipnode forget" in done.errors

        assert command("forget", node_id).code == 0
        assert put(writer.client, "k", 1, "all").json["copies"] == 2


def test_write_waiting_for_replication_returns_504_with_copy_count_when_node_stops(
    cluster: Cluster,
) -> None:
    writer, peer, frozen = cluster
    with frozen.paused(), ThreadPoolExecutor(1) as thread:
        waiting = thread.submit(put, writer.client, "stopped", 1, 3)
        eventually(lambda: peer.client.read("stopped").status == 200)
        assert writer.stop() == 0
        answer = waiting.result()
    assert (answer.status, answer.json["copies"]) == (504, 2)


@pytest.mark.full
def test_web_process_forwards_copies_option_and_timeout_response(mixed: Mixed) -> None:
    web, frozen = mixed.scaled.clients[0], mixed.single_process[0]
    assert put(web, "web", 1, "all").json["copies"] == 3
    assert {client.read("web").json["data"] for client in mixed.clients} == {1}
    with frozen.paused():
        late = put(web, "web", 2, 3)
    assert (late.status, late.json["success"], late.json["copies"]) == (504, False, 2)
    eventually(lambda: frozen.client.read("web").json["data"] == 2)
