import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import PIPE

import pytest

from gossip.core.errors import ConfigurationError
from gossip.stores.lock import EngineLock
from tests.support.child_process import Process, running_process

HOLDER = """
import subprocess, sys
from pathlib import Path
from gossip.stores.lock import EngineLock

lock = EngineLock(Path(sys.argv[1]))
lock.acquire(4001)
child = subprocess.Popen(["sleep", "60"], close_fds=False, stdout=subprocess.DEVNULL)
print(child.pid, flush=True)
sys.stdin.read()
"""


@contextmanager
def holder(data_dir: Path) -> Iterator[tuple[Process, int]]:
    """Another process that holds the lock, and a program that it started."""
    command = [sys.executable, "-c", HOLDER, str(data_dir)]
    with running_process(command, stdin=PIPE, stdout=PIPE) as process:
        yield process, int(process.stdout.readline())


def test_lock_error_includes_pid_and_port_of_holder(tmp_path: Path) -> None:
    with holder(tmp_path) as (process, _):
        with pytest.raises(ConfigurationError) as refusal:
            EngineLock(tmp_path).acquire(4002)
        text = str(refusal.value)
    assert f"process {process.pid}" in text
    assert "on port 4001" in text
    assert "another GOSSIP_DATA_DIR" in text
    assert "\n" not in text


def test_a_killed_process_frees_the_lock_even_if_its_child_lives_on(tmp_path: Path) -> None:
    with holder(tmp_path) as (process, child):
        process.kill()
        process.wait()
        os.kill(child, 0)
        EngineLock(tmp_path).acquire(4002)
    assert json.loads((tmp_path / "engine.lock").read_text())["pid"] == os.getpid()


def test_failed_acquire_does_not_overwrite_lock_file(tmp_path: Path) -> None:
    EngineLock(tmp_path).path.write_text("left by a crash")
    first = EngineLock(tmp_path)
    first.acquire(4001)
    for _ in range(2):
        with pytest.raises(ConfigurationError, match="on port 4001"):
            EngineLock(tmp_path).acquire(4002)
    first.release()
    EngineLock(tmp_path).acquire(4002)


@pytest.mark.parametrize("text", [b"", b"{}", b"\xff"])
def test_acquire_fails_even_if_holder_has_not_written_lock_file_yet(
    tmp_path: Path, text: bytes
) -> None:
    first = EngineLock(tmp_path)
    first.acquire(4001)
    first.path.write_bytes(text)
    with pytest.raises(ConfigurationError, match="in use by another process"):
        EngineLock(tmp_path).acquire(4002)
    first.release()


def test_releasing_a_lock_that_is_not_held_does_nothing(tmp_path: Path) -> None:
    lock = EngineLock(tmp_path)
    lock.release()
    lock.acquire(4001)
    lock.release()
    lock.release()


def test_a_lock_file_that_cannot_be_opened_stops_the_start(tmp_path: Path) -> None:
    (tmp_path / "engine.lock").mkdir()
    with pytest.raises(ConfigurationError, match=r"GOSSIP_DATA_DIR=.* \(Is a directory\)\. Check"):
        EngineLock(tmp_path).acquire(4001)


def test_workers_share_the_lock_of_a_data_directory(tmp_path: Path) -> None:
    first, second = EngineLock(tmp_path), EngineLock(tmp_path)
    first.acquire(4001, shared=True)
    second.acquire(4002, shared=True)
    assert json.loads(first.path.read_text()) | {"since": ""} == {
        "pid": os.getpid(),
        "port": 4002,
        "since": "",
        "shared": True,
        "url": "",
        "development": False,
        "web": False,
        "endpoint": None,
        "joins": [],
    }
    second.release()
    first.release()


def test_exclusive_lock_fails_while_workers_hold_shared_lock(tmp_path: Path) -> None:
    first, second = EngineLock(tmp_path), EngineLock(tmp_path)
    first.acquire(4001, shared=True)
    second.acquire(4001, shared=True)
    for worker in (first, second):
        with pytest.raises(ConfigurationError, match=r"is a worker .* the same GOSSIP_REDIS_URL"):
            EngineLock(tmp_path).acquire(4002)
        worker.release()
    EngineLock(tmp_path).acquire(4002)


def test_shared_lock_fails_while_embedded_node_holds_exclusive_lock(tmp_path: Path) -> None:
    embedded = EngineLock(tmp_path)
    embedded.acquire(4001)
    with pytest.raises(ConfigurationError, match="on port 4001"):
        EngineLock(tmp_path).acquire(4002, shared=True)
    embedded.release()
    EngineLock(tmp_path).acquire(4002, shared=True)
