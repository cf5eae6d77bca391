"""Starts the child processes of the tests.

Use `run_command` or `run_python` to wait for a command's result, and `BackgroundProcess` to run a
command during a `with` block. Use `running_process` instead if the test needs its own pipes.

Every function runs the command in the checkout and with `clean_environment()`, unless you pass
`cwd` or `env`. With `warm=True`, a Python command starts faster, in a fork of the fork server.
"""

import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from gossip.conf.variables import VARIABLES
from tests.support.nodes.fork_server import WarmProcess, fits, run_in_fork
from tests.support.waiting import DEADLINE

ROOT = Path(__file__).resolve().parents[2]

Process = subprocess.Popen[str] | WarmProcess


def clean_environment(**variables: str) -> dict[str, str]:
    """Return this process's environment without node or Django settings, plus `variables`.

    `PYTHONDONTWRITEBYTECODE` is removed too. Otherwise, each of the hundreds of nodes that the
    tests start would compile every module again. Everything else is inherited, including `PATH`,
    `HOME`, `TMPDIR`, proxies and the variables of coverage.py.
    """
    ours = {variable.name for variable in VARIABLES} | {"PYTHONDONTWRITEBYTECODE"}
    return {
        name: value
        for name, value in os.environ.items()
        if name not in ours and not name.startswith(("GOSSIP_", "P2P_", "DJANGO_"))
    } | variables


def checkout_environment(**variables: str) -> dict[str, str]:
    """Return a clean environment in which Python can import this checkout from any directory."""
    return clean_environment(PYTHONPATH=str(ROOT)) | variables


def run_command(
    command: Sequence[str | Path],
    *,
    env: Mapping[str, str] | None = None,
    cwd: Path = ROOT,
    status: int | None = 0,
    timeout: float = 240.0,
    warm: bool = False,
    **options: Any,
) -> subprocess.CompletedProcess:
    """Run a command until it ends, and capture its output as text.

    If the command times out or its exit code isn't `status`, fail and show the output. Pass
    `status=None` to accept any exit code. The `options` are those of `subprocess.run`, of which a
    warm command supports only `input` and `text`.
    """
    env = clean_environment() if env is None else env
    options = {"cwd": cwd, "env": env, "timeout": timeout, "text": True} | options
    try:
        if warm and fits(command, env):
            done = run_in_fork(command, **options)
        else:
            streams = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
            if "input" not in options:
                streams["stdin"] = subprocess.DEVNULL
            done = subprocess.run(command, check=False, **streams | options)
    except subprocess.TimeoutExpired as error:
        error.add_note(f"{error.stdout}\n{error.stderr}")
        raise
    assert status in {None, done.returncode}, (
        f"{command} exited with code {done.returncode}:\n{done.stdout}\n{done.stderr}"
    )
    return done


def run_python(*arguments: str | Path, **options: Any) -> subprocess.CompletedProcess:
    """Run the Python interpreter of the tests with these arguments. See `run_command`."""
    return run_command([sys.executable, *arguments], **options)


def start_process(
    command: Sequence[str],
    *,
    env: Mapping[str, str] | None = None,
    cwd: Path = ROOT,
    log: Path | None = None,
    warm: bool = False,
    **options: Any,
) -> Process:
    """Start a server whose owner can restart it, and must end it with `stop_process`.

    Its output and errors are appended to `log`. The `options` are those of `subprocess.Popen`.
    """
    env = clean_environment() if env is None else env
    with ExitStack() as files:
        options.setdefault("stdin", files.enter_context(Path(os.devnull).open("rb")))
        if log is not None:
            options["stdout"] = options["stderr"] = files.enter_context(log.open("ab"))
        if warm and fits(command, env):
            return WarmProcess(command, cwd=cwd, env=env, **options)
        return subprocess.Popen(command, cwd=cwd, env=env, text=True, **options)


def stop_process(process: Process | None, number: int, timeout: float | None = None) -> int:
    """Send a signal to a process if it is running, and return its exit code.

    If the process doesn't exit in time, kill it and raise `subprocess.TimeoutExpired`.
    """
    if process is None:
        return 0
    process.send_signal(number)
    try:
        return process.wait(timeout)
    finally:
        process.kill()
        process.wait()


@contextmanager
def running_process(command: Sequence[str], **options: Any) -> Iterator[Process]:
    """Run a command during the block, and then kill its whole process group."""
    with start_process(command, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            stop_process(process, signal.SIGKILL)
            # macOS raises `PermissionError` if only zombies are left in the group.
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)


class BackgroundProcess:
    """Runs a command during a `with` block, and collects its output and errors in one text."""

    def __init__(self, command: Sequence[str], **options: Any) -> None:
        self.received = b""
        self._is_complete = False
        self._changed = threading.Condition()
        self._cleanup = ExitStack()
        reading, writing = self._open_output()
        self._reader = threading.Thread(target=self._read, args=(reading,), daemon=True)
        self._reader.start()
        with os.fdopen(writing, "wb") as output:
            if output.isatty():
                options["stdin"] = output
            process = running_process(command, stdout=output, stderr=output, **options)
            self.child = self._cleanup.enter_context(process)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        # pytest shows this if the test has failed.
        print(f"{self.child.args}:\n{self.text[-4_000:]}")

    @property
    def text(self) -> str:
        """Everything that the command has printed so far."""
        return self.received.decode(errors="replace")

    @property
    def lines(self) -> list[str]:
        return re.findall(r".*\n|.+", self.text)

    def wait_for(self, text: str, timeout: float = DEADLINE) -> str:
        """Wait for a complete line that contains this text, and return the first such line."""

        def found() -> list[str]:
            return [line for line in self.lines if text in line and line.endswith("\n")]

        with self._changed:
            self._changed.wait_for(lambda: self._is_complete or found(), timeout)
        assert found(), f"no {text!r} in:\n{self.text}"
        return found()[0]

    def wait(self, timeout: float = DEADLINE) -> int:
        """Wait for the end of the process and of its output, and return the exit code."""
        code = self.child.wait(timeout)
        self._reader.join(timeout)
        return code

    def stop(self, number: int = signal.SIGTERM, timeout: float = DEADLINE) -> int:
        """Send a signal, and return the exit code."""
        self.child.send_signal(number)
        return self.wait(timeout)

    def kill(self) -> None:
        """Kill the process and its process group."""
        self._cleanup.close()
        self.wait()

    def _open_output(self) -> tuple[int, int]:
        return os.pipe()

    def _read(self, reading: int) -> None:
        # On Linux, reading from a terminal raises an error once the last process has closed it.
        with suppress(OSError), os.fdopen(reading, "rb", buffering=0) as output:
            while more := output.read(65_536):
                with self._changed:
                    self.received += more
                    self._changed.notify_all()
        with self._changed:
            self._is_complete = True
            self._changed.notify_all()
