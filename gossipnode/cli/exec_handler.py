"""Prints each item that `watch` or `listen` receives, or runs the `--exec` program for it.

The program runs without a shell, and keys, topics and values are never put on its command line.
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
from typing import IO, Final, NamedTuple

from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.output import MAX_INPUT_BYTES, print_line, print_stderr

STOP_TIMEOUT: Final = 5.0
"""Seconds between SIGTERM and SIGKILL for the program. This is half of Docker's stop timeout, so
that the command can finish before Docker kills it.
"""
POLL_INTERVAL: Final = 0.02
"""Seconds between checks of whether the program has exited."""

type Process = subprocess.Popen[bytes]


class Report(NamedTuple):
    """A change, a group of changes or a message, formatted for printing or for `--exec`."""

    subject: str
    """The key, node ID or topic. It is empty for a group of changes."""
    output: str
    """The text that the command prints if there is no `--exec` program."""
    input: str
    variables: dict[str, str]
    """Extra environment variables for the program. A prefix such as `GOSSIP_WATCH_` is added to
    each name when the program runs.
    """


def follow[T](items: Iterable[T], handle: Callable[[T], int], *, once: bool) -> int:
    """Call `handle` for each item.

    With `once`, stop after the first item, and return the result of `handle` as the exit code.
    """
    for item in items:
        status = handle(item)
        if once:
            return status
    return ExitCode.DONE


def deliver(report: Report, program: Program | None) -> int:
    """Run the program for the report, or else print the report. Return the exit code."""
    if program is not None:
        return program.run(report)[0]
    print_line(report.output)
    return ExitCode.DONE


class Program:
    """The `--exec` program, which is run for each change, group of changes or message.

    If `gossipnode` is stopped while the program is running, it sends SIGTERM, followed by SIGKILL
    after `STOP_TIMEOUT` if necessary. Which processes receive these signals depends on how
    `gossipnode` was started:

    - In the foreground of a terminal, only the program receives them. If the user pressed Ctrl-C,
      the terminal also sends SIGINT to the program and its child processes, as usual.
    - In the background or as a service, the program's whole process group receives them. That
      normally includes the program's child processes.

    If the program exits by itself, `gossipnode` doesn't wait for the program's child processes, and
    leaves them running.
    """

    def __init__(self, text: str, prefix: str) -> None:
        """Parse the command line in `text`. Raises `Failure` if the program isn't found.

        `prefix` is added to the names of the environment variables in each `Report`.
        """
        import gossip.utils.posix  # noqa: F401  (exits with an explanation on Windows)

        self._prefix = prefix
        self._latest: tuple[Process, threading.Thread] | None = None
        try:
            self._words = shlex.split(text)
        except ValueError as error:
            line = f"The command in --exec can't be parsed: {error}. Check its quotes."
            raise Failure(line, ExitCode.USAGE) from error
        if not self._words or shutil.which(self._words[0]) is None:
            raise Failure(
                f"The command in --exec, {text!r}, doesn't start with an executable program. Check"
                " the program's path and permissions. To use shell syntax, run it with `sh -c`.",
                ExitCode.USAGE,
            )
        # Turn these signals into `SystemExit`, so that a running program is stopped before we exit.
        for number in (signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, lambda received, _: sys.exit(128 + received))

    def run(self, report: Report, *, capture: bool = False) -> tuple[int, bytes]:
        """Run the program, and return its shell-style exit code and, with `capture`, its output.

        The program is stopped if its captured output exceeds `MAX_INPUT_BYTES` bytes.
        """
        subject, output = report.subject, subprocess.PIPE if capture else None
        if any("\0" in text for text in report.variables.values()):
            print_stderr(
                f"Skipped --exec for {subject!r}, because a NUL character can't be passed in an"
                " environment variable."
            )
            return ExitCode.FAILED, b""
        variables = {f"{self._prefix}{name}": text for name, text in report.variables.items()}
        with self._started(os.environ | variables, report.input.encode(), output) as process:
            read = _read_output(process, process.stdout) if process.stdout else b""
            if len(read) > MAX_INPUT_BYTES:
                print_stderr(
                    f"The --exec program was stopped, because its reply to {subject!r} is too"
                    " large. A reply can have up to 128 KiB."
                )
                return ExitCode.FAILED, b""
            code = process.wait()
        # A negative code means that a signal killed the program. Report 128 + signal, as shells do.
        status = code if code >= 0 else 128 - code
        if status != 0:
            print_stderr(
                f"The --exec program exited with code {status}"
                + (f" for {subject!r}" if subject else "")
            )
        return status, read

    @contextmanager
    def _started(
        self, variables: dict[str, str], given: bytes, output: int | None
    ) -> Iterator[Process]:
        # Pass the value on standard input, because it may be too long for an environment variable.
        reading, writing = os.pipe()
        # Write from a thread to avoid a deadlock if the program prints before it has read
        # everything.
        feeder = threading.Thread(target=_feed, args=(writing, given), daemon=True)
        feeder.start()
        # Give the program its own process group, so that we can stop its children too. Don't do so
        # in a terminal's foreground, because the program then couldn't prompt for a password.
        own_group = not _is_in_foreground()
        # Defer signals during `Popen`. If one made us exit there, the program would keep running.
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
            line = (
                f"Can't run the --exec program {self._words[0]!r}: {error.strerror}. If it is a"
                " script, check that its first line names an interpreter, as in `#!/bin/sh`."
            )
            raise Failure(line, ExitCode.FAILED) from error
        finally:
            os.close(reading)
        try:
            # Free the previous run's objects while signals are deferred. Python would ignore the
            # `SystemExit` of a signal that arrived during their finalizers.
            self._latest = process, feeder
            release_signals()
            yield process
        except KeyboardInterrupt:
            # Ctrl-C in the terminal has also interrupted the program, so give it time to clean up.
            if not own_group:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(0.25)
            raise
        finally:
            # If the program has exited by itself, leave its children running, as one may be a
            # daemon.
            if process.returncode is None:
                _stop(process, own_group=own_group)


def _hold_signals() -> Callable[[], None]:
    """Defer SIGINT, SIGTERM and SIGHUP until the returned function is called.

    We can't use a signal mask, because the program would inherit it.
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
    """Read the program's output until it exits, closes the pipe or prints too much.

    We can't just wait for EOF, because a child of the program may keep the pipe open forever.
    """
    output = b""
    while len(output) <= MAX_INPUT_BYTES:
        has_ended = process.poll() is not None
        if select.select([pipe], [], [], 0 if has_ended else POLL_INTERVAL)[0]:
            # One read is enough to drain the pipe, because it asks for more than a pipe can buffer.
            if not (more := os.read(pipe.fileno(), MAX_INPUT_BYTES)):
                break
            output += more
        if has_ended:
            # Keep reading in the background. If we closed the pipe, any remaining child of the
            # program would be killed by SIGPIPE on its next write. Defer signals, because a thread
            # that finishes at once is freed here, and Python ignores `SystemExit` in a finalizer.
            release_signals = _hold_signals()
            threading.Thread(target=_forward, args=(pipe,), daemon=True).start()
            release_signals()
            return output
    pipe.close()
    return output


