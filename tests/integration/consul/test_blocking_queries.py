"""Tests of Consul blocking queries against real nodes."""

import json
import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from gossip.consul import blocking
from gossip.host.process import raise_limit
from tests.support.clients.event_streams import read_until, watchers
from tests.support.clients.node_client import Client
from tests.support.clients.raw_sockets import get, opened, read_answer
from tests.support.clients.stalled_clients import connect, peak, wait_until_idle
from tests.support.network.ports import free_port, free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

INDEX = "X-Consul-Index"


def watching(client: Client) -> int:
    [count] = re.findall(
        r"^gossip_watchers (\d+)", client.get("/metrics").body.decode(), re.MULTILINE
    )
    return int(count)


@contextmanager
def waiting(client: Client, where: str, count: int = 1) -> Iterator[list[socket.socket]]:
    """Send blocking queries, and yield their sockets once the node counts them as watchers."""
    request = get(f"{where}&index={client.get(where).headers[INDEX]}".encode())
    with ExitStack() as stack:
        sockets = [stack.enter_context(opened(client.port, request)) for _ in range(count)]
        eventually(lambda: watching(client) == count)
        yield sockets


def response(sock: socket.socket) -> tuple[int, object]:
    with sock.makefile("rb") as reading:
        answer = read_answer(reading)
    return answer.status, answer.body and json.loads(answer.body)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster"), 2) as two:
        yield two


def test_blocking_query_wakes_when_key_is_added_deleted_or_expired(cluster: Cluster) -> None:
    """The added key has a lower version than the existing key, like a write that arrives late."""
    here, there = cluster.clients
    where = "/v1/kv/a/?keys"
    here.set("a/new", 1)
    with waiting(here, where) as [sock]:
        late = b'{"entries":[{"key":"a/late","version":5,"value":1}]}'
        assert there.request("POST", "/gossip/batch", late).status == 200
        assert response(sock) == (200, ["a/late", "a/new"])
    with waiting(here, where) as [sock]:
        there.delete("a/late")
        assert response(sock) == (200, ["a/new"])
    with waiting(here, where) as [sock]:
        # Setting a TTL doesn't change the list of keys, so only the expiry can end the wait.
        assert here.request("PUT", "/gossip/data/a/new?ttl=1", b"1").status == 201
        assert response(sock) == (404, b"")


def test_index_is_same_on_other_node_and_after_restart(cluster: Cluster) -> None:
    first, second = cluster
    first.client.set("b/k", {"z": 1.0, "a": "ü"})
    second.client.request("PUT", "/gossip/tags/shop", b'"shop:80"')
    paths = ("kv/b/?recurse", "catalog/services?", "catalog/nodes?", "health/service/shop?")

    def indexes(node: NodeProcess) -> list[str]:
        return [node.client.get(f"/v1/{where}").headers[INDEX] for where in paths]

    eventually(lambda: indexes(first) == indexes(second))
    with waiting(first.client, "/v1/kv/b/?recurse") as [sock]:
        assert first.stop() == 0
        assert response(sock)[0] == 503

    def first_index() -> str | None:
        with suppress(OSError):
            return first.client.get("/v1/health/service/shop").headers.get(INDEX)
        return None

    # Even the first response after the restart must include the other node's service instance.
    first.start()
    assert eventually(first_index, pause=0.001) == indexes(second)[-1]
    cluster.revive()
    assert indexes(first) == indexes(second)


def test_disconnect_during_blocking_query_frees_watcher(real: NodeProcess) -> None:
    with waiting(real.client, "/v1/kv/k?stale", 3):
        pass
    eventually(lambda: watching(real.client) == 0)


