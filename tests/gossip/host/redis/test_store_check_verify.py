"""Which workers `WorkerCheck` accepts, on this machine and from earlier releases."""

import os
import socket
import stat
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.host import lookup
from gossip.host.redis.store_check import WorkerCheck
from gossip.rpc.client import WrongWorker
from gossip.rpc.server import SOCKET, Store
from gossip.runtime import registry
from gossip.stores.location import database_name

ELSEWHERE = Store("a", 5, "elsewhere", "/data", "/data/gossip.sqlite3")


class Node:
    """A fake `RemoteNode`, whose database was last used by `node_id` with `incarnation`."""

    def __init__(self, settings):
        self.refusal, self.stored, self.reads = "", self, 0
        self.node_id, self.incarnation = "a", 5
        self.verify = WorkerCheck(settings, self).verify

    async def contents(self):
        self.reads += 1
        return SimpleNamespace(node_id=self.node_id, incarnation=self.incarnation)


@pytest.fixture
def node(alias, tmp_path, monkeypatch):
    monkeypatch.setattr(registry, "has_own_node", lambda: True)
    return Node(replace(load({}, tmp_path), database_alias=alias, redis_prefix="shop"))


@pytest.fixture
def nearby(tmp_path):
    """Return a function that describes a worker on this machine with the given database."""
    os.mknod(tmp_path / SOCKET, stat.S_IFSOCK)
    return lambda database: Store("a", 5, socket.gethostname(), str(tmp_path), str(database))


async def test_worker_of_earlier_release_is_accepted_after_wrong_worker(node):
    node.node_id = "b"
    with pytest.raises(WrongWorker, match="another database"):
        await node.verify(ELSEWHERE)
    await node.verify(None)
    assert node.refusal == ""
    with pytest.raises(WrongWorker, match="another database"):
        await node.verify(ELSEWHERE)


async def test_database_is_read_once_per_worker(node):
    for _ in range(3):
        await node.verify(ELSEWHERE)
    assert node.reads == 1


async def test_local_worker_with_same_path_is_accepted_without_reading(node, nearby, alias):
    await node.verify(nearby(database_name(alias)))
    assert node.reads == 0


async def test_local_worker_is_accepted_through_link_to_same_file(node, nearby, alias, tmp_path):
    (link := tmp_path / "link").symlink_to(database_name(alias))
    await node.verify(nearby(link))
    assert node.refusal == ""


@pytest.mark.parametrize("incarnation", [5, None], ids=["copy", "unused"])
async def test_local_worker_with_other_file_is_rejected(node, nearby, tmp_path, incarnation):
    node.incarnation = incarnation
    (other := tmp_path / "other").touch()
    with capture_logs() as logs, pytest.raises(WrongWorker, match="another database"):
        await node.verify(nearby(other))
    [warning] = logs
    assert "so requests fail" in warning["detail"]
    assert "move its database file" not in warning["detail"]


@pytest.mark.parametrize(("is_server", "events"), [(True, ["store_differs"]), (False, [])])
async def test_process_with_unused_database_accepts_remote_worker_and_only_server_warns(
    node, monkeypatch, is_server, events
):
    monkeypatch.setattr(registry, "has_own_node", lambda: is_server)
    node.incarnation = None
    with capture_logs() as logs:
        await node.verify(ELSEWHERE)
    assert [line["event"] for line in logs] == events


async def test_unused_database_is_rejected_under_default_prefix(alias, tmp_path):
    node = Node(replace(load({}, tmp_path), database_alias=alias))
    node.incarnation = None
    with pytest.raises(WrongWorker, match="another database"):
        await node.verify(ELSEWHERE)


async def test_shell_rejects_worker_of_another_node(node, monkeypatch):
    monkeypatch.setattr(registry, "has_own_node", lambda: False)
    node.node_id = "b"
    with pytest.raises(WrongWorker, match="another database"):
        await node.verify(ELSEWHERE)


async def test_shell_with_unused_database_rejects_local_worker(node, nearby, tmp_path, monkeypatch):
    monkeypatch.setattr(registry, "has_own_node", lambda: False)
    node.incarnation = None
    with pytest.raises(WrongWorker, match="another database"):
        await node.verify(nearby(tmp_path / "other"))
    # The site's own code must get the same explanation.
    monkeypatch.setattr(lookup, "is_tested", lambda: False)
    monkeypatch.setattr(lookup, "_project_node", lambda: node)
    monkeypatch.setattr(registry, "development", lambda: None)
    node.client = SimpleNamespace(connected=False, last_error="")
    shell = lookup.Lookup()
    assert shell.running() is None
    assert "uses another database" in shell.why_no_node()


async def test_local_worker_of_another_user_is_rejected(node, tmp_path, monkeypatch):
    private, real = tmp_path / "private", Path.stat

    def forbidding(path, **options):
        # File modes don't stop root, who may be running the tests.
        if path.parent == private:
            raise PermissionError
        return real(path, **options)

    monkeypatch.setattr(Path, "stat", forbidding)
    node.incarnation = None
    with pytest.raises(WrongWorker, match="another database"):
        await node.verify(Store("a", 5, socket.gethostname(), str(private), str(private / "db")))


async def test_container_with_same_host_name_accepts_worker_whose_files_it_lacks(node, tmp_path):
    node.incarnation = None
    await node.verify(Store("a", 5, socket.gethostname(), str(tmp_path), str(tmp_path / "db")))
    assert node.refusal == ""
