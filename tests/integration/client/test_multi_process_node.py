"""Tests watches on a multi-process node whose processes are killed or frozen."""

import time
from pathlib import Path

import pytest

from gossipnode.client import Client
from tests.support.clients.both_clients import Connect
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.servers.nginx import nginx

pytestmark = [pytest.mark.quick, pytest.mark.full]

TOKEN = "a-token-of-the-test"
ROUNDS = 10


@pytest.mark.parametrize("connect", [Client], indirect=True)
def test_watch_misses_no_write_while_node_processes_are_killed(
    connect: Connect, tmp_path: Path
) -> None:
    settings = {"GOSSIP_API_TOKENS": TOKEN}
    with (
        ScaledNode(tmp_path / "node", web=2, workers=2, settings=settings) as node,
        nginx([process.port for process in node.web]) as proxy,
    ):
        trust = proxy.trust
        trust.check_hostname = False
        client = connect(f"https://127.0.0.1:{proxy.port}", TOKEN, tls=trust, retries=9)
        client.set("scaled", 0)
        changes = client.watch("scaled", current=True)
        assert next(changes).value == 0
        for number in range(1, ROUNDS):
            match number:
                case 3 | 5:
                    web = node.web[number % 2]
                    web.kill()
                    web.bring_up()
                case 7:
                    active = node.active
                    active.kill()
                    node.wait_for_active(active)
                    node.wait_ready()
            client.set("scaled", number)
            assert next(change.value for change in changes if change.value >= number) == number


def test_watch_fails_over_if_worker_of_multi_process_node_freezes(tmp_path: Path) -> None:
    with (
        ScaledNode(tmp_path / "node", web=1, workers=1) as node,
        NodeProcess(free_port(), tmp_path / "other") as other,
        Client([url(node.web[0]), url(other)]) as client,
    ):
        client.set("at", "first")
        changes = client.watch("at", current=True)
        assert next(changes).value == "first"
        other.client.set("at", "other")
        node.active.pause()
        began = time.monotonic()
        assert next(changes).value == "other"
        assert time.monotonic() - began < 15
        assert getattr(client.get("at"), "value", None) == "other"
