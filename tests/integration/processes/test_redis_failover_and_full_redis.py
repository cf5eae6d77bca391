"""A multi-process node survives a Redis failover or a full Redis, and rejects an unusable Redis."""

from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.support.network.network_fault_proxy import Network
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.servers.redis_server import Valkey, valkey
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


@pytest.fixture
def node() -> Iterator[ScaledNode]:
    # Don't use `tmp_path`, which can be too long: a Unix socket path is limited to 107 bytes.
    with TemporaryDirectory(prefix="redis-") as directory:
        yield ScaledNode(Path(directory) / "node", web=2, workers=2)


def test_node_recovers_after_redis_failover_behind_same_address(node: ScaledNode) -> None:
    port = free_port()
    for process in (*node.web, *node.workers):
        process.settings["GOSSIP_REDIS_URL"] = f"redis://127.0.0.1:{port}"
    with Network([(port, node.redis.port)]) as network, valkey() as other, node:
        first, second = node.clients
        first.set("before", 1)
        other.call("REPLICAOF", "127.0.0.1", node.redis.port)
        eventually(lambda: other.call("ROLE")[3] == b"connected")
        # Send new connections to the new primary. Existing connections stay open to the old server,
        # which becomes a read-only replica.
        network.lead(0, other.port)
        other.call("REPLICAOF", "NO", "ONE")
        node.redis.call("REPLICAOF", "127.0.0.1", other.port)
        eventually(lambda: first.post("after", 2).status == 201)
        eventually(lambda: second.data() == {"before": 1, "after": 2})
        eventually(lambda: all(client.is_ready() for client in node.clients))


def test_node_keeps_working_when_redis_is_full_and_logs_once(node: ScaledNode) -> None:
    with node:
        first, second = node.clients
        active = node.active
        node.redis.call("CONFIG", "SET", "maxmemory", "1")
        eventually(lambda: "lease_failing" in active.output.read_text())
        first.set("full", 2)
        assert second.read("full").json["data"] == 2
        node.redis.call("CONFIG", "SET", "maxmemory", "0")
        eventually(lambda: "lease_recovered" in active.output.read_text())
        assert node.active is active
        said = active.output.read_text()
        assert said.count("event=lease_failing") == said.count("event=lease_recovered") == 1
        assert "maxmemory" in said


@pytest.mark.parametrize("trouble", ["full", "cannot save"])
def test_new_web_process_finds_local_worker_while_redis_rejects_writes(
    node: ScaledNode, trouble: str
) -> None:
    with node:
        late = node.web[1]
        late.stop()
        if trouble == "full":
            node.redis.call("CONFIG", "SET", "maxmemory", "1")
        else:
            (node.redis.directory / "dump.rdb").mkdir()
            node.redis.call("CONFIG", "SET", "save", "3600 1")
            node.redis.call("BGSAVE")
        eventually(lambda: not node.redis.call("EXISTS", "{gossip}:place"))
        late.start()
        late.wait_ready()
        late.client.set("k", 1)


@pytest.mark.parametrize(
    "options",
    [
        ("--user", "default", "on", "nopass", "~*", "&*", "+@all", "-@scripting"),
        ("--rename-command", "EVALSHA", ""),
    ],
)
def test_worker_exits_with_error_if_redis_forbids_scripts(
    node: ScaledNode, options: tuple[str, ...]
) -> None:
    worker = node.workers[0]
    with valkey(options=options) as server:
        worker.settings["GOSSIP_REDIS_URL"] = server.url
        code, errors = worker.fail_to_start(20)
    assert code == 1
    assert "standing_by" not in errors
    assert "scripts" in errors.splitlines()[-1]


def test_worker_exits_with_error_on_redis_cluster_redirect(node: ScaledNode) -> None:
    def member(bus: int) -> AbstractContextManager[Valkey]:
        return valkey(options=("--cluster-enabled", "yes", "--cluster-port", str(bus)))

    worker, bus = node.workers[0], free_port()
    with member(bus) as owner, member(free_port()) as other:
        owner.call("CLUSTER", "ADDSLOTSRANGE", 0, 16_383)
        other.call("CLUSTER", "MEET", "127.0.0.1", owner.port, bus)
        eventually(lambda: b"cluster_state:ok" in other.call("CLUSTER", "INFO"))
        worker.settings["GOSSIP_REDIS_URL"] = other.tcp_url
        code, errors = worker.fail_to_start(20)
    assert code == 1
    assert "standing_by" not in errors
    assert "Redis Cluster" in errors.splitlines()[-1]