def test_new_node_responds_with_503_until_initial_sync_completes(tmp_path: Path) -> None:
    ours, theirs = free_ports(2)
    old = NodeProcess(theirs, tmp_path / "old")
    with old:
        old.client.set("route", "kept")
    settings = {"GOSSIP_BOOTSTRAP_PEERS": old.url, "GOSSIP_FOUND_AFTER": "never"}
    new = NodeProcess(ours, tmp_path / "new", settings=settings)

    def is_provisional() -> bool:
        with suppress(OSError):
            return "first node" in new.client.read("route").json["message"]
        return False

    def has_the_route() -> bool:
        answer = new.client.get("/v1/kv/?keys")
        assert answer.status == 503 or answer.json == ["route"] or pytest.fail(str(answer))
        return answer.status == 200

    with ExitStack() as stack:
        stack.callback(new.kill)
        new.start()
        eventually(is_provisional)
        for where in ("kv/route", "kv/?recurse", "kv/?keys&index=1", "catalog/services"):
            assert new.client.get(f"/v1/{where}").status == 503
        stack.enter_context(old)
        eventually(has_the_route, pause=0.001)


@pytest.mark.full
def test_multi_process_node_serves_blocking_queries_and_cleans_up_on_disconnect(
    tmp_path: Path,
) -> None:
    with ScaledNode(tmp_path / "node", web=1, workers=1) as node:
        [client] = node.clients
        with waiting(client, "/v1/kv/?keys") as [sock]:
            assert client.request("PUT", "/v1/kv/k?cas=0", b"v").json is True
            assert response(sock) == (200, ["k"])
        assert client.request("PUT", f"/v1/kv/k?cas={2**64 - 1}", b"v").json is False
        with waiting(client, "/v1/catalog/services?stale"):
            pass
        eventually(lambda: watching(client) == 0)
        with waiting(client, "/v1/catalog/services?stale") as [sock]:
            node.active.kill()
            assert response(sock)[0] == 503


@pytest.mark.full
def test_thousand_blocking_queries_cost_about_as_much_as_thousand_watchers(tmp_path: Path) -> None:
    def cost(name: str) -> tuple[float, int]:
        """Measure CPU time and memory for 1,000 clients that wait through 200 unrelated writes.

        A final write then wakes all of them.
        """
        with NodeProcess(free_port(), tmp_path / name) as node, ExitStack() as stack:
            for number in range(50):
                node.client.set(f"a/{number}", number)
            seconds, memory = node.cpu_seconds(), node.resident()
            sockets = stack.enter_context(
                watchers(node.port, ["prefix=a/"] * 1_000)
                if name == "watchers"
                else waiting(node.client, "/v1/kv/a/?recurse", 1_000)
            )
            for number in range(200):
                node.client.set("b", number)
            memory = node.resident() - memory
            node.client.set("a/last", 1)
            for sock in sockets:
                read_until(sock, b"a/last")
            return node.cpu_seconds() - seconds, memory

    (their_seconds, their_memory), (seconds, memory) = costs = cost("watchers"), cost("waits")
    print(costs)
    assert seconds < 2 * their_seconds
    assert memory < 1.5 * their_memory


@pytest.mark.full
def test_memory_stays_near_limit_with_thousand_different_key_listing_requests(
    tmp_path: Path,
) -> None:
    def was_refused(client: socket.socket) -> bool:
        # Only peek, because reading a listing would free the node's memory.
        with suppress(BlockingIOError, ConnectionError):
            return client.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 503"
        return False

    raise_limit()
    with NodeProcess(free_port(), tmp_path / "node") as node, ExitStack() as crowd:
        for part in range(10):
            writes = [{"key": f"{part}/{n}", "value": "v" * 100} for n in range(1_000)]
            body = json.dumps({"writes": writes}).encode()
            assert node.client.request("POST", "/gossip/batch", body).status == 200
        before = node.resident()
        clients = []
        for number in range(1_000):
            request = get(f"/v1/kv/?recurse&separator={number}".encode())
            clients.append(crowd.enter_context(connect(node.port, request)))
            clients[-1].setblocking(False)
        # Ask the crowd itself whether the limit was reached. A later request may fit again, because
        # listings that fail together free their memory, and stalled clients are disconnected.
        eventually(lambda: any(map(was_refused, clients)))
        # Wait for the node, since the first 503 may come before it has accepted all connections.
        wait_until_idle(node)
        # Allow 45 KB per connection, since rejected clients use memory that `MAX_HELD_BYTES`
        # doesn't count.
        assert peak(node) - before < blocking.MAX_HELD_BYTES + 1_000 * 45_000
