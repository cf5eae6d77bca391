"""Tests for starting and stopping a node's workers, standbys and web processes."""

import dataclasses
import os
import sqlite3
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from socket import socket
from tempfile import TemporaryDirectory

import pytest
from django.conf import settings

from gossip.conf.cluster_key import new_key, write_key
from gossip.core.errors import Unavailable
from gossip.host.redis.server import SOCKET
from gossip.scaled import attached
from tests.support.network.ports import free_port, free_ports
from tests.support.nodes.multi_process_node import Worker
from tests.support.nodes.node_process import Launch, NodeProcess, started
from tests.support.servers.redis_server import Valkey
from tests.support.waiting import PROMPTLY, eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]


class Alone(Worker):
    """A worker that starts its own Redis server, using `--with-redis`."""

    def command(self) -> list[str]:
        return [*super().command(), "--with-redis"]


class WebOfOurs(NodeProcess):
    """A web process that uses the worker's local Redis server, through `--with-redis`."""

    def command(self) -> list[str]:
        return [sys.executable, "manage.py", "rungossip", "--with-redis"]


@pytest.fixture
def directory() -> Iterator[Path]:
    # Don't use `tmp_path`, because the path of a Unix socket is limited to 107 bytes.
    with TemporaryDirectory(prefix="scaled-") as made:
        yield Path(made)


@pytest.fixture
def redis(directory: Path) -> Iterator[Valkey]:
    server = Valkey(directory)
    yield server
    server.kill()


def worker(directory: Path, redis: Valkey, name: str = "worker") -> Worker:
    settings = {
        "GOSSIP_REDIS_URL": redis.url,
        "GOSSIP_DATA_DIR": str(directory / "data"),
    }
    return Worker(free_port(), directory / name, settings=settings)


def said(process: NodeProcess, event: str) -> bool:
    return f"event={event}" in process.output.read_text()


SHELL = """
import django; django.setup()
from gossip import services
print(services.set("shell", 1).data)
"""


def test_daphne_forwards_to_worker_without_redis_and_takes_over_when_worker_stops(
    directory: Path,
) -> None:
    port = free_port()
    same = {"GOSSIP_DATA_DIR": str(directory / "data")}
    only = Worker(port, directory / "worker", settings=same)
    web = NodeProcess(port, directory / "web", launch=Launch.DAPHNE, settings=same)
    standby = Worker(port, directory / "standby", settings=same)
    with started(only):
        eventually((directory / "data" / "node.sock").is_socket)
        with started(web):
            web.wait_ready()
            web.client.set("k", 1)
            assert (said(web, "forwarding"), web.run(SHELL)[-1]) == (True, "1")
            assert only.stop() == 0
            eventually(lambda: web.client.post("k", 2).status == 201)
            assert web.client.data() == {"k": 2, "shell": 1}
            with started(standby):
                eventually(lambda: said(standby, "standing_by"))
                assert web.stop() == 0
                eventually(lambda: said(standby, "node "))


def test_writes_continue_after_redis_restores_old_snapshot_and_while_redis_is_down(
    directory: Path, redis: Valkey
) -> None:
    redis.start()
    only = worker(directory, redis)
    web = NodeProcess(free_port(), directory / "web", settings=only.settings)
    with started(only, web):
        web.wait_ready()
        assert web.run(SHELL)[-1] == "1"
        # Simulate Redis restoring a snapshot from before this worker started.
        redis.call("MSET", "{gossip}:lease", "", "{gossip}:epoch", only.epoch - 1)
        eventually(lambda: redis.call("GET", "{gossip}:lease"))
        redis.kill()
        only.pause()
        eventually(lambda: not web.client.is_ready())
        only.resume()
        eventually(lambda: web.client.post("k", 1).status == 201)
        # New processes find the worker on their own machine even while Redis is down.
        assert web.run(SHELL)[-1] == "1"
        assert only.stop() == 0


@pytest.mark.full
def test_standby_takes_over_after_cluster_keys_file_is_deleted(
    directory: Path, redis: Valkey
) -> None:
    keys = directory / "cluster.keys"
    standby = worker(directory, redis)
    standby.settings["GOSSIP_CLUSTER_KEYS_FILE"] = str(keys)
    code, error = standby.fail_to_start()
    assert code == 1
    assert f"GOSSIP_CLUSTER_KEYS_FILE={keys} can't be used. The file can't be read" in error

    keys.write_text(write_key(new_key()))
    with started(standby):
        eventually(lambda: said(standby, "standing_by"))
        keys.unlink()
        redis.start()
        eventually(lambda: said(standby, "taking_over"))
        assert standby.stop() == 0


@pytest.mark.full
def test_worker_waits_for_redis_and_standby_waits_for_lease(directory: Path, redis: Valkey) -> None:
    first, second = worker(directory, redis), worker(directory, redis, "other")
    with started(first):
        eventually(lambda: said(first, "standing_by"))
        assert first.stop() == 0
        first.start()
        eventually(lambda: first.output.read_text().count("event=standing_by") == 2)
        redis.start()
        eventually(lambda: said(first, "taking_over"))
        web = NodeProcess(free_port(), directory / "web", settings=first.settings)
        with started(web):
            web.wait_ready()
            # The worker was waiting for Redis, not for another worker, so it doesn't report a
            # missing standby.
            assert web.client.health()["reasons"] == []
        with started(second):
            eventually(lambda: said(second, "standing_by"))
            assert second.stop() == 0
            with redis.paused():
                # The worker stops cleanly, even though it can't ask Redis about a standby.
                assert first.stop() == 0
    assert "Traceback" not in first.output.read_text() + second.output.read_text()


