"""Runs a node as a real process, with `rungossip`, Daphne or Uvicorn."""

import os
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from enum import Enum
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO, ClassVar, Self

from gossip.stores.location import SQLITE_FILE
from tests.support.child_process import (
    ROOT,
    Process,
    clean_environment,
    run_command,
    run_python,
    start_process,
    stop_process,
)
from tests.support.clients.node_client import Client
from tests.support.waiting import DEADLINE, eventually

_APPLICATION = "gossipnode.asgi:application"
_TAIL = 4_000
_TICKS = os.sysconf("SC_CLK_TCK")


class Launch(Enum):
    """The ways to launch a node."""

    RUNGOSSIP = "rungossip"
    DAPHNE = "daphne"
    UVICORN = "uvicorn"

    def command(self, port: int, python: str = sys.executable) -> list[str]:
        """The command line for this port; `PORT` is in the environment as well."""
        match self:
            case Launch.RUNGOSSIP:
                return [python, "manage.py", "rungossip"]
            case Launch.DAPHNE:
                return [python, "-m", "daphne", "-p", str(port), _APPLICATION]
            case Launch.UVICORN:
                options = ["--host", "127.0.0.1", "--port", str(port), "--log-level", "warning"]
                return [python, "-m", "uvicorn", *options, _APPLICATION]


SERVERS = (Launch.RUNGOSSIP, Launch.DAPHNE)
"""The two servers on which a standalone node enforces its limits."""


def sockets() -> dict[tuple[int, int], str]:
    """Return this machine's IPv4 TCP sockets, keyed by local and remote port.

    The values have the form `socket:[inode]`, as in `NodeProcess.open_files`.
    """
    found: dict[tuple[int, int], str] = {}
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        fields = line.split()
        here, there = (int(address.rpartition(":")[2], 16) for address in fields[1:3])
        found[here, there] = f"socket:[{fields[9]}]"
    return found


