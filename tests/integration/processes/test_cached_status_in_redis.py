"""Tests the cached view, with real processes and a real Redis.

The view is a snapshot of the node's members, statistics and health. The worker stores it in Redis,
so that web processes can serve it while the worker is down.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.support.clients.node_client import dialed
from tests.support.network.network_fault_proxy import Network
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import STATUS_KEY, ScaledNode, Worker
from tests.support.servers.redis_server import valkey
from tests.support.sites.cache_site.process import Site
from tests.support.waiting import eventually

PATHS = ("/gossip/peers", "/gossip/stats", "/gossip/health")


@pytest.fixture
def node() -> Iterator[ScaledNode]:
    # Don't use `tmp_path`, which can exceed the 107-byte limit on the path of a Unix socket.
    with TemporaryDirectory(prefix="view-") as directory:
        settings = {"GOSSIP_INTERVAL": "500"}
        yield ScaledNode(Path(directory) / "node", web=1, workers=1, settings=settings)


def restart_web(node: ScaledNode) -> None:
    (web,) = node.web
    web.kill()
    web.start()

    def answers() -> bool:
        try:
            return "worker" in web.client.get("/readyz").json["message"]
        except OSError:
            return False

    eventually(answers)


def test_web_process_started_while_worker_is_down_serves_node_status_cached_in_redis(
    node: ScaledNode,
) -> None:
    with node:
        (client,), (worker,) = node.clients, node.workers
        own = client.node_id()
        client.set("key", 1)
        with dialed(client.port, "visitor") as peer:
            peer.join()
            eventually(lambda: node.cached_status()["members"])
            eventually(lambda: node.cached_status()["overview"]["live"])
            worker.kill()
        view = node.cached_status()
        node.redis.call("SET", STATUS_KEY, json.dumps(view | {"at": view["at"] - 600_000}))
        restart_web(node)
        for path in PATHS:
            answer = client.get(path)
            assert answer.status == 200
            assert int(answer.headers["Age"]) >= 600
        assert (client.node_id(), list(client.statuses())) == (own, ["visitor"])
        assert client.stats()["writes"] == 1
        health = client.health()
        assert (health["status"], health["reasons"][-1].split(":")[0]) == ("degraded", "worker")
        assert [client.get(path).status for path in ("/", "/metrics", "/readyz")] == [200, 200, 503]

        node.redis.kill()
        eventually(lambda: "view_failing" in node.web[0].output.read_text())
        assert client.node_id() == own

        node.redis.start()
        worker.start()
        node.wait_ready()
        assert "Age" not in client.get("/gossip/stats").headers
        assert client.stats()["writes"] == 0


@pytest.mark.full
def test_invalid_node_status_in_redis_is_ignored_until_replaced(node: ScaledNode) -> None:
    with node:
        (client,) = node.clients
        view = eventually(node.cached_status)
        node.workers[0].kill()
        node.redis.call("SET", STATUS_KEY, "[" * 100_000)
        restart_web(node)
        assert [client.get(path).status for path in PATHS] == [503] * 3
        node.redis.call("SET", STATUS_KEY, json.dumps(view))
        eventually(lambda: client.get("/gossip/health").status == 200)
        assert client.health()["status"] == "degraded"
        assert "Traceback" not in node.web[0].output.read_text()


@pytest.mark.parametrize("trouble", ["emptied", "full", "stopped", "paused"])
@pytest.mark.full
def test_redis_failure_loses_no_writes_and_fails_no_requests(
    node: ScaledNode, trouble: str
) -> None:
    (client,), (worker,), redis = node.clients, node.workers, node.redis
    written: dict[str, int] = {}

    def requests() -> bool:
        key = f"key{len(written)}"
        client.set(key, 1)
        written[key] = 1
        assert client.read(key).status == 200
        assert [client.get(path).status for path in (*PATHS, "/readyz")] == [200] * 4
        return True

    def request_until_logged(*events: str) -> None:
        # Collect failures separately, because `eventually` would retry and hide a failed request.
        failures: list[AssertionError] = []

        def logged() -> bool:
            try:
                requests()
            except AssertionError as error:
                failures.append(error)
            return all(event in worker.output.read_text() for event in events)

        try:
            eventually(logged)
        finally:
            print(*failures, sep="\n")
        assert failures == []

    with node:
        eventually(node.cached_status)
        requests()
        if trouble == "emptied":
            for _ in range(50):
                redis.flush()
                requests()
        elif trouble == "full":
            redis.call("CONFIG", "SET", "maxmemory", "1")
            request_until_logged("view_failing", "lease_failing")
            redis.call("CONFIG", "SET", "maxmemory", "0")
        elif trouble == "stopped":
            redis.stop()
            request_until_logged("view_failing", "lease_failing")
            redis.start()
        else:
            with redis.paused():
                request_until_logged("view_failing", "lease_failing")
        if trouble != "emptied":
            request_until_logged("view_recovered", "lease_recovered")
            assert worker.output.read_text().count("event=view_failing") == 1
        eventually(lambda: node.cached_status()["overview"]["live"] == len(written))

        worker.kill()
        worker.start()
        node.wait_ready()
        assert client.data() == written
        for process in worker, *node.web:
            assert "Traceback" not in process.output.read_text()


@pytest.mark.full
def test_processes_stop_cleanly_while_redis_hangs(node: ScaledNode) -> None:
    with node:
        eventually(node.cached_status)
        with node.redis.paused():
            eventually(lambda: "view_failing" in node.workers[0].output.read_text())
            for process in *node.workers, *node.web:
                assert process.stop() == 0
                assert "Traceback" not in process.output.read_text()


@pytest.mark.full
def test_worker_caches_node_status_on_new_primary_after_redis_failover(node: ScaledNode) -> None:
    port = free_port()
    for process in (*node.web, *node.workers):
        process.settings["GOSSIP_REDIS_URL"] = f"redis://127.0.0.1:{port}"
    with Network([(port, node.redis.port)]) as network, valkey() as other, node:
        eventually(node.cached_status)
        # Simulate a Redis failover. New connections go to the other server, while the worker's open
        # connection stays with the old server, which becomes a read-only replica.
        network.lead(0, other.port)
        node.redis.call("REPLICAOF", "127.0.0.1", other.port)
        eventually(lambda: other.call("EXISTS", STATUS_KEY))


def test_rejected_redis_password_is_not_logged(node: ScaledNode) -> None:
    with node:
        node.redis.call("ACL", "SETUSER", "node", "on", ">right", "+@all", "~*", "&*")
        (web,) = node.web
        web.settings["GOSSIP_REDIS_URL"] += "?username=node&password=hunter2"
        node.workers[0].kill()
        events = ("view_failing", "layer_failing")
        web.kill()
        web.start()
        eventually(lambda: all(event in web.output.read_text() for event in events))
        assert "hunter2" not in web.output.read_text()


class SiteWorker(Worker):
    """The worker of a site whose settings define neither a `node` cache nor a channel layer."""

    def command(self) -> list[str]:
        options = ["--no-web", "--settings", "tests.support.sites.cache_site.settings"]
        return [sys.executable, "-m", "django", "rungossip", *options]


def test_node_status_is_cached_in_redis_without_cache_or_channel_layer_settings(
    node: ScaledNode,
) -> None:
    (web,), (worker,) = node.web, node.workers
    node.web = [
        Site(web.port, web.data_dir, settings=web.settings | {"GOSSIP_READ_ACCESS": "open"})
    ]
    node.workers = [SiteWorker(web.port, worker.data_dir, settings=worker.settings)]
    with node:
        (client,) = node.clients
        assert client.get("/count/key").json == {"count": 1}
        eventually(lambda: node.cached_status()["overview"]["live"])
        node.workers[0].kill()
        restart_web(node)
        assert client.stats()["keys"] == 1
