"""Other processes on the machine use a node by its data directory, without Redis."""

import json
import os
import signal
import sys
from pathlib import Path

import pytest

from tests.integration.conftest import SETTINGS
from tests.support.client import dialed
from tests.support.ports import free_port
from tests.support.process import NodeProcess
from tests.support.waiting import eventually

PROGRAM = """
import os
import django
django.setup()
from gossip import services
try:
    entry = services.set("from a program", {"a": 1}, ttl=60)
    print(services.get("from a program").version == entry.version, len(services.members()))
    print([entry.key for entry in services.entries()], services.health().status, flush=True)
    if (child := os.fork()) == 0:
        print(services.get("before").value, flush=True)
        os._exit(0)
    os.waitpid(child, 0)
except services.NoEngine:
    print("no node")
"""

PAUSED = """
import os, signal, threading
import django
django.setup()
from gossip import services
from gossip.host import connect  # a slow import would use up the pause
os.kill({pid}, signal.SIGSTOP)
threading.Timer(1.3, os.kill, ({pid}, signal.SIGCONT)).start()
print(services.set("k", 1).data)
"""


def test_a_program_uses_the_node_that_runs_on_its_data_directory(node: NodeProcess) -> None:
    node.bring_up()
    node.client.set("before", 1)
    assert node.run(PROGRAM) == ["True 0", "['before', 'from a program'] isolated", "b'1'"]
    assert node.client.read("from a program").json["data"] == {"a": 1}
    node.stop()
    assert node.run(PROGRAM) == ["no node"]
    node.bring_up()
    node.kill()
    # A node that was killed leaves its socket behind.
    assert node.run(PROGRAM) == ["no node"]


def test_a_new_program_waits_for_a_node_that_is_slow(node: NodeProcess) -> None:
    node.bring_up()
    assert node.run(PAUSED.format(pid=read_holder(node.data_dir)["pid"])) == ["1"]


@pytest.mark.full
def test_one_of_several_server_processes_runs_the_node_for_all(tmp_path: Path) -> None:
    node = SeveralWorkers(free_port(), tmp_path / "node", settings=SETTINGS)
    node.start()
    try:
        node.wait_ready(60)
        # The server may give each request to another process.
        for number in range(50):
            node.client.set(f"k{number}", number)
            assert node.client.read(f"k{number}").json["data"] == number
        assert len({node.client.node_id() for _ in range(20)}) == 1
        with dialed(node.port, "peer") as one, dialed(node.port, "other") as other:
            for peer in one, other:
                peer.join()
                assert peer.receive()["type"] == "join"
            eventually(lambda: {"peer", "other"} <= node.client.statuses().keys())
        # Another process takes over at once, and the server replaces the killed one.
        runner = int(read_holder(node.data_dir)["pid"])
        os.kill(runner, signal.SIGKILL)
        eventually(lambda: int(read_holder(node.data_dir)["pid"]) != runner, within=30)
        eventually(lambda: node.client.post("after", 1).status == 201, within=30)
        # Some processes may not have found the new one yet.
        wanted = {"after", *(f"k{number}" for number in range(50))}
        eventually(lambda: node.client.get("/gossip/data").json.get("data", {}).keys() == wanted)
    finally:
        # An orderly stop also ends the server's children; a kill would leave them.
        node.stop(30)


def read_holder(data_dir: Path) -> dict[str, str]:
    """The content of the lock, which names the process that runs the node."""
    text = (data_dir / "engine.lock").read_text()
    return json.loads(text) if text else {"pid": "0"}


class SeveralWorkers(NodeProcess):
    """A node behind a server of three processes."""

    warm = False

    def command(self) -> list[str]:
        return [
            *(sys.executable, "-m", "uvicorn", "gossipnode.asgi:application", "--workers", "3"),
            *("--port", str(self.port), "--log-level", "warning"),
        ]
