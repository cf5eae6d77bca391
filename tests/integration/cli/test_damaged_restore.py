"""Tests that a restore skips corrupt keys, lists them, and restores the rest."""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from gossipnode.cli.import_checks import FEW
from gossipnode.client import Client, Write
from tests.support.clients.cli_process import Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

pytestmark = [pytest.mark.quick, pytest.mark.slow]

SOUND = {f"k/{number}": number for number in range(FEW + 1)} | {"k/few/sound": 1}
BAD = "k/few/bad"


@pytest.fixture(scope="module")
def backup(node: NodeProcess, tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("backup")
    with Client(url(node)) as client:
        client.batch(Write(key, value) for key, value in (SOUND | {BAD: "saved"}).items())
    assert Script("", directory, GOSSIP_DATA_DIR=str(node.data_dir))("backup", "sound").code == 0
    return directory / "sound"


def damaged(backup: Path, copy: Path, change: str = "value = '0'") -> Path:
    shutil.copytree(backup, copy)
    with closing(sqlite3.connect(copy / "gossip.sqlite3")) as database, database:
        database.execute(f"UPDATE gossip_entry SET {change} WHERE key = ?", (BAD,))
    return copy


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ("value = '0'", repr(BAD)),
        # Flipping one bit turns `k` into `j`, so the key no longer matches the prefix.
        ("key = 'j/few/bad'", repr(BAD)),
        ("key = CAST(x'ffff' AS TEXT)", "an unreadable key"),
    ],
)
def test_restore_reports_corrupt_backup_key_and_restores_other_keys(
    backup: Path, node: NodeProcess, script: Script, change: str, named: str
) -> None:
    damaged(backup, script.directory / "copy", change)
    with Client(url(node)) as client:
        client.delete_prefix("k/")
    done = script("import", "copy", "--prefix", "k/", "--url", url(node))
    assert (done.code, node.client.data("k/")) == (1, SOUND)
    assert f"damaged in the backup: 1 key ({named})" in done.errors


def test_importing_backup_reports_corrupt_key_unless_prefix_excludes_it(
    backup: Path, tmp_path: Path
) -> None:
    damaged(backup, tmp_path / "copy")
    local = Script("", tmp_path, GOSSIP_DATA_DIR=str(tmp_path / "new"))
    for options in (["--dry-run"], ["--prefix", BAD], []):
        done = local("import", "copy", *options)
        assert done.code == 1
        assert repr(BAD) in done.errors
    assert f"exported {len(SOUND)} entries" in local("export", "-").errors
    assert local("import", "copy", "--prefix", "k/1").code == 0


def test_restore_replaces_corrupt_key_on_target_node_only_with_overwrite_option(
    backup: Path, tmp_path: Path
) -> None:
    with NodeProcess(free_port(), damaged(backup, tmp_path / "node")) as node:
        script = Script("", tmp_path, GOSSIP_DATA_DIR=str(node.data_dir))
        # The node has quarantined the corrupt row, so a backup of the node is missing the key.
        assert script("backup", "lacking").code == 1
        tried = script("import", "lacking", "--dry-run")
        assert tried.code == 1
        assert f"in the backup: 1 key ({BAD!r})" in tried.errors

        restore = "import", str(backup), "--url", url(node), "--prefix"
        for prefix in ("k/few/", "k/"):
            with Client(url(node)) as client:
                client.delete_prefix(prefix)
            done = script(*restore, prefix)
            assert (done.code, node.client.data("k/")) == (1, SOUND), done.errors
            assert f"damaged on the node: 1 key ({BAD!r})" in done.errors
        assert script(*restore, BAD, "--overwrite", "--dry-run").output == f"{BAD}\n"
        assert script(*restore, BAD, "--overwrite").code == 0
        assert node.client.data(BAD) == {BAD: "saved"}