def test_worker_waiting_for_locked_database_stops_cleanly(directory: Path, redis: Valkey) -> None:
    redis.start()
    waiting = worker(directory, redis)
    with started(waiting):
        eventually(lambda: said(waiting, "taking_over"))
        assert waiting.stop() == 0
        before = waiting.output.read_text().count("event=lease_taken")
        with closing(
            sqlite3.connect(directory / "data" / "gossip.sqlite3", isolation_level=None)
        ) as database:
            database.execute("BEGIN IMMEDIATE")
            waiting.start()
            eventually(lambda: waiting.output.read_text().count("event=lease_taken") > before)
            # The worker must not wait until its attempt to lock the database times out.
            assert waiting.stop(within=PROMPTLY) == 0


@pytest.mark.full
def test_worker_epoch_keeps_increasing_after_database_is_restored_from_backup(
    directory: Path, redis: Valkey
) -> None:
    redis.start()
    only = worker(directory, redis)
    web = NodeProcess(free_port(), directory / "web", settings=only.settings)
    with started(only, web):
        web.wait_ready()
        assert only.stop() == 0
        last = only.epoch
        with closing(sqlite3.connect(directory / "data" / "gossip.sqlite3")) as backup, backup:
            backup.execute("UPDATE gossip_node SET epoch = 0")
        only.start()
        # The web process and Redis have seen a later epoch than the backup has.
        eventually(lambda: only.epoch == last + 1)
        web.wait_ready()
        assert web.client.post("written", 1).status == 201


def test_local_redis_runs_until_worker_that_started_it_stops(directory: Path) -> None:
    settings = {"GOSSIP_DATA_DIR": str(directory / "data")}
    ports = free_ports(2)
    first = Alone(ports[0], directory / "worker", settings=settings)
    web = WebOfOurs(ports[1], directory / "web", settings=settings)
    with started(first):
        eventually((directory / "data" / SOCKET).is_socket)
        with started(web):
            web.wait_ready()
            web.client.set("k", 1)
            assert web.stop() == 0
        assert "event=redis_started" not in web.output.read_text()
        assert (directory / "data" / SOCKET).is_socket()
        assert first.stop() == 0
    assert not os.path.lexists(directory / "data" / SOCKET)


def test_failed_attempts_to_attach_to_node_leak_no_threads_or_file_descriptors(
    server: Valkey,
) -> None:
    node = dataclasses.replace(settings.GOSSIP, redis_url=server.url)

    def attach() -> None:
        with pytest.raises(Unavailable), attached(node, within=0):
            pass

    def open_files() -> int:
        return len(list(Path("/proc/self/fd").iterdir()))

    attach()
    threads, files = threading.active_count(), open_files()
    for _ in range(5):
        attach()
    # Nothing joins the thread that reads the cache, so it may end slightly later.
    eventually(lambda: threading.active_count() <= threads)
    eventually(lambda: open_files() <= files)


def test_with_redis_option_is_rejected_if_redis_url_is_set(directory: Path, redis: Valkey) -> None:
    settings = {"GOSSIP_REDIS_URL": redis.url, "GOSSIP_DATA_DIR": str(directory / "data")}
    code, error = Alone(free_port(), directory / "worker", settings=settings).fail_to_start()
    assert code == 1
    assert error.startswith("gossipnode: --with-redis uses the Redis server at unix://")
    assert "Either unset GOSSIP_REDIS_URL, or leave out --with-redis." in error


def test_active_worker_listens_on_configured_worker_port(directory: Path, redis: Valkey) -> None:
    redis.start()
    only, port = worker(directory, redis), free_port()
    only.settings["GOSSIP_WORKER_PORT"] = str(port)

    def listens() -> bool:
        with socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with started(only):
        eventually(listens)


@pytest.mark.full
def test_web_process_without_worker_serves_stored_data_and_reports_cause(
    directory: Path, redis: Valkey
) -> None:
    redis.start()
    only = worker(directory, redis)
    web = NodeProcess(free_port(), directory / "web", settings=only.settings)
    with started(only, web):
        web.wait_ready()
        web.client.set("k", 1)
        web.kill()
        assert only.stop() == 0
        redis.kill()
        web.start()

        def says(reason: str) -> bool:
            # The port may not be open yet.
            with suppress(ConnectionError):
                answers = [
                    web.client.get(f"/gossip/{path}") for path in ("health", "stats", "peers")
                ]
                return all(
                    answer.status == 503 and reason in answer.json["message"] for answer in answers
                )
            return False

        eventually(lambda: says("The node can't use Redis ("))
        assert web.client.data() == {"k": 1}
        redis.start()
        eventually(lambda: says("No worker of this node answers"))
        redis.call("SET", "{gossip}:place", b"from another version")
        eventually(lambda: says("another version"))
        assert web.client.data() == {"k": 1}
        only.start()
        web.wait_ready()
        assert web.client.health()["reasons"] == []
