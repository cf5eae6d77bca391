"""A scaled node survives a fail-over of Redis and a full Redis."""

from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.support.ports import free_port
from tests.support.proxy import Network
from tests.support.scaled import ScaledNode
from tests.support.valkey import valkey
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


@pytest.fixture
def node() -> Iterator[ScaledNode]:
    # Not below pytest's directories: the path of a socket file has at most 107 bytes.
    with TemporaryDirectory(prefix="redis-") as directory:
        yield ScaledNode(Path(directory) / "node", web=2, workers=2)


def test_a_node_follows_a_fail_over_of_redis_behind_one_address(node: ScaledNode) -> None:
    port = free_port()
    for process in (*node.web, *node.workers):
        process.settings["GOSSIP_REDIS_URL"] = f"redis://127.0.0.1:{port}"
    with Network([(port, node.redis.port)]) as network, valkey() as other, node:
        first, second = node.clients
        first.set("before", 1)
        other.call("REPLICAOF", "127.0.0.1", node.redis.port)
        eventually(lambda: other.call("ROLE")[3] == b"connected")
        # Existing connections stay open, to a server that becomes a read-only replica.
        network.lead(0, other.port)
        other.call("REPLICAOF", "NO", "ONE")
        node.redis.call("REPLICAOF", "127.0.0.1", other.port)
        eventually(lambda: first.post("after", 2).status == 201, within=20)
        eventually(lambda: second.data() == {"before": 1, "after": 2}, within=20)
        eventually(lambda: all(client.is_ready() for client in node.clients), within=20)


def test_a_node_goes_on_with_a_full_redis_and_logs_it_once(node: ScaledNode) -> None:
    with node:
        first, second = node.clients
        active = node.active
        node.redis.call("CONFIG", "SET", "maxmemory", "1")
        eventually(lambda: "lease_failing" in active.output.read_text(), within=20)
        first.set("full", 2)
        assert second.read("full").json["data"] == 2
        node.redis.call("CONFIG", "SET", "maxmemory", "0")
        eventually(lambda: "lease_recovered" in active.output.read_text(), within=20)
        assert node.active is active
        said = active.output.read_text()
        assert said.count("lease_failing") == said.count("lease_recovered") == 1
        assert "maxmemory" in said
