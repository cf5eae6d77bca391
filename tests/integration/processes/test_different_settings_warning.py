"""A node's processes warn if their settings or databases differ, and only then."""

import shutil
import socket
import sys
from contextlib import ExitStack

import pytest

from tests.support.child_process import running_process
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import Worker
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.waiting import DEADLINE, eventually


@pytest.fixture
def start(tmp_path):
    """Provide a function that starts a process. By default, all processes belong to one node."""
    first_port = free_port()

    def started(name, port=first_port, **settings):
        kind = Worker if name.startswith("worker") else NodeProcess
        node = {"GOSSIP_DATA_DIR": str(tmp_path / "data"), "GOSSIP_REDIS_PREFIX": f"p{first_port}"}
        process = kind(port, tmp_path / name, launch=Launch.DAPHNE, settings=node | settings)
        held.callback(process.kill)
        process.start()
        logged(process, "event=node ", "event=standing_by", "event=listening")
        return process

    with ExitStack() as held:
        yield started


def logged(process, *texts):
    def lines():
        return [it for it in process.output.read_text().splitlines() if any(map(it.count, texts))]

    return eventually(lines)[0]


def health(process):
    return process.client.get("/gossip/health").json["health"]


def disagreement(process):
    return "".join(it for it in health(process)["reasons"] if it.startswith("settings"))


@pytest.mark.parametrize("with_redis", [False, True])
def test_differing_settings_are_reported_until_rolling_restart_completes(
    start, request, with_redis
):
    old = {"GOSSIP_REDIS_URL": request.getfixturevalue("server").url} if with_redis else {}
    new = old | {"GOSSIP_REGION": "atlantis"}
    first, web = start("worker1", **old), start("web", **new)
    web.wait_ready()
    for said in (
        logged(web, "settings_differ"),
        logged(first, "settings_differ"),
        eventually(lambda: disagreement(web)),
    ):
        assert "GOSSIP_REGION" in said
        assert said.count("GOSSIP_") == 1
        assert "atlantis" not in said
    start("peer", free_port(), GOSSIP_DATA_DIR=f"{web.data_dir}2", GOSSIP_BOOTSTRAP_PEERS=web.url)
    eventually(lambda: health(web)["status"] == "healthy")

    # Either `second` or the web process may take over from `first`. In both cases, those two
    # processes then disagree about GOSSIP_FANOUT.
    second = start("worker2", **new, GOSSIP_FANOUT="5")
    first.stop()
    eventually(lambda: "FANOUT" in (it := disagreement(web)) and "REGION" not in it)
    start("worker3", **new)
    second.stop()
    eventually(lambda: web.client.is_ready() and not disagreement(web))


def test_standby_logs_worker_failure_after_kill_but_not_after_graceful_stop(start):
    first, second = start("worker1"), start("worker2")
    logged(second, "standing_by")
    first.stop()
    logged(second, "event=node ")
    assert "event=worker_failing" not in second.output.read_text()
    logged(third := start("worker3"), "standing_by")
    second.kill()
    logged(third, "event=worker_failing")


def test_process_with_same_redis_prefix_but_different_database_is_rejected(start, server, tmp_path):
    redis = {"GOSSIP_REDIS_URL": server.url}
    start("worker", **redis)
    start("web", **redis).wait_ready()

    other = start("other", free_port(), GOSSIP_DATA_DIR=str(tmp_path / "other"), **redis)
    refused = other.client.post("colour", "blue")
    assert refused.status == 503
    assert "GOSSIP_REDIS_PREFIX" in refused.json["message"]
    assert "GOSSIP_REDIS_PREFIX" in logged(other, "store_differs")

    shutil.copytree(tmp_path / "data", tmp_path / "copy", ignore=shutil.ignore_patterns("*.sock"))
    standby = start("worker2", GOSSIP_DATA_DIR=str(tmp_path / "copy"), **redis)
    assert standby.wait_ended() == 1
    assert "GOSSIP_DATA_DIR" in logged(standby, "gossipnode: ")


@pytest.mark.full
def test_web_process_may_use_different_data_directory_and_postgres_hostname(
    start, server, postgres_server, tmp_path
):
    url = postgres_server.url(postgres_server.new_database())
    renamed = url.replace("127.0.0.1", "localhost")
    assert renamed != url
    redis, directory = {"GOSSIP_REDIS_URL": server.url}, str(tmp_path / "other")
    NodeProcess(1, tmp_path / "data", settings={"DATABASE_URL": url}).run(
        "import django.core.management as it; it.execute_from_command_line(['', 'migrate'])"
    )
    start("worker", DATABASE_URL=url, **redis)
    web = start("web", DATABASE_URL=renamed, GOSSIP_DATA_DIR=directory, **redis)
    web.wait_ready()
    assert "_differ" not in web.output.read_text()


def test_daphne_processes_sharing_inherited_socket_form_one_node(tmp_path):
    command = [sys.executable, "-m", "daphne", "--fd", "0", "gossipnode.asgi:application"]
    node, daphnes = NodeProcess(free_port(), tmp_path / "data"), []
    with ExitStack() as held:
        listener = held.enter_context(socket.create_server(("127.0.0.1", node.port)))
        listener.setblocking(False)
        for event in "event=listening", "event=forwarding":
            daphne = running_process(
                command, env=node.environment(), stdin=listener, log=node.output
            )
            daphnes.append(held.enter_context(daphne))
            assert event in logged(node, event, "is in use")
        node.client.set("colour", "blue")
        daphnes[0].terminate()
        assert daphnes[0].wait(DEADLINE) == 0
        eventually(lambda: node.client.read("colour").json.get("data") == "blue")
