"""Daphne replaces an abandoned Unix socket, but never one that is in use."""

import os
import socket
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from gossip.utils.unix_sockets import connected_socket
from tests.support.child_process import BackgroundProcess, checkout_environment, run_command
from tests.support.network.ports import free_port
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

IN_USE = "Another process is using"


@pytest.fixture
def path():
    # The path of `tmp_path` may be too long for a socket.
    with TemporaryDirectory() as directory:
        yield Path(directory, "web.sock")


def daphne(*options):
    return [sys.executable, "-m", "daphne", *map(str, options), "gossipnode.asgi:application"]


def environment():
    return checkout_environment(HOST="127.0.0.1", PORT=str(free_port()))


@pytest.mark.parametrize("was_bound", [True, False])
def test_daphne_starts_although_old_lock_names_live_process(path, tmp_path, was_bound):
    if was_bound:
        with socket.socket(socket.AF_UNIX) as killed:
            killed.bind(str(path))
    Path(f"{path}.lock").symlink_to(str(os.getpid()))
    command = daphne("-u", path) if was_bound else daphne("-e", f"unix:{path}:mode=600")
    with BackgroundProcess(command, env=environment(), cwd=tmp_path, warm=True) as process:
        process.wait_for("event=listening")
        connected_socket(str(path)).close()
        assert process.stop() == 0


@pytest.mark.full
def test_daphne_keeps_socket_that_is_bound_but_not_yet_listening(path, tmp_path):
    with socket.socket(socket.AF_UNIX) as starting:
        starting.bind(str(path))
        # The ID of a process in another container may not exist in this one.
        Path(f"{path}.lock").symlink_to(str(2**30))
        ended = run_command(daphne("-u", path), env=environment(), cwd=tmp_path, status=1)
        assert IN_USE in ended.stderr
        starting.listen()
        connected_socket(str(path)).close()


@pytest.mark.full
def test_daphne_refuses_path_that_another_daphne_has_claimed(path, tmp_path):
    command = daphne("-u", path)
    with BackgroundProcess(command, env=environment(), cwd=tmp_path, warm=True) as process:
        process.wait_for("event=listening")
        # Without its socket, the first Daphne looks like one that is about to bind.
        path.unlink()
        assert IN_USE in run_command(command, env=environment(), cwd=tmp_path, status=1).stderr


@pytest.mark.full
def test_plain_daphne_replaces_socket_of_killed_node(path, tmp_path):
    """Without gossipnode, Daphne relies on Twisted's lock."""
    with BackgroundProcess(daphne("-u", path), env=environment(), cwd=tmp_path) as process:
        process.wait_for("event=listening")
        process.kill()
    assert path.is_socket()
    (tmp_path / "plain.py").write_text("async def application(scope, receive, send): ...")
    command = [sys.executable, "-m", "daphne", "-u", str(path), "plain:application"]
    with (
        BackgroundProcess(command, env=environment(), cwd=tmp_path),
        socket.socket(socket.AF_UNIX) as client,
    ):
        eventually(lambda: client.connect_ex(str(path)) == 0)