def resident(pid: int) -> int:
    """Bytes of memory that a process uses."""
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def cpu_seconds(pid: int) -> float:
    """Processor time that a process has used, in steps of a hundredth of a second."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / _TICKS


def suspend(pid: int) -> None:
    """Pause a process (SIGSTOP); wait until all its threads are stopped or have ended.

    One thread handles the signal, and the others keep running until it has done so. On a system
    without `/proc`, the threads can't be inspected, so this returns as soon as the signal is sent.
    """
    os.kill(pid, signal.SIGSTOP)
    eventually(lambda: set(_thread_states(pid)) <= {"T", "Z"})


def _thread_states(pid: int) -> list[str]:
    """The state of each thread of a process, as a letter of proc(5)."""
    found: list[str] = []
    for thread in Path(f"/proc/{pid}/task").glob("*/stat"):
        # The thread may end between the two reads.
        with suppress(FileNotFoundError, ProcessLookupError):
            found.append(thread.read_text().rpartition(")")[2].split()[0])
    return found


@cache
def migrated() -> bytes:
    """Return the bytes of a SQLite database that has been migrated but contains no data."""
    with TemporaryDirectory() as directory:
        env = clean_environment(GOSSIP_DATA_DIR=directory)
        run_python("manage.py", "migrate", "--verbosity", "0", env=env, warm=True)
        return Path(directory, SQLITE_FILE).read_bytes()


class Startable(ABC):
    """A node or a group of nodes. As a context manager it starts them, and kills them on exit."""

    @abstractmethod
    def bring_up(self) -> None:
        """Start the processes, and wait until every node is ready."""

    @abstractmethod
    def kill(self) -> None:
        """Kill any processes that are still running."""

    def __enter__(self) -> Self:
        try:
            self.bring_up()
        except BaseException as error:
            # Attach the logs now, because a failed test's report includes only the nodes that are
            # still running, and we are about to kill them.
            for node in NodeProcess.running.values():
                error.add_note(f"{node.output}:\n{node.tail()}")
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class NodeProcess(Startable):
    """A node whose port and data directory stay the same when its process is restarted.

    The process appends its output to a file beside the directory.
    """

    running: ClassVar[dict[int, NodeProcess]] = {}
    """All running nodes by process id; the report of a failed test shows their output."""

    python = sys.executable
    """The Python interpreter that runs the node. The benchmarks' `--python` option sets it."""

    cwd = ROOT
    """The checkout in which the node runs."""

    migrates = True
    """If True, a new node runs its migrations. If False, it starts faster from a migrated copy."""

    warm = False
    """If True, nodes are forked from a process that has preloaded most modules, which is faster."""

    def __init__(
        self,
        port: int,
        data_dir: Path,
        *,
        launch: Launch = Launch.RUNGOSSIP,
        settings: Mapping[str, str] | None = None,
    ) -> None:
        self.port = port
        self.data_dir = data_dir
        self.launch = launch
        self.settings = dict(settings or {})
        self.prefix: tuple[str, ...] = ()
        """Words to put in front of the node's command line, such as `env` and its arguments."""
        self.output = data_dir.with_name(f"{data_dir.name}.log")
        self.client = Client(port)
        self.url = f"ws://localhost:{port}/ws"
        self._process: Process | None = None

    @property
    def pid(self) -> int:
        """The process id. Raises `RuntimeError` before the first start."""
        return self._running.pid

    @property
    def is_running(self) -> bool:
        """Whether the process runs."""
        return self._process is not None and self._process.poll() is None

    def command(self) -> list[str]:
        """The command line."""
        return self.launch.command(self.port, self.python)

    def start(self) -> None:
        """Start the process; `wait_ready` waits until it serves."""
        # Never start a second process: two nodes would share an address.
        assert not self.is_running, "it runs already"
        if not self.migrates:
            self._copy_tables()
        command = [*self.prefix, *self.command()]
        with self.open_output() as output:
            self._process = start_process(
                command,
                cwd=self.cwd,
                env=self.environment(),
                warm=self.warm,
                stdout=output,
                stderr=output,
            )
        NodeProcess.running[self._process.pid] = self

    def bring_up(self) -> None:
        """Start the process, and wait until it serves."""
        self.start()
        self.wait_ready()

    def open_output(self) -> BinaryIO:
        """The file for the output of the process, which `start` closes after the launch."""
        return self.output.open("ab")

    def fail_to_start(self, within: float = DEADLINE) -> tuple[int, str]:
        """Run the node until it exits by itself; return its exit code and standard error."""
        env = self.environment()
        ended = run_command(
            self.command(), cwd=self.cwd, env=env, status=None, timeout=within, warm=True
        )
        return ended.returncode, ended.stderr

    def run(self, program: str) -> list[str]:
        """Run Python code in a new process with this node's settings. Return its output lines."""
        env = self.environment() | {"DJANGO_SETTINGS_MODULE": "gossipnode.settings"}
        return run_python("-c", program, env=env, timeout=DEADLINE, warm=True).stdout.splitlines()

    def environment(self) -> dict[str, str]:
        """The environment of the process."""
        own = {"PORT": str(self.port), "HOST": "127.0.0.1", "GOSSIP_DATA_DIR": str(self.data_dir)}
        return clean_environment() | own | self.settings

    def wait_ready(self, within: float = DEADLINE) -> None:
        """Wait until `/readyz` reports ready. Raises `RuntimeError` if the process ended."""

        def ready() -> bool:
            if not self.is_running:
                raise RuntimeError(f"the node ended:\n{self.tail()}")
            return self.client.is_ready()

        eventually(ready, within=within)

    def wait_ended(self, within: float = DEADLINE) -> int:
        """Wait until the process exits by itself; return its exit code."""
        process = self._running
        code = process.wait(within)
        NodeProcess.running.pop(process.pid, None)
        return code

    def signal_stop(self) -> None:
        """Ask the process to stop (SIGTERM), and do not wait."""
        self._running.send_signal(signal.SIGTERM)

    def pause(self) -> None:
        """Pause the process until `resume`."""
        suspend(self.pid)

    def resume(self) -> None:
        """Continue a paused process (SIGCONT)."""
        self._running.send_signal(signal.SIGCONT)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Pause the process during the block."""
        try:
            self.pause()
            yield
        finally:
            self.resume()

    def kill(self) -> None:
        """Kill the process, if it runs, like a crash (SIGKILL).

        If this is the cleanup after a `TimeoutError`, it adds the end of the log to that error,
        because a failed test's report includes only the nodes that are still running.
        """
        if isinstance(error := sys.exception(), TimeoutError) and self.is_running:
            with suppress(OSError):
                error.add_note(f"\nThe end of {self.output}:\n{self.tail()}")
        self._end(signal.SIGKILL)

    def stop(self, within: float = DEADLINE) -> int:
        """Stop the process (SIGTERM); return its exit code, which is negative for a signal."""
        return self._end(signal.SIGTERM, within)

    def forget(self) -> None:
        """Delete the files in the data directory. The node must be stopped."""
        assert not self.is_running, "it runs"
        for file in self.data_dir.iterdir():
            file.unlink()

    def tail(self) -> str:
        """The end of the output."""
        return self.output.read_bytes()[-_TAIL:].decode(errors="replace")

    def resident(self) -> int:
        """Bytes of memory that the process uses."""
        return resident(self.pid)

    def open_files(self) -> list[str]:
        """The open files and sockets of the process."""
        found: list[str] = []
        for descriptor in Path(f"/proc/{self.pid}/fd").iterdir():
            # The process may close a file between the two reads.
            with suppress(FileNotFoundError):
                found.append(str(descriptor.readlink()))
        return found

    def descriptors(self) -> int:
        """The number of open files and sockets."""
        return len(self.open_files())

    def cpu_seconds(self) -> float:
        """Processor time that the process has used, in steps of a hundredth of a second."""
        return cpu_seconds(self.pid)

    def _copy_tables(self) -> None:
        environment = self.environment()
        data_dir = Path(environment["GOSSIP_DATA_DIR"])
        if "DATABASE_URL" not in environment and not data_dir.exists():
            data_dir.mkdir(mode=0o700, parents=True)
            (data_dir / SQLITE_FILE).write_bytes(migrated())

    @property
    def _running(self) -> Process:
        if self._process is None:
            raise RuntimeError("the node was not started")
        return self._process

    def _end(self, number: signal.Signals, within: float | None = None) -> int:
        if self._process is None:
            return 0
        try:
            return stop_process(self._process, number, within)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"it did not stop within {within} s:\n{self.tail()}") from None
        finally:
            NodeProcess.running.pop(self._process.pid, None)


@contextmanager
def started(*nodes: NodeProcess) -> Iterator[None]:
    """Start nodes without waiting until they are ready, and kill them after the block."""
    try:
        for node in nodes:
            node.start()
        yield
    finally:
        for node in nodes:
            node.kill()


def has_ended(process: int) -> bool:
    # Read the file without checking that it exists, because the process can be reaped at any time.
    try:
        stat = Path(f"/proc/{process}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return True
    return stat.rpartition(")")[2].split()[0] == "Z"
