"""With Redis, a plain `rungossip` gives the node a worker, but never one with the wrong data."""

import shutil
from contextlib import ExitStack
from tempfile import TemporaryDirectory

import pytest

from gossip.stores.location import SQLITE_FILE
from tests.support.child_process import clean_environment, run_python
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import Worker
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.servers.redis_server import valkey
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PUBLIC = {"HOST": "0x7f000001", "GOSSIP_HTTP_ACCESS": "local", "GOSSIP_ADMISSION": "off"}
"""The node takes this hexadecimal form of 127.0.0.1 for the name of a public host."""


class Node:
    """Starts the processes of one node, one at a time."""

    def __init__(self, directory, redis):
        self.redis = redis
        self.port = free_port()
        self.data_dir = directory / "data"
        self.processes = []
        self.settings = {
            "GOSSIP_REDIS_URL": redis.tcp_url,
            "GOSSIP_DATA_DIR": str(self.data_dir),
            "GOSSIP_PUBLIC_URL": f"ws://localhost:{self.port}/ws",
            "PUBLIC_URL": f"http://localhost:{self.port}",
        }

    def rungossip(self, *options, port=None, **settings):
        process = Worker(port or self.port, self._name(), settings=self.settings | settings)
        process.options = options
        return self._start(process)

    def daphne(self, **settings):
        settings = self.settings | settings
        process = NodeProcess(self.port, self._name(), launch=Launch.DAPHNE, settings=settings)
        return self._start(process)

    def run_once(self, **settings):
        """Run a dedicated worker, and stop it after it has recorded itself in Redis."""
        worker = self.rungossip("--no-web", **settings)
        logged(worker, "ready")
        eventually(lambda: self.redis.call("GET", "{gossip}:epoch") == b"%d" % worker.epoch)
        assert worker.stop() == 0

    def _name(self):
        return self.data_dir.with_name(f"process-{len(self.processes)}")

    def _start(self, process):
        self.processes.append(process)
        process.start()
        return process


@pytest.fixture
def node(tmp_path):
    with valkey() as redis:
        made = Node(tmp_path, redis)
        yield made
        for process in made.processes:
            process.kill()


def events(process, name):
    return [line for line in process.output.read_text().splitlines() if f"event={name} " in line]


def logged(process, name):
    return eventually(lambda: events(process, name))[0]


def assert_stays_web_process(process, why):
    warning = logged(process, "worker_missing")
    assert "writes fail until you start `manage.py rungossip --no-web`" in warning
    assert why in warning
    assert process.client.post("key", 1).status == 503
    assert not process.epoch


def test_rungossip_started_with_daphne_becomes_worker_and_survives_kill(node, database):
    node.settings |= database
    if database:
        run_python("manage.py", "migrate", env=clean_environment(**node.settings), warm=True)
    daphne, worker = node.daphne(), node.rungossip()
    daphne.wait_ready()
    daphne.client.set("kept", 1)
    assert events(worker, "running_as_worker")
    worker.kill()
    worker.start()
    eventually(lambda: daphne.client.post("new", 2).status == 201)
    assert daphne.client.read("kept").status == 200
    assert not events(worker, "listening") + events(worker, "worker_missing")

    second = node.rungossip()
    assert second.wait_ended() == 1
    assert "To add a standby worker, run `manage.py rungossip --no-web`" in second.tail()


def test_rungossip_exits_if_web_server_has_worker_on_another_machine(node, tmp_path):
    logged(node.rungossip("--no-web", GOSSIP_DATA_DIR=str(tmp_path / "far")), "ready")
    logged(node.daphne(), "listening")
    second = node.rungossip()
    assert second.wait_ended() == 1
    assert "To add a standby worker" in second.tail()


