"""Nodes that store their state on a PostgreSQL server."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.management_commands import gossip
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.postgres import Postgres
from tests.support.servers.postgres_databases import database, settings
from tests.support.waiting import eventually

__all__ = ["database", "settings"]

pytestmark = pytest.mark.full


@pytest.fixture
def node(tmp_path: Path, settings: dict[str, str]) -> Iterator[NodeProcess]:
    node = NodeProcess(free_port(), tmp_path / "node", settings=settings)
    yield node
    node.kill()


@pytest.fixture
def other(tmp_path: Path, settings: dict[str, str]) -> Iterator[NodeProcess]:
    """A node with the same database and another data directory."""
    other = NodeProcess(free_port(), tmp_path / "other", settings=settings)
    yield other
    other.kill()


def test_node_keeps_data_and_id_in_postgres_after_being_killed(node: NodeProcess) -> None:
    node.bring_up()
    acknowledged = {"a": 1, "key with a \x00": [None, "\x00"], "gone": None}
    for key, value in acknowledged.items():
        node.client.set(key, value)
    node.client.delete("gone")
    node_id, state = node.client.node_id(), node.client.state()
    node.kill()
    node.bring_up()
    assert node.client.state() == state
    assert node.client.node_id() == node_id
    assert not [file for file in node.data_dir.iterdir() if "sqlite" in file.name]


def test_a_node_refuses_writes_while_its_database_server_is_down(
    node: NodeProcess, postgres_server: Postgres
) -> None:
    node.bring_up()
    node.client.set("before", 1)
    postgres_server.crash()
    try:
        assert node.client.post("refused", 2).status == 503
        assert not node.client.is_ready()
        assert node.client.read("before").status == 200
    finally:
        postgres_server.start()
    eventually(node.client.is_ready)
    node.client.set("after", 3)
    node.kill()
    node.bring_up()
    assert node.client.data().keys() == {"before", "after"}


def test_second_process_on_same_database_takes_over_and_first_exits(
    node: NodeProcess, other: NodeProcess
) -> None:
    # Both processes need the same node ID to count as the same node.
    # test_copied_data_directory.py covers different IDs.
    node.settings["NODE_ID"] = other.settings["NODE_ID"] = "the-same"
    node.bring_up()
    node.client.set("before", 1)
    other.bring_up()
    assert other.client.data().keys() == {"before"}
    assert node.client.post("refused", 2).status == 503
    assert node.wait_ended() == 1
    assert "gossipnode: another process has taken over this node: " in node.tail()
    other.client.set("after", 3)


def test_running_node_exits_when_another_process_imports_into_its_database(
    node: NodeProcess, other: NodeProcess
) -> None:
    node.bring_up()
    node.client.set("before", 1)
    status, exported, _ = gossip(other, "export", "-")
    assert status == 0
    status, _, errors = gossip(other, "import", "-", given=exported)
    assert status == 0
    assert errors.endswith("imported 1 entries: 0 were newer than what was here\n")
    assert node.client.post("refused", 2).status == 503
    assert node.wait_ended() == 1
