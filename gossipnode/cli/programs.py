"""The program of `--exec`. It runs without a shell, so keys, topics and values are only data."""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from gossipnode.cli.codes import Code, Failure
from gossipnode.cli.text import LONGEST_INPUT, tell


class Program:
    """A program with its arguments, run once for each change, burst or message."""

    def __init__(self, text: str, prefix: str) -> None:
        """`prefix` begins the names of its variables. Raises `Failure` if there is no program."""
        self._prefix = prefix
        try:
            self._words = shlex.split(text)
        except ValueError as error:
            raise Failure(f"--exec cannot be read: {error}", Code.USAGE) from error
        if not self._words or shutil.which(self._words[0]) is None:
            raise Failure(f"--exec names no program: {text!r}", Code.USAGE)
        # This way the program that is running ends with the command.
        signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))

    def __call__(self, about: Mapping[str, str], given: str, subject: str) -> int:
        """Run it with `given` as its input, and return its exit code, as a shell would.

        `about` has its variables, without the prefix of their names.
        """
        return self._run(about, given, subject, output=None)[0]

    def capture(self, about: Mapping[str, str], given: str, subject: str) -> tuple[int, bytes]:
        """Run it likewise, and return its output too. One byte past `LONGEST_INPUT` ends it."""
        return self._run(about, given, subject, output=subprocess.PIPE)

    def _run(
        self, about: Mapping[str, str], given: str, subject: str, output: int | None
    ) -> tuple[int, bytes]:
        if any("\0" in text for text in about.values()):
            tell(f"--exec cannot be told of {subject!r}: a variable holds no NUL")
            return Code.FAILED, b""
        variables = {f"{self._prefix}{name}": text for name, text in about.items()}
        with self._started(os.environ | variables, given.encode(), output) as process:
            read = process.stdout.read(LONGEST_INPUT + 1) if process.stdout else b""
            if len(read) > LONGEST_INPUT:
                tell(f"--exec prints too much for {subject!r}")
                return Code.FAILED, b""
            code = process.wait()
        # It is negative for a program that a signal has ended.
        status = code if code >= 0 else 128 - code
        if status != 0:
            tell(f"--exec ended with exit code {status}" + (f" for {subject!r}" if subject else ""))
        return status, read

    @contextmanager
    def _started(
        self, variables: dict[str, str], given: bytes, output: int | None
    ) -> Iterator["subprocess.Popen[bytes]"]:
        # The value is not in a variable, because it may be longer than the system allows.
        reading, writing = os.pipe()
        # A thread writes it, because the program may print before it has read everything.
        threading.Thread(target=_feed, args=(writing, given), daemon=True).start()
        try:
            process = subprocess.Popen(  # noqa: S603  # the operator's own command
                self._words, env=variables, stdin=reading, stdout=output
            )
        except OSError as error:
            line = f"--exec cannot run {self._words[0]!r}: {error.strerror}"
            raise Failure(line, Code.FAILED) from error
        finally:
            os.close(reading)
        with process:
            try:
                yield process
            except KeyboardInterrupt:
                # The terminal has interrupted the program too, which may want to clean up.
                with suppress(subprocess.TimeoutExpired):
                    process.wait(0.25)
                raise
            finally:
                process.kill()


def _feed(descriptor: int, given: bytes) -> None:
    # A program need not read its input.
    with suppress(BrokenPipeError), os.fdopen(descriptor, "wb") as pipe:
        pipe.write(given)