def test_rungossip_exits_if_port_belongs_to_another_node(node, tmp_path):
    other = node.daphne(GOSSIP_DATA_DIR=str(tmp_path / "other"), GOSSIP_REDIS_PREFIX="other")
    logged(other, "listening")
    process = node.rungossip()
    assert process.wait_ended() == 1
    assert "Address already in use" in process.tail()


def test_port_error_mentions_redis_url_if_only_daphne_has_it(node):
    logged(node.daphne(), "listening")
    del node.settings["GOSSIP_REDIS_URL"]
    process = node.rungossip()
    assert process.wait_ended() == 1
    error = process.tail().splitlines()[-1]
    assert "Set the same GOSSIP_REDIS_URL" in error
    assert "Stop the program" not in error


@pytest.mark.parametrize("options", [("--no-web",), ()], ids=["no-web", "other port"])
def test_rungossip_warns_and_runs_if_only_daphne_has_redis_url(node, options):
    logged(node.daphne(), "listening")
    del node.settings["GOSSIP_REDIS_URL"]
    process = node.rungossip(*options, port=None if options else free_port())
    logged(process, "ready")
    [warning] = events(process, "settings")
    assert "Set the same GOSSIP_REDIS_URL" in warning


@pytest.mark.parametrize("had_redis", [False, True])
def test_rungossip_without_redis_does_not_warn_unless_web_server_is_running(node, had_redis):
    if had_redis:
        logged(daphne := node.daphne(), "listening")
        daphne.kill()
    del node.settings["GOSSIP_REDIS_URL"]
    logged(process := node.rungossip(), "ready")
    assert not events(process, "settings")
    assert (node.data_dir / "processes.lock").exists() == had_redis


@pytest.mark.parametrize("options", [("--no-web",), ()], ids=["no-web", "plain"])
def test_worker_logs_once_before_loading_keys(node, options):
    logged(worker := node.rungossip(*options), "ready")
    assert len(events(worker, "loading")) == 1
    log = worker.output.read_text()
    assert log.index("event=loading ") < log.index("event=taking_over ")


def test_rungossip_alone_runs_node_when_redis_starts_later_and_after_kill(node):
    node.redis.kill()
    process = node.rungossip()
    assert "Writes fail unless a worker" in logged(process, "lease_failing")
    assert process.client.get("/healthz").status == 200
    node.redis.start()
    process.wait_ready()
    process.client.set("kept", 1)
    process.kill()
    # Once the database has run the node, the node doesn't have to be local.
    process.settings |= PUBLIC
    process.bring_up()
    assert process.client.read("kept").status == 200
    assert not events(process, "worker_missing")
    assert process.stop() == 0


def test_with_redis_option_runs_new_node_on_public_host(node):
    del node.settings["GOSSIP_REDIS_URL"]
    with TemporaryDirectory() as short, ExitStack() as held:
        process = node.rungossip("--with-redis", GOSSIP_DATA_DIR=short, **PUBLIC)
        held.callback(process.stop)
        process.wait_ready()
        assert process.client.post("key", 1).status == 201


def test_rungossip_on_public_host_does_not_run_unused_database(node):
    assert_stays_web_process(node.rungossip(**PUBLIC), "has never run on")


@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_rungossip_with_postgresql_stays_web_process(node, database):
    assert_stays_web_process(node.rungossip(**database), "PostgreSQL")


@pytest.mark.parametrize("ours", ["unused", "unused, with no record", "copied", "outdated"])
def test_rungossip_does_not_replace_worker_that_had_other_data(node, tmp_path, ours):
    other = tmp_path / "other"
    node.run_once()
    if ours == "unused, with no record":
        node.redis.call("DEL", "{gossip}:store")
    if ours in {"copied", "outdated"}:
        shutil.copytree(node.data_dir, other)
    if ours == "outdated":
        node.run_once()
        shutil.rmtree(node.data_dir)
        other = other.rename(node.data_dir)
    process = node.rungossip(GOSSIP_DATA_DIR=str(other))
    assert_stays_web_process(process, f"different data from what is now in {other / SQLITE_FILE}")


