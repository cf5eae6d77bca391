"""Tests a real node whose disk corrupts a value or fails to `fsync`."""

import shutil
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from tests.integration.management_commands import gossip
from tests.integration.node_settings import SETTINGS
from tests.support import system
from tests.support.child_process import run_command
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

FAILING_FLUSH = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <unistd.h>

static int flush(const char *name, int descriptor) {
    if (access(FAULT, F_OK) == 0) {
        errno = EIO;
        return -1;
    }
    return ((int (*)(int))dlsym(RTLD_NEXT, name))(descriptor);
}
int fsync(int descriptor) { return flush("fsync", descriptor); }
int fdatasync(int descriptor) { return flush("fdatasync", descriptor); }
"""


@pytest.fixture
def fault(node: NodeProcess, tmp_path: Path) -> Path:
    """Start the node, and return a path. While a file exists there, the node's `fsync` fails."""
    compiler = system.program("cc")
    file, library = tmp_path / "fault", tmp_path / "flush.so"
    command = [compiler, "-shared", "-fPIC", f'-DFAULT="{file}"', "-xc", "-", "-o", str(library)]
    run_command(command, input=FAILING_FLUSH)
    node.settings["LD_PRELOAD"] = str(library)
    node.bring_up()
    node.client.set("k", "before")
    return file


@pytest.mark.full
def test_failed_fsync_reports_write_outcome_as_unknown(node: NodeProcess, fault: Path) -> None:
    fault.touch()
    doubtful = node.client.post("k", "doubtful")
    assert doubtful.status == 503
    assert "may still happen" in doubtful.json["message"]
    assert doubtful.effect == "unknown"
    refused = node.client.post("behind", 1)
    assert refused.json["message"].startswith("The write was refused (journal)")
    assert node.client.read("k").json["data"] == "before"
    fault.unlink()
    eventually(node.client.is_ready)
    shown = node.client.data()
    node.kill()
    node.bring_up()
    assert node.client.data() == shown == {"k": "doubtful"}


@pytest.mark.full
def test_write_after_failed_fsync_is_acknowledged_only_after_wal_checkpoint(
    node: NodeProcess, fault: Path, tmp_path: Path
) -> None:
    fault.touch()
    with ThreadPoolExecutor() as threads:
        answer = threads.submit(node.client.post, "k", "delayed")
        eventually(lambda: not node.client.is_ready())
        fault.unlink()
        assert answer.result().status == 201
    node.kill()
    alone = shutil.copy(node.data_dir / "gossip.sqlite3", tmp_path)
    with closing(sqlite3.connect(alone)) as database:
        assert database.execute("SELECT value FROM gossip_entry").fetchall() == [('"delayed"',)]


def flip_a_bit(node: NodeProcess) -> None:
    """Stop the node, and turn `price-100` into `price-900` in its file."""
    assert node.stop() == 0
    file = node.data_dir / "gossip.sqlite3"
    content = file.read_bytes()
    assert b"price-100" in content
    file.write_bytes(content.replace(b"price-100", b"price-900"))


def test_corrupt_value_is_not_served_and_is_repaired_from_peer(tmp_path: Path) -> None:
    with Cluster(tmp_path, 2, settings=SETTINGS) as cluster:
        sound, node = cluster.nodes
        node.client.set("k", "price-100")
        cluster.wait_equal()
        flip_a_bit(node)
        sound.stop()
        node.bring_up()
        assert node.client.read("k").status == 503
        sound.bring_up()
        eventually(lambda: node.client.read("k").status == 200)
        assert [each.read("k").json["data"] for each in cluster.clients] == ["price-100"] * 2


def test_export_and_backup_report_corrupt_key(node: NodeProcess, tmp_path: Path) -> None:
    node.bring_up()
    node.client.set("k", "price-100")
    node.client.set("sound", 1)
    flip_a_bit(node)
    file, backup = tmp_path / "state.jsonl", tmp_path / "backup"
    status, _, errors = gossip(node, "export", str(file))
    assert status == 1
    assert "key 'k' is damaged" in errors
    assert not file.exists()
    status, _, errors = gossip(node, "backup", str(backup))
    assert status == 1
    assert "keys are damaged: 'k'" in errors
    assert backup.exists()
    node.bring_up()
    status, _, errors = gossip(node, "export", str(file))
    assert status == 1
    assert "may be missing: damaged and not yet repaired: 'k'" in errors
    assert b"sound" in file.read_bytes()
    assert b"price" not in file.read_bytes()
