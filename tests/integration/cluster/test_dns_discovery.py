"""Tests that nodes find each other through DNS. Each test controls how the names resolve."""

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from tests.support import system
from tests.support.clients.node_client import Client
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.dns_server import available, name_server, reading, silent_server
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

Start = Callable[..., NodeProcess]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Provide a function that starts a node with the given bootstrap peers.

    Extra keyword arguments, such as `hosts`, replace files in `/etc` for that node only.
    """
    system.needs("root and unshare", available())
    nodes: list[NodeProcess] = []

    def begin(*peers: str, port: int = 0, settings: dict[str, str] | None = None, **files: str):
        own = tmp_path / f"node-{len(nodes)}"
        own.mkdir()
        node = NodeProcess(port or free_port(), own / "data", settings=settings)
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = ",".join(peers)
        # These nodes stand for several machines, and connect to each other by other names.
        node.settings.setdefault("GOSSIP_ADMISSION", "off")
        if files:
            node.prefix = reading(own, **files)
        nodes.append(node)
        node.start()
        return node

    yield begin
    for node in nodes:
        node.kill()


def active(node: NodeProcess) -> int:
    """Return the node's number of active peers, or -1 if the request fails."""
    host = node.settings.get("HOST", "127.0.0.1")
    asked = Request(f"http://{host}:{node.port}/gossip/stats", headers={"Host": "localhost"})
    try:
        with urlopen(asked, timeout=5) as answer:
            return int(json.load(answer)["stats"]["activePeers"])
    except OSError:
        return -1


def test_nodes_join_through_one_dns_name_with_several_addresses(start: Start) -> None:
    """This imitates a headless Kubernetes service.

    On each node, the name resolves to the node's own address first.
    """
    port = free_port()
    addresses = ["127.0.10.2", "127.0.10.3"]

    def begin(address: str) -> NodeProcess:
        here = {"HOST": address, "GOSSIP_PUBLIC_URL": f"ws://{address}:{port}/ws"}
        first = [address, *(other for other in addresses if other != address)]
        hosts = "".join(f"{each} all.example\n" for each in first)
        # No name server runs at this address, so only the hosts file can resolve the name.
        files = {"hosts": hosts, "resolv_conf": "nameserver 127.0.0.1\n"}
        return start(f"ws://all.example:{port}/ws", port=port, settings=here, **files)

    nodes = [begin(address) for address in addresses]
    for node in nodes:
        eventually(lambda node=node: active(node) == len(nodes) - 1)


def test_unresponsive_dns_server_does_not_delay_pages_peers_or_shutdown(start: Start) -> None:
    known = start()
    known.wait_ready()
    # Use more names than a default thread pool has threads, so that hanging DNS lookups would fill
    # such a pool.
    names = [f"ws://node-{number}.example:3001/ws" for number in range((os.cpu_count() or 1) + 8)]
    with silent_server("127.0.11.1"):
        node = start(
            *names, f"ws://127.0.0.1:{known.port}/ws", resolv_conf="nameserver 127.0.11.1\n"
        )
        node.wait_ready()
        eventually(lambda: active(node) == 1, within=10)
        for path in ("/", "/static/gossip/status.css", "/admin/login/"):
            assert Client(node.port, timeout=5).get(path).status == 200
        assert node.stop(within=5) == 0


def test_node_joins_when_first_dns_server_is_unresponsive(start: Start) -> None:
    seed = start()
    with silent_server("127.0.12.1"), name_server("127.0.12.2", {"seed.example": "127.0.0.1"}):
        node = start(
            f"ws://seed.example:{seed.port}/ws",
            resolv_conf="nameserver 127.0.12.1\nnameserver 127.0.12.2\n",
        )
        eventually(lambda: active(node) == 1)
