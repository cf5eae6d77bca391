"""Other processes on the machine connect to a node through its data directory, without Redis."""

import json
import os
import signal
import sys
from pathlib import Path

import pytest

from tests.integration.node_settings import SETTINGS
from tests.support.clients.node_client import dialed
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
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
        print(services.get("before").raw, flush=True)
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


def test_script_connects_to_node_through_data_directory(node: NodeProcess) -> None:
    node.bring_up()
    node.client.set("before", 1)
    assert node.run(PROGRAM) == ["True 0", "['before', 'from a program'] isolated", "b'1'"]
    assert node.client.read("from a program").json["data"] == {"a": 1}
    node.stop()
    assert node.run(PROGRAM) == ["no node"]
    node.bring_up()
    node.kill()
    # A killed node leaves its socket file behind, which must not be mistaken for a running node.
    assert node.run(PROGRAM) == ["no node"]


def test_script_waits_for_briefly_paused_node(node: NodeProcess) -> None:
    node.bring_up()
    assert node.run(PAUSED.format(pid=read_holder(node.data_dir)["pid"])) == ["1"]


@pytest.mark.full
def test_uvicorn_processes_share_one_node_and_take_over_after_crash(tmp_path: Path) -> None:
    node = SeveralWorkers(free_port(), tmp_path / "node", settings=SETTINGS)
    node.start()
    try:
        node.wait_ready()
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
        # Kill the process that runs the engine. Another process takes over immediately, and uvicorn
        # replaces the killed one.
        runner = int(read_holder(node.data_dir)["pid"])
        os.kill(runner, signal.SIGKILL)
        eventually(lambda: int(read_holder(node.data_dir)["pid"]) != runner)
        eventually(lambda: node.client.post("after", 1).status == 201)
        # Retry, because some processes may not have connected to the new worker yet.
        wanted = {"after", *(f"k{number}" for number in range(50))}
        eventually(lambda: node.client.get("/gossip/data").json.get("data", {}).keys() == wanted)
    finally:
        # Stop uvicorn gracefully, because killing it would leave its child processes running.
        node.stop(30)


def read_holder(data_dir: Path) -> dict[str, str]:
    """Return the contents of the lock file, which has the PID of the process running the engine."""
    text = (data_dir / "engine.lock").read_text()
    return json.loads(text) if text else {"pid": "0"}


class SeveralWorkers(NodeProcess):
    """A node that runs under uvicorn with three processes."""

    warm = False

    def command(self) -> list[str]:
        return [
            *(sys.executable, "-m", "uvicorn", "gossipnode.asgi:application", "--workers", "3"),
            *("--port", str(self.port), "--log-level", "warning"),
        ]
