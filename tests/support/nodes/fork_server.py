"""Runs Python programs in forks of a process that has imported most of what a node needs.

These imports take more than a second of processor time, and the suite starts hundreds of nodes and
commands. Each fork still reads its own settings, and loads the models and views.
"""

import atexit
import os
import runpy
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from multiprocessing import active_children, current_process, forkserver, get_context
from multiprocessing.reduction import DupFd
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any, Self

_MEASURED = "COVERAGE_PROCESS_CONFIG" in os.environ
_SAVE_AND_DIE = signal.SIGUSR2
"""Sent before SIGKILL under `make coverage`, so that the process saves its coverage data first."""

_context = get_context("forkserver")
_context.set_forkserver_preload(["tests.support.nodes.fork_server_modules"])


@atexit.register
def _close() -> None:
    """Stop all forks and the fork server, so that their CPU time counts toward the suite's."""
    for process in active_children():
        process.kill()
        process.join()
    # When not running under pytest, multiprocessing has already removed the fork server's socket.
    with suppress(FileNotFoundError):
        forkserver._forkserver._stop()


class WarmProcess:
    """Runs a command in a fork. Has the part of `subprocess.Popen` that tests use."""

    def __init__(
        self,
        command: Sequence[str],
        *,
        cwd: Path,
        env: Mapping[str, str],
        stdin: IO[bytes],
        stdout: IO[bytes],
        stderr: IO[bytes],
        start_new_session: bool = False,
    ) -> None:
        """Start the command, for which `fits` must be true."""
        self.args = command
        files = [_File(file.fileno()) for file in (stdin, stdout, stderr)]
        arguments = (list(command[1:]), str(cwd), dict(env), files, start_new_session)
        self._process = _context.Process(target=_run, args=arguments, daemon=True)
        self._process.start()
        self.pid: int = self._process.pid

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.wait()

    def poll(self) -> int | None:
        """The exit code, which is negative for a signal; None while the process runs."""
        return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        """Wait until the process ends; return its exit code."""
        self._process.join(timeout)
        code = self.poll()
        if code is None:
            raise subprocess.TimeoutExpired(self.args, timeout)
        return code

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal, unless the process has ended."""
        if number == signal.SIGKILL and _MEASURED:
            self.send_signal(_SAVE_AND_DIE)
            self._process.join(3)
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        """Ask the process to stop (SIGTERM)."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """Kill the process (SIGKILL)."""
        self.send_signal(signal.SIGKILL)


def fits(command: Sequence[str], env: Mapping[str, str]) -> bool:
    """Whether the command can run in a fork: it must be this Python, without `LD_PRELOAD`."""
    return command[0] == sys.executable and "LD_PRELOAD" not in env


def run_in_fork(
    command: Sequence[str],
    *,
    cwd: Path,
    env: Mapping[str, str],
    timeout: float,
    text: bool,
    input: str | bytes = b"",  # noqa: A002
) -> subprocess.CompletedProcess:
    """Run a command that `fits` until it ends, like `subprocess.run` with captured output."""
    with TemporaryFile() as stdin, TemporaryFile() as stdout, TemporaryFile() as stderr:

        def printed() -> list[str | bytes]:
            stdout.seek(0)
            stderr.seek(0)
            return [file.read().decode() if text else file.read() for file in (stdout, stderr)]

        stdin.write(input.encode() if isinstance(input, str) else input)
        stdin.seek(0)
        process = WarmProcess(command, cwd=cwd, env=env, stdin=stdin, stdout=stdout, stderr=stderr)
        try:
            code = process.wait(timeout)
        except subprocess.TimeoutExpired as error:
            error.stdout, error.stderr = printed()
            raise
        finally:
            process.kill()
        return subprocess.CompletedProcess(command, code, *printed())


class _File:
    """Wraps a file descriptor so that it can be pickled and passed to the forked process."""

    def __init__(self, number: int) -> None:
        self._number = number

    def __reduce__(self) -> tuple[Any, ...]:
        return _received, (DupFd(self._number),)


def _received(file: Any) -> int:
    return file.detach()


def _save_and_die(*_: object) -> None:
    from coverage import Coverage

    try:
        Coverage.current().save()
    finally:
        os.kill(os.getpid(), signal.SIGKILL)


def _run(
    arguments: list[str], cwd: str, env: dict[str, str], files: list[int], new_session: bool
) -> None:
    if new_session:
        os.setsid()
    if _MEASURED:
        signal.signal(_SAVE_AND_DIE, _save_and_die)
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    # Reopen stdin, because multiprocessing closes `sys.stdin` in a child process.
    sys.stdin = open(0, encoding="utf-8", closefd=False)  # noqa: SIM115
    # Imitate a new interpreter, so that the program doesn't count as a child of the test run.
    current_process().name, current_process().authkey = "MainProcess", os.urandom(32)
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(env)
    kind = arguments[0]
    named = arguments.pop(1) if kind in {"-c", "-m"} else kind
    sys.argv = arguments
    own = str(Path(kind).absolute().parent) if named is kind else cwd
    sys.path[:1] = [own, *filter(None, env.get("PYTHONPATH", "").split(":"))]
    # Import `sitecustomize` from the new path, as a new interpreter would.
    sys.modules.pop("sitecustomize", None)
    if find_spec("sitecustomize"):
        import_module("sitecustomize")
    try:
        match kind:
            case "-c":
                exec(named, {"__name__": "__main__"})
            case "-m":
                runpy.run_module(named, run_name="__main__", alter_sys=True)
            case _:
                runpy.run_path(named, run_name="__main__")
    finally:
        # Run the `atexit` handlers, because multiprocessing exits without calling them.
        atexit._run_exitfuncs()
