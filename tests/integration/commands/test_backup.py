"""Tests backing up a running node, and serving a backup with `rungossip --offline`."""

import json
import shutil
import signal
import sqlite3
import stat
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.integration.management_commands import WITHOUT_PRIVILEGE, manage
from tests.support.child_process import running_process
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.node_process import NodeProcess, migrated
from tests.support.waiting import eventually


class Offline(NodeProcess):
    """A node that serves a data directory read-only, without joining a cluster."""

    def command(self) -> list[str]:
        return [*super().command(), "--offline"]


@pytest.fixture
def backup(cluster: Cluster, tmp_path: Path) -> Path:
    """A backup of the cluster's first node, with the key `backup/k`."""
    node = cluster.nodes[0]
    node.client.set("backup/k", "then")
    target = tmp_path / "backups" / "one"
    status, _, errors = manage(
        {"GOSSIP_DATA_DIR": str(node.data_dir)}, "gossip", "backup", f"{target}"
    )
    assert status == 0, errors
    return target


def test_backup_restored_over_original_database_has_no_tags(
    node: NodeProcess, tmp_path: Path
) -> None:
    node.bring_up()
    assert node.client.request("PUT", "/gossip/tags/shop", b'"old"').status == 200
    environment = {"GOSSIP_DATA_DIR": str(node.data_dir)}
    assert manage(environment, "gossip", "backup", f"{tmp_path}/backup")[0] == 0
    node.stop()
    shutil.copyfile(tmp_path / "backup/gossip.sqlite3", node.data_dir / "gossip.sqlite3")
    node.bring_up()
    assert json.loads(node.client.request("GET", "/gossip/tags").body)["tags"] == {}


def test_backup_is_readable_only_by_owner(backup: Path) -> None:
    files = [backup, *backup.iterdir()]
    assert {file.name for file in files[1:]} >= {"gossip.sqlite3", "identity.pem"}
    assert not any(stat.S_IMODE(file.stat().st_mode) & 0o077 for file in files)


@pytest.mark.full
def test_node_files_are_private_even_in_world_readable_directory(
    node: NodeProcess, tmp_path: Path
) -> None:
    def open_to_others() -> list[str]:
        assert (node.data_dir / "gossip.sqlite3-wal").exists()
        return [file.name for file in node.data_dir.iterdir() if file.stat().st_mode & 0o077]

    node.data_dir.mkdir()
    node.data_dir.chmod(0o755)
    node.migrates, node.prefix = True, ("sh", "-c", 'umask 0; exec "$@"', "sh")
    node.bring_up()
    node.client.set("k", 1)
    assert open_to_others() == []
    export = ("gossip", "export", f"{tmp_path}/state")
    assert manage({"GOSSIP_DATA_DIR": str(node.data_dir)}, *export, prefix=node.prefix)[0] == 0
    assert stat.S_IMODE((tmp_path / "state").stat().st_mode) == 0o600
    node.kill()
    for pattern in ("gossip.sqlite3*", "identity.pem", "secret_key"):
        for file in node.data_dir.glob(pattern):
            file.chmod(0o644)
    node.bring_up()
    node.client.set("k", 2)
    assert open_to_others() == []


@pytest.mark.parametrize("mode", ["delete", "wal"])
@pytest.mark.full
def test_read_only_backup_opens_in_either_journal_mode(backup: Path, mode: str) -> None:
    with closing(sqlite3.connect(backup / "gossip.sqlite3")) as database:
        assert database.execute("PRAGMA journal_mode").fetchone() == ("delete",)
        database.execute(f"PRAGMA journal_mode={mode}")
    for file in backup.iterdir():
        file.chmod(0o400)
    backup.chmod(0o500)
    offline = Offline(free_port(), backup)
    offline.prefix = WITHOUT_PRIVILEGE
    with offline:
        assert offline.client.read("backup/k").json["data"] == "then"
    variables = {"GOSSIP_DATA_DIR": str(backup)}
    status, output, errors = manage(variables, "gossip", "export", "-", prefix=WITHOUT_PRIVILEGE)
    assert status == 0, errors
    assert "backup/k" in output, errors
    backup.chmod(0o700)


@pytest.mark.full
def test_read_only_backup_without_checksums_can_be_served_exported_and_imported(
    node: NodeProcess, tmp_path: Path
) -> None:
    def gossip(data_dir: Path, *words: str, prefix=WITHOUT_PRIVILEGE) -> str:
        variables = {"GOSSIP_DATA_DIR": str(data_dir)}
        status, output, errors = manage(variables, "gossip", *words, prefix=prefix)
        assert status == 0, errors
        return output

    backup = tmp_path / "backup"
    run_from(node, checkout(tmp_path / "old", "0.11.0"))
    with node:
        node.client.set("k", "then")
        gossip(node.data_dir, "backup", str(backup), prefix=node.prefix)
        node.client.set("k", "later")
    for file in backup.iterdir():
        file.chmod(0o400)
    backup.chmod(0o500)
    offline = Offline(free_port(), backup)
    offline.prefix = WITHOUT_PRIVILEGE
    with offline:
        assert offline.client.data() == {"k": "then"}
    assert '"value":"then"' in gossip(backup, "export", "-")
    # The destination has no checksums either, so the import has to migrate it.
    gossip(node.data_dir, "import", "--overwrite", str(backup))
    assert '"value":"then"' in gossip(node.data_dir, "export", "-")
    backup.chmod(0o700)


