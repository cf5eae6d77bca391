"""When its database fails, a node rejects writes and later recovers without a restart."""

import resource
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import pytest

from tests.integration.management_commands import WITHOUT_PRIVILEGE
from tests.integration.node_settings import SETTINGS
from tests.integration.storage_faults import locked
from tests.support.marks import mostly_full
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

LARGE = "x" * 100_000


@contextmanager
def full(node: NodeProcess) -> Iterator[None]:
    """Limit the size of the node's files, so that one more large value fits."""
    soft, hard = resource.prlimit(node.pid, resource.RLIMIT_FSIZE)
    files = [file for file in node.data_dir.iterdir() if file.name.startswith("gossip.sqlite3")]
    room = max(file.stat().st_size for file in files) + len(LARGE)
    resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (room, hard))
    try:
        yield
    finally:
        resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (soft, hard))


@contextmanager
def read_only(node: NodeProcess) -> Iterator[None]:
    """Make the data directory and its files read-only."""
    with locked(node):
        # An open connection can still write to read-only files. Make a write fail first, so that
        # the node has to open a new connection.
        eventually(lambda: node.client.post("probe", None).status == 503)
        _chmod(node, directory=0o500, file=0o400)
    try:
        yield
    finally:
        _chmod(node, directory=0o700, file=0o600)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Cluster]:
    """Two nodes: one whose database the test breaks, and a peer to check what it replicates."""
    cluster = Cluster(tmp_path, 2, settings=SETTINGS)
    cluster.nodes[0].prefix = WITHOUT_PRIVILEGE
    with cluster:
        yield cluster


@pytest.mark.parametrize("broken", mostly_full([full, read_only]))
def test_node_rejects_writes_while_database_fails_and_then_recovers(
    pair: Cluster, broken: Callable[[NodeProcess], AbstractContextManager[None]]
) -> None:
    node, other = pair.nodes
    acknowledged = {"before"}
    node.client.set("before", 1)

    def refuses_and_reports() -> str:
        key = _write_until_refused(node, acknowledged)
        _reports_journal_failure(node)
        return key

    with broken(node):
        # Retry, because a small commit may still fit on the full disk and clear the health warning
        # before the test reads it.
        refused = eventually(refuses_and_reports)
        assert node.client.read("before").status == 200
        other.client.set("from-peer", 2)
        eventually(lambda: node.client.read("from-peer").status == 200)
        for reader in pair.clients:
            assert reader.read(refused).status == 404

    eventually(node.client.is_ready)
    # Health may report the blocked writes for a moment longer.
    eventually(lambda: node.client.health()["status"] == "healthy")
    node.client.set("after", 3)
    acknowledged |= {"after", "from-peer"}
    assert refused not in pair.wait_equal()
    pair.kill()
    # The peer stays down, so that all data comes from the node's own disk.
    node.bring_up()
    assert node.client.data().keys() == acknowledged


def _write_until_refused(node: NodeProcess, acknowledged: set[str]) -> str:
    for _ in range(100):
        key = f"write-{len(acknowledged)}"
        answer = node.client.post(key, LARGE)
        if answer.status != 201:
            assert answer.status == 503
            assert answer.json["message"].startswith("The write was refused (journal): ")
            assert int(answer.headers["Retry-After"]) > 0
            return key
        acknowledged.add(key)
    raise AssertionError("every write was taken")


def _reports_journal_failure(node: NodeProcess) -> None:
    assert node.client.get("/readyz").status == 503
    assert node.client.get("/healthz").status == 200
    health = node.client.health()
    assert health["status"] == "degraded"
    assert any(reason.startswith("journal: ") for reason in health["reasons"])


def _chmod(node: NodeProcess, *, directory: int, file: int) -> None:
    for path in node.data_dir.iterdir():
        path.chmod(file)
    node.data_dir.chmod(directory)
