"""Behaviour on macOS and Windows, which these tests imitate by hiding features of Linux."""

import sys
from pathlib import Path

import pytest

from tests.support import system
from tests.support.child_process import clean_environment, run_command, run_python
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import Launch, NodeProcess

WITHOUT_PROC = ("unshare", "-m", "sh", "-c", 'mount -t tmpfs none /proc && exec "$@"', "-")

LIKE_WINDOWS = """
import os, signal, socket, sys
# These modules choose their implementation by platform, so load them before anything is hidden.
import asyncio, getpass, logging.handlers, multiprocessing, random, subprocess, tempfile, uuid
import concurrent.futures.thread, django.core.files.locks

sys.modules.update(fcntl=None, resource=None)
del os.fork, os.register_at_fork, os.killpg, os.O_DIRECTORY
del signal.SIGHUP, signal.SIGKILL, socket.AF_UNIX
"""


@pytest.mark.full
def test_shell_reaches_node_with_long_data_directory_path_without_proc_filesystem(tmp_path):
    system.program("unshare")
    probe = run_command([*WITHOUT_PROC, "true"], status=None)
    system.needs("permission to create a mount namespace", probe.returncode == 0)
    data_dir = tmp_path / ("d" * 120)
    node = NodeProcess(free_port(), data_dir, launch=Launch.DAPHNE)
    node.prefix = WITHOUT_PROC
    code = "from gossip import services; services.set('from-shell', 2)"
    with node:
        shell = [*WITHOUT_PROC, sys.executable, "manage.py", "shell", "-c", code]
        run_command(shell, env=node.environment())
        assert node.client.read("from-shell").json["data"] == 2
    # The node has now been killed, so it had no chance to clean up.
    assert data_dir not in [link.resolve() for link in Path("/tmp").glob("gossip-*/link")]


@pytest.fixture
def run_like_windows(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(LIKE_WINDOWS)
    (tmp_path / "site_settings.py").write_text("SECRET_KEY = 'x'\nINSTALLED_APPS = ['gossip']\n")
    env = clean_environment() | {"PYTHONPATH": str(tmp_path), "GOSSIP_DATA_DIR": str(tmp_path)}

    def run(*arguments):
        return run_python(*arguments, env=env, status=None)

    return run


@pytest.mark.parametrize(
    "arguments",
    [
        ("manage.py", "migrate"),
        ("-c", "import gossipnode.asgi"),
        ("-m", "django", "check", "--settings=site_settings"),
        ("-m", "django", "check", "--settings=gossipnode.settings"),
        ("-m", "gossipnode", "run"),
        ("-m", "gossipnode", "export", "--url", "http://localhost:1", "-"),
        ("-m", "gossipnode", "watch", "--url", "http://localhost:1", "--exec", "true", "key"),
    ],
    ids=["manage.py", "asgi", "site", "django-admin", "run", "export", "exec"],
)
def test_unsupported_command_on_windows_exits_with_advice_to_use_wsl(run_like_windows, arguments):
    result = run_like_windows(*arguments)
    assert result.returncode == 1
    [line] = result.stderr.splitlines()
    assert "WSL or a container" in line


def test_client_and_command_line_work_on_windows(run_like_windows, tmp_path):
    with NodeProcess(free_port(), tmp_path / "node") as node:
        url = f"http://localhost:{node.port}"
        code = f"from gossipnode.client import Client; Client({url!r}).set('answer', 42)"
        written = run_like_windows("-c", code)
        assert written.returncode == 0, written.stderr
        read = run_like_windows("-m", "gossipnode", "get", "--url", url, "answer")
        assert read.stdout.strip() == "42", read.stderr