def _forward(pipe: IO[bytes]) -> None:
    """Copy to standard error whatever the program's children print after the program has exited."""
    with pipe:
        while more := os.read(pipe.fileno(), select.PIPE_BUF):
            with suppress(OSError):
                os.write(sys.stderr.fileno(), more)


def _stop(process: Process, *, own_group: bool) -> None:
    """Send SIGTERM to the program or its group, and kill what is left after `STOP_TIMEOUT`."""
    send = partial(os.killpg if own_group else os.kill, process.pid)
    deadline = time.monotonic() + STOP_TIMEOUT
    # Sending a signal raises `ProcessLookupError` once all the processes have exited.
    with suppress(ProcessLookupError):
        try:
            send(signal.SIGTERM)
            while time.monotonic() < deadline:
                time.sleep(POLL_INTERVAL)
                if process.poll() is not None and own_group:
                    _reap(process.pid)
                send(0)
            print_stderr(
                f"Killing the --exec program, because it is still running {STOP_TIMEOUT:g} seconds"
                " after SIGTERM."
            )
        finally:
            # This is in `finally` so that a second signal to the command kills the program
            # immediately.
            send(signal.SIGKILL)
    process.wait()


def _reap(group: int) -> None:
    """Reap the group's zombie processes. As PID 1 in a container, we inherit orphaned children."""
    with suppress(ChildProcessError):
        while os.waitpid(-group, os.WNOHANG)[0]:
            pass


def _feed(descriptor: int, given: bytes) -> None:
    # Ignore a broken pipe, because the program doesn't have to read its input.
    with suppress(BrokenPipeError), os.fdopen(descriptor, "wb") as pipe:
        pipe.write(given)