def test_rungossip_behind_daphne_warns_if_last_worker_had_other_data(node):
    node.run_once()
    shutil.rmtree(node.data_dir)
    logged(daphne := node.daphne(), "listening")
    assert "had different data from" in logged(node.rungossip(), "store_differs")
    daphne.wait_ready()


@pytest.mark.parametrize("behind_daphne", [False, True])
def test_worker_does_not_recommend_directory_of_empty_node(node, tmp_path, behind_daphne):
    empty = {"GOSSIP_DATA_DIR": str(tmp_path / "empty")}
    if behind_daphne:
        logged(node.daphne(**empty), "listening")
    node.rungossip(**empty).wait_ready()
    worker = node.rungossip("--no-web")
    assert worker.wait_ended() == 1
    assert "the GOSSIP_DATA_DIR that has your keys" in worker.tail()


def test_rungossip_does_not_run_database_of_another_node(node):
    node.run_once(NODE_ID="other")
    node.redis.flush()
    assert_stays_web_process(node.rungossip(NODE_ID="ours"), "last used by the node 'other'")


def test_rungossip_leaves_node_to_worker_that_also_waits_for_redis(node):
    node.redis.kill()
    worker = node.rungossip("--no-web")
    logged(worker, "standing_by")
    web = node.rungossip()
    logged(web, "listening")
    node.redis.start()
    web.wait_ready()
    assert worker.epoch
    assert not web.epoch


@pytest.mark.parametrize("outage", ["down", "rejects writes"])
def test_rungossip_lets_running_worker_reclaim_lease_that_redis_lost(node, tmp_path, outage):
    # With this term, the worker renews its lease much less often than the web process polls.
    node.settings |= {"NODE_ID": "ours", "GOSSIP_LEASE_TERM": "18000"}
    worker = node.rungossip("--no-web")
    logged(worker, "ready")
    if outage == "down":
        node.redis.kill()
    else:
        with worker.paused():
            node.redis.flush()
            node.redis.call("CONFIG", "SET", "min-replicas-to-write", "1")
    web = node.rungossip(GOSSIP_DATA_DIR=str(tmp_path / "empty"))
    logged(web, "lease_failing")
    if outage == "down":
        node.redis.start()
    else:
        node.redis.call("CONFIG", "SET", "min-replicas-to-write", "0")
    eventually(lambda: web.epoch or events(web, "store_differs"))
    assert not web.epoch
    assert worker.is_running


@pytest.mark.parametrize("count", [1, 2])
def test_web_process_that_started_first_hands_node_to_worker_at_restart(node, count):
    # Start Redis last, so that the web processes race for the lease.
    node.redis.kill()
    web = [node.rungossip(), node.rungossip(port=free_port())]
    for process in web:
        logged(process, "lease_failing")
    node.redis.start()
    for process in web:
        process.wait_ready()
    loser, winner = sorted(web, key=lambda process: process.epoch)
    assert not node.redis.call("EXISTS", "{gossip}:standby")
    loser.client.set("kept", 1)

    workers = [node.rungossip("--no-web") for _ in range(count)]
    for worker in workers:
        logged(worker, "standing_by")
    eventually(lambda: "standby_found" in winner.output.read_text())
    eventually(lambda: not any(process.client.health().get("reasons") for process in web))
    assert winner.stop() == 0
    winner.bring_up()
    assert sum(bool(worker.epoch) for worker in workers) == 1
    eventually(lambda: not any(process.client.health().get("reasons") for process in web))
    assert winner.client.read("kept").status == 200

    # Both web processes have seen a worker, so they wait for the next one.
    for worker in workers:
        worker.kill()
    eventually(lambda: not node.redis.call("EXISTS", "{gossip}:lease"))
    logged(node.rungossip("--no-web"), "taking_over")
    assert not any(process.epoch for process in web)
    assert not events(loser, "worker_missing")
