"""Runs the minimal peer in `docs/internals/protocol.md` against a real node."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.child_process import clean_environment
from tests.support.clients.cli_process import Script
from tests.support.docs.manual import printed_lines, python_files
from tests.support.network.ports import free_port
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

[PROGRAM] = python_files("docs/internals/protocol.md", "peer.py")


def run_peer(node: NodeProcess) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", PROGRAM.replace("localhost:3001", f"127.0.0.1:{node.port}")]
    return subprocess.run(
        command,
        env=clean_environment(),
        capture_output=True,
        text=True,
        timeout=DEADLINE,
        check=False,
    )


def check_five_messages(node: NodeProcess) -> None:
    done = run_peer(node)
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == printed_lines(PROGRAM)
    # `join` adds the member, and `leave` changes its status.
    eventually(lambda: node.client.statuses().get("my-peer") == "inactive")
    peers = node.client.get("/gossip/peers?status=all").json["peers"]
    [peer] = [each for each in peers if each["nodeId"] == "my-peer"]
    assert peer["heartbeatCount"] == 1
    # `gossip` writes one key, and `sync` writes the other.
    eventually(lambda: node.client.data() == {"tea": 3, "milk": 1})


def key_settings(directory: Path) -> dict[str, str]:
    keys = directory / "cluster.keys"
    keys.touch(0o600)
    keys.write_text(Script("", directory)("key").output)
    return {**LONG_TIMEOUTS, "GOSSIP_CLUSTER_KEYS_FILE": str(keys)}


def test_node_applies_all_five_messages_of_example_peer(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node", settings=LONG_TIMEOUTS) as node:
        check_five_messages(node)


def test_node_with_cluster_key_rejects_example_peer(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node", settings=key_settings(tmp_path)) as node:
        assert "4401" in run_peer(node).stderr
        assert node.client.data() == {}


def test_node_with_cluster_key_admits_example_peer_in_accept_mode(tmp_path: Path) -> None:
    settings = {**key_settings(tmp_path), "GOSSIP_ADMISSION": "accept"}
    with NodeProcess(free_port(), tmp_path / "node", settings=settings) as node:
        check_five_messages(node)
