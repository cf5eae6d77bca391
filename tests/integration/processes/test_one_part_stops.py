"""What clients of Daphne, a worker and Redis see while one of these parts stops."""

import json
import sys
import time
from itertools import count

import pytest

from gossip.core.health import by_kind
from tests.support.child_process import BackgroundProcess
from tests.support.clients.cli_process import Script
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

LONG_DRAIN = {"GOSSIP_DRAIN_TIME": "60000"}
CONSUMER = """
import asyncio, json
from channels.layers import get_channel_layer
from gossip import layer

async def consume():
    channels = get_channel_layer()
    name = await channels.new_channel()
    await channels.group_add(await layer.messages_group(), name)
    print("subscribed", flush=True)
    while True:
        for message in json.loads((await channels.receive(name))["messages"]):
            print(f"<{message.get('value')}>", flush=True)

asyncio.run(consume())
"""


def split(directory, workers=1, **settings):
    return ScaledNode(directory / "node", web=1, workers=workers, settings=settings)


def wait_for_standby(node):
    eventually(lambda: "standby_found" in node.active.output.read_text())


def test_health_reports_redis_outage_while_node_stays_ready(tmp_path):
    with split(tmp_path) as node:
        [client] = node.clients
        node.redis.kill()
        eventually(lambda: "redis" in by_kind(client.health().get("reasons", ())))
        assert b'gossip_health_reason{kind="redis"} 1' in client.get("/metrics").body
        assert client.is_ready()
        client.set("key", 1)
        node.redis.start()
        eventually(lambda: not client.health().get("reasons"))


def test_export_warns_while_worker_is_down(tmp_path):
    with split(tmp_path) as node:
        [client] = node.clients
        url = f"http://127.0.0.1:{client.port}"
        client.set("key", 1)
        assert "stale" not in Script(url, tmp_path)("export", "--url", url, "-")[2]
        node.active.kill()
        eventually(lambda: not client.is_ready())
        code, exported, errors = Script(url, tmp_path)("export", "--url", url, "-")
        assert code == 0
        assert '"key":"key"' in exported
        assert "Gossip-Stale: worker" in errors


@pytest.mark.parametrize("workers", [1, 2])
def test_stopping_worker_serves_until_draining_web_process_ends(tmp_path, workers):
    with split(tmp_path, workers, **LONG_DRAIN) as node:
        active, [client] = node.active, node.clients
        for process in (*node.web, *node.workers):
            process.signal_stop()
        for number in range(30):
            client.set("key", number)
            assert client.get("/v1/kv/key").status == 200
            time.sleep(0.1)
        node.web[0].kill()
        # The worker must not wait for the rest of the drain time.
        assert active.wait_ended(within=30) == 0


def test_node_leaves_cluster_after_drain(tmp_path):
    with NodeProcess(free_port(), tmp_path / "peer") as peer:
        settings = {"NODE_ID": "split", "GOSSIP_BOOTSTRAP_PEERS": peer.url}
        with split(tmp_path, GOSSIP_DRAIN_TIME="2000", **settings) as node:
            processes = (*node.workers, *node.web)
            for process in processes:
                process.signal_stop()
            assert [process.wait_ended() for process in processes] == [0, 0]
            eventually(lambda: peer.client.statuses() == {"split": "inactive"})


def test_worker_does_not_drain_without_draining_web_process(tmp_path):
    with split(tmp_path, **LONG_DRAIN) as node:
        assert node.active.stop(within=30) == 0


def test_worker_hands_over_to_standby_while_web_process_drains(tmp_path):
    with split(tmp_path, 2, **LONG_DRAIN) as node:
        wait_for_standby(node)
        node.web[0].signal_stop()
        assert node.active.stop(within=30) == 0
        eventually(lambda: node.clients[0].post("key", 1).status == 201)


def test_consumer_misses_only_message_in_flight_during_planned_failover(tmp_path):
    command = [sys.executable, "manage.py", "shell", "-v", "0", "-c", CONSUMER]
    with (
        NodeProcess(free_port(), tmp_path / "peer") as peer,
        split(tmp_path, 2, GOSSIP_LAYER_TOPICS="chat/", GOSSIP_BOOTSTRAP_PEERS=peer.url) as node,
        BackgroundProcess(command, env=node.web[0].environment()) as consumer,
    ):
        numbers, accepted, active = count(), [], node.active

        def send():
            time.sleep(0.1)
            body = json.dumps({"topic": "chat/room", "value": (number := next(numbers))})
            if node.clients[0].request("POST", "/gossip/messages", body.encode()).status == 202:
                accepted.append(f"<{number}>")

        wait_for_standby(node)
        consumer.wait_for("subscribed")
        active.signal_stop()
        while active.is_running:
            send()
        wanted = len(accepted) + 20
        eventually(lambda: send() or len(accepted) >= wanted)
        consumer.wait_for(accepted[-1])
        assert len(set(accepted) - set(consumer.text.split())) <= 1
