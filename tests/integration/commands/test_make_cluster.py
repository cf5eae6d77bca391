"""`make cluster` runs a demo cluster on one machine and cleans up after itself."""

import os
import re
import shlex
import signal
import socket
import sys
from argparse import ArgumentParser
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import httpx2
import pytest

from devtools.demo_cluster import PORTS
from tests.support.child_process import BackgroundProcess, clean_environment
from tests.support.clients.node_client import Client
from tests.support.network.ports import free_row
from tests.support.waiting import DEADLINE, eventually


class Demo(BackgroundProcess):
    """Runs `devtools.demo_cluster`, and tracks its output and the processes that it starts."""

    def __init__(self, temporary: Path, port: int) -> None:
        self._directory = temporary
        env = clean_environment(PORT=str(port), TMPDIR=str(temporary))
        super().__init__([sys.executable, "-m", "devtools.demo_cluster"], env=env)

    def kill(self) -> None:
        """Also kill the processes that the demo started outside its process group."""
        self.child.kill()
        for pid in self.processes():
            os.kill(pid, signal.SIGKILL)
        super().kill()

    def processes(self) -> list[int]:
        """Return the PIDs of the processes that the demo started and that are still running.

        They are recognized by the temporary directory in their command line or environment.
        """
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            try:
                about = (process / "cmdline").read_bytes() + (process / "environ").read_bytes()
            except OSError:
                continue  # it ended, or is about to
            if os.fsencode(self._directory) in about and int(process.name) != self.child.pid:
                found.append(int(process.name))
        return found

    def leaves_nothing(self) -> bool:
        """Assert that all processes of the demo have exited, and show their logs if not."""
        left = self.processes()
        logs = {log.name: log.read_text()[-600:] for log in self._directory.glob("*/*.log")}
        assert not left, logs
        return True


@pytest.fixture
def temporary() -> Iterator[Path]:
    """A temporary directory with a short path, because Unix socket paths have a length limit."""
    with TemporaryDirectory(prefix="demo-") as directory:
        yield Path(directory)


def test_demo_starts_cluster_survives_worker_crash_and_cleans_up(temporary: Path) -> None:
    with Demo(temporary, free_row(PORTS).start) as shown:
        shown.wait_for("Ctrl-C")
        printed = shown.text
        clients = [Client(int(port)) for port in re.findall(r"http://localhost:(\d+)/ ", printed)]
        assert len(clients) == PORTS
        write, read = re.findall(r"^  (curl .*)$", printed, re.MULTILINE)
        assert curl(write)["success"]
        eventually(lambda: curl(read) == {"success": True, "data": "hello"})
        assert len({client.node_id() for client in clients}) == 3
        [login] = re.findall(r"user (\S+) and the password (\S+)", printed)
        admins = [f"{url}admin/" for url in re.findall(r"(http://localhost:\d+/) ", printed)]
        # One browser must stay logged in to all nodes at once, even though cookies are shared
        # between the ports of a host.
        with httpx2.Client(trust_env=False, timeout=60) as browser:
            for admin in admins[:3]:
                log_in(browser, admin, *login)
            assert [browser.get(admin).status_code for admin in admins] == [200] * PORTS
        assert len(shown.processes()) == 7, "six and a Redis server"
        # Kill the worker that started the Redis server. The demo must then stop Redis itself,
        # because no other process would.
        (worker,) = re.findall(r"a worker, pid (\d+)", printed)
        os.kill(int(worker), signal.SIGKILL)
        shown.wait_for("worker-1 ended (SIGKILL)")
        eventually(lambda: clients[-1].post("after", 1).status == 201)
        shown.child.send_signal(signal.SIGINT)
        assert shown.child.wait(DEADLINE) == 0
        assert shown.processes() == []
        assert list(temporary.iterdir()) == []


@pytest.mark.full
def test_killed_demo_leaves_no_processes(temporary: Path) -> None:
    with Demo(temporary, free_row(PORTS).start) as shown:
        shown.wait_for("starting")
        # Wait for every process except the standby worker, which starts last.
        eventually(lambda: len(shown.processes()) == 6)
        shown.child.kill()
        eventually(shown.leaves_nothing)


def test_demo_exits_with_error_if_port_is_in_use(temporary: Path) -> None:
    first, _, taken, _ = free_row(PORTS)
    with socket.create_server(("127.0.0.1", taken)), Demo(temporary, first) as shown:
        shown.wait_for("gossipnode: ")
        printed = shown.text
        assert f"{taken} cannot be bound (Address already in use)" in printed
        assert shown.child.wait(DEADLINE) == 1
        assert list(temporary.iterdir()) == []


def log_in(browser: httpx2.Client, admin: str, user: str, password: str) -> None:
    url = f"{admin}login/"
    [token] = re.findall(r'csrfmiddlewaretoken" value="(\w+)', browser.get(url).text)
    browser.post(url, data={"username": user, "password": password, "csrfmiddlewaretoken": token})


def curl(command: str) -> Any:
    """Send the request of a curl command with httpx2, because curl may not be installed."""
    parser = ArgumentParser()
    parser.add_argument("url")
    parser.add_argument("-X", default="GET")
    parser.add_argument("-H", action="append", default=[])
    parser.add_argument("-d")
    given = parser.parse_args(shlex.split(command)[1:])
    headers = [line.split(": ") for line in given.H]
    answer = httpx2.request(given.X, given.url, headers=headers, content=given.d, trust_env=False)
    return answer.json()
