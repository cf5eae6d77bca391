"""A real node finds its data again if `GOSSIP_DATA_DIR` isn't set."""

import sys

import pytest

from tests.support.child_process import BackgroundProcess, checkout_environment
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)


@pytest.mark.slow
def test_node_keeps_keys_when_restarted_from_another_directory(tmp_path):
    node = NodeProcess(free_port(), tmp_path / "unused")
    env = checkout_environment(PORT=str(node.port))
    for name in "first", "second":
        (cwd := tmp_path / name).mkdir()
        with BackgroundProcess(
            [sys.executable, "-m", "gossipnode", "run"], env=env, cwd=cwd
        ) as run:
            eventually(node.client.is_ready)
            node.client.set(name, 1)
            data = node.client.data()
            run.stop()
    assert data == {"first": 1, "second": 1}