def test_export_does_not_modify_backup(backup: Path) -> None:
    before = {file.name: file.read_bytes() for file in backup.iterdir()}
    assert manage({"GOSSIP_DATA_DIR": str(backup)}, "gossip", "export", "-")[0] == 0
    assert {file.name: file.read_bytes() for file in backup.iterdir()} == before


def test_backup_removes_partial_files_on_sigterm(node: NodeProcess, tmp_path: Path) -> None:
    node.data_dir.mkdir()
    (node.data_dir / "gossip.sqlite3").write_bytes(migrated())
    backups = tmp_path / "backups"
    command = [sys.executable, "manage.py", "gossip", "backup", f"{backups}/one"]
    with closing(sqlite3.connect(node.data_dir / "gossip.sqlite3")) as other:
        # Hold a lock that blocks the backup, so that the signal arrives while it is running.
        other.executescript("PRAGMA journal_mode=DELETE; BEGIN EXCLUSIVE")
        with running_process(command, env=node.environment()) as process:
            eventually(lambda: any(backups.glob(".one.*/gossip.sqlite3")))
            process.terminate()
            other.rollback()
            process.wait(60)
    assert (process.returncode, list(backups.iterdir())) == (128 + signal.SIGTERM, [])


def test_offline_node_serves_backup_without_changing_backup_or_cluster(
    cluster: Cluster, backup: Path
) -> None:
    node, other = cluster.nodes[:2]
    node.client.set("backup/k", "now")
    before = {file.name: file.read_bytes() for file in backup.iterdir()}
    peers = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{other.port}/ws"}
    offline = Offline(free_port(), backup, settings=peers)
    offline.bring_up()
    try:
        assert offline.client.read("backup/k").json["data"] == "then"
        assert offline.client.node_id() == node.client.node_id()
        refused = offline.client.request("PUT", "/gossip/data/k", b"1")
        assert refused.status == 503
        assert "read-only backup" in refused.json["message"]
        health = offline.client.get("/gossip/health").json["health"]
        assert health["reasons"] == [f"offline: serving a backup from {backup}"]
        assert other.client.read("backup/k").json["data"] == "now"
        assert node.client.stats()["refutations"] == 0
    finally:
        assert offline.stop() == 0
    assert {file.name: file.read_bytes() for file in backup.iterdir()} == before


def test_node_starts_from_copy_of_backup(backup: Path, tmp_path: Path) -> None:
    data_dir = tmp_path / "restored"
    shutil.copytree(backup, data_dir)
    node = NodeProcess(free_port(), data_dir)
    node.bring_up()
    assert node.client.read("backup/k").json["data"] == "then"
    assert node.stop() == 0


def test_backup_fails_if_target_exists_or_source_is_empty(cluster: Cluster, tmp_path: Path) -> None:
    there = tmp_path / "there"
    there.mkdir()
    data_dir = str(cluster.nodes[0].data_dir)
    status, _, errors = manage({"GOSSIP_DATA_DIR": data_dir}, "gossip", "backup", str(there))
    assert status == 1
    assert "exists" in errors[-1]
    status, _, errors = manage({"GOSSIP_DATA_DIR": str(there)}, "gossip", "backup", f"{there}/b")
    assert status == 1
    assert "doesn't exist" in errors[-1]
    assert list(there.iterdir()) == []


def test_corrupt_database_fails_backup_and_offline_mode_without_traceback(tmp_path: Path) -> None:
    damaged = tmp_path / "node"
    damaged.mkdir()
    (damaged / "gossip.sqlite3").write_bytes(b"not a database" * 1_000)
    variables = {"GOSSIP_DATA_DIR": str(damaged)}
    for command in (("gossip", "backup", f"{tmp_path}/copy"), ("rungossip", "--offline")):
        status, _, errors = manage(variables, *command)
        assert status == 1
        assert "not a database" in errors[-1]
        assert "Traceback" not in "".join(errors)
    assert not (tmp_path / "copy").exists()


def test_backup_leaves_out_free_pages(backup, tmp_path):
    with closing(sqlite3.connect(backup / "gossip.sqlite3")) as database:
        database.executescript("CREATE TABLE big AS SELECT zeroblob(5000000); DROP TABLE big")
    target = tmp_path / "compact"
    status, _, errors = manage({"GOSSIP_DATA_DIR": str(backup)}, "gossip", "backup", str(target))
    assert status == 0, errors
    before, after = ((each / "gossip.sqlite3").stat().st_size for each in (backup, target))
    assert after < before - 4_000_000


def test_backup_of_mistyped_directory_does_not_advise_migrate(tmp_path: Path) -> None:
    variables = {"GOSSIP_DATA_DIR": str(tmp_path / "mistyped")}
    status, _, errors = manage(variables, "gossip", "backup", f"{tmp_path}/copy")
    assert status == 1
    assert "Set GOSSIP_DATA_DIR" in errors[-1]
    assert "migrate" not in "".join(errors)
