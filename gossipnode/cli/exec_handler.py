"""Delivers the items of `watch` and `listen`: prints each, or runs the program of `--exec`.

The program runs without a shell, so keys, topics and values are only data.
"""

import os
import select
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import IO, Final, NamedTuple, TypeAlias, TypeVar

import typer

from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.output import LONGEST_INPUT, print_line, print_stderr

STOP_TIMEOUT: Final = 5.0
"""Seconds between SIGTERM and SIGKILL: half of what Docker gives the command itself."""
POLL_INTERVAL: Final = 0.02
"""Seconds between two checks whether a program has ended."""

Process: TypeAlias = "subprocess.Popen[bytes]"
T = TypeVar("T")


class Report(NamedTuple):
    """One change, burst or message, as a command prints it or gives it to its program."""

    subject: str
    """The key, node id or topic."""
    output: str
    """The output of the command without `--exec`."""
    input: str
    variables: dict[str, str]
    """The program's environment variables, without the prefix of their names."""


def follow(items: Iterable[T], handle: Callable[[T], int], *, once: bool) -> None:
    """Handle each item of a stream. With `once`, exit with the code of the first."""
    for item in items:
        status = handle(item)
        if once:
            raise typer.Exit(status)


def deliver(report: Report, program: "Program | None") -> int:
    """Run the program with the report, or print that if there is none. Return the exit code."""
    if program is not None:
        return program.run(report)[0]
    print_line(report.output)
    return ExitCode.DONE


class Program:
    """A program with its arguments, run once for each change, burst or message."""

    def __init__(self, text: str, prefix: str) -> None:
        """`prefix` begins the names of its variables. Raises `Failure` if there is no program."""
        import gossip.utils.posix  # noqa: F401  (exits with an explanation on Windows)

        self._prefix = prefix
        try:
            self._words = shlex.split(text)
        except ValueError as error:
            raise Failure(f"--exec cannot be read: {error}", ExitCode.USAGE) from error
        if not self._words or shutil.which(self._words[0]) is None:
            raise Failure(f"--exec names no program: {text!r}", ExitCode.USAGE)
        # This way the program that is running ends with the command.
        for number in (signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, lambda received, _: sys.exit(128 + received))

    def run(self, report: Report, *, capture: bool = False) -> tuple[int, bytes]:
        """Run the program. Return its exit code, as a shell would, and with `capture` its output.

        The program is stopped if its captured output exceeds `LONGEST_INPUT` bytes.
        """
        subject, output = report.subject, subprocess.PIPE if capture else None
        if any("\0" in text for text in report.variables.values()):
            print_stderr(f"--exec cannot be told of {subject!r}: a variable holds no NUL")
            return ExitCode.FAILED, b""
        variables = {f"{self._prefix}{name}": text for name, text in report.variables.items()}
        with self._started(os.environ | variables, report.input.encode(), output) as process:
            read = _read_output(process, process.stdout) if process.stdout else b""
            if len(read) > LONGEST_INPUT:
                print_stderr(f"--exec prints too much for {subject!r}")
                return ExitCode.FAILED, b""
            code = process.wait()
        # It is negative for a program that a signal has ended.
        status = code if code >= 0 else 128 - code
        if status != 0:
            print_stderr(
                f"--exec ended with exit code {status}" + (f" for {subject!r}" if subject else "")
            )
        return status, read

    @contextmanager
    def _started(
        self, variables: dict[str, str], given: bytes, output: int | None
    ) -> Iterator[Process]:
        # The value is not in a variable, because it may be longer than the system allows.
        reading, writing = os.pipe()
        # A thread writes it, because the program may print before it has read everything.
        threading.Thread(target=_feed, args=(writing, given), daemon=True).start()
        # Outside the foreground group of a terminal, a program could not ask for a password.
        own_group = not _is_in_foreground()
        # A signal that ended us inside `Popen` would leave the program running.
        release_signals = _hold_signals()
        try:
            process = subprocess.Popen(  # noqa: S603  # the operator's own command
                self._words,
                env=variables,
                stdin=reading,
                stdout=output,
                process_group=0 if own_group else None,
            )
        except OSError as error:
            release_signals()
            line = f"--exec cannot run {self._words[0]!r}: {error.strerror}"
            raise Failure(line, ExitCode.FAILED) from error
        finally:
            os.close(reading)
        try:
            release_signals()
            yield process
        except KeyboardInterrupt:
            # The terminal has interrupted the program too, which may want to clean up.
            if not own_group:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(0.25)
            raise
        finally:
            # If the program has ended, leave its children running: one may be a daemon.
            if process.returncode is None:
                _stop(process, own_group=own_group)


def _hold_signals() -> Callable[[], None]:
    """Put off the signals that end the command, until the returned function is called.

    A signal mask would not do, because the program would inherit it.
    """
    held: list[int] = []
    handlers = {
        number: signal.signal(number, lambda received, _: held.append(received))
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if callable(signal.getsignal(number))
    }

    def release() -> None:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if held:
            signal.raise_signal(held[0])

    return release


def _is_in_foreground() -> bool:
    with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:  # noqa: PTH123
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False


def _read_output(process: Process, pipe: IO[bytes]) -> bytes:
    """Read until the program ends. A child that it leaves behind may keep the pipe for ever."""
    output = b""
    while len(output) <= LONGEST_INPUT:
        has_ended = process.poll() is not None
        if select.select([pipe], [], [], 0 if has_ended else POLL_INTERVAL)[0]:
            # One read empties a pipe.
            if not (more := os.read(pipe.fileno(), LONGEST_INPUT)):
                break
            output += more
        if has_ended:
            # If we closed the pipe, that child would die of SIGPIPE at its next line.
            threading.Thread(target=_forward, args=(pipe,), daemon=True).start()
            return output
    pipe.close()
    return output


def _forward(pipe: IO[bytes]) -> None:
    """Copy what children print after the program's end to standard error."""
    with pipe:
        while more := os.read(pipe.fileno(), select.PIPE_BUF):
            with suppress(OSError):
                os.write(sys.stderr.fileno(), more)


def _stop(process: Process, *, own_group: bool) -> None:
    """Send SIGTERM to the program or its group, and kill what is left after `STOP_TIMEOUT`."""
    send = partial(os.killpg if own_group else os.kill, process.pid)
    deadline = time.monotonic() + STOP_TIMEOUT
    # Each signal raises this once no process is left.
    with suppress(ProcessLookupError):
        try:
            send(signal.SIGTERM)
            while time.monotonic() < deadline:
                time.sleep(POLL_INTERVAL)
                if process.poll() is not None and own_group:
                    _reap(process.pid)
                send(0)
            print_stderr(f"--exec has not ended {STOP_TIMEOUT:g} s after SIGTERM, and is killed")
        finally:
            # If the command gets a second signal, it kills the program without waiting.
            send(signal.SIGKILL)
    process.wait()


def _reap(group: int) -> None:
    """Collect the ended orphans of a group. They are ours if we are a container's first process."""
    with suppress(ChildProcessError):
        while os.waitpid(-group, os.WNOHANG)[0]:
            pass


def _feed(descriptor: int, given: bytes) -> None:
    # A program need not read its input.
    with suppress(BrokenPipeError), os.fdopen(descriptor, "wb") as pipe:
        pipe.write(given)
