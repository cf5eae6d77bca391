"""The program of `watch --exec`. It runs without a shell, so keys and values are only data."""

import os
import shlex
import shutil
import subprocess
from collections.abc import Mapping

from gossipnode.cli.codes import Code, Failure
from gossipnode.cli.text import tell


class Program:
    """A program with its arguments, run once for each change or burst."""

    def __init__(self, text: str) -> None:
        """Raises `Failure` if there is no such program."""
        try:
            self._words = shlex.split(text)
        except ValueError as error:
            raise Failure(f"--exec cannot be read: {error}", Code.USAGE) from error
        if not self._words or shutil.which(self._words[0]) is None:
            raise Failure(f"--exec names no program: {text!r}", Code.USAGE)

    def __call__(self, about: Mapping[str, str], given: str) -> int:
        """Run it with `given` as its input, and return its exit code, as a shell would.

        `about` has its variables, without the `GOSSIP_WATCH_` of their names.
        """
        subject = about.get("KEY") or about.get("MEMBER")
        if any("\0" in text for text in about.values()):
            tell(f"--exec cannot be told of {subject!r}: a variable holds no NUL")
            return Code.FAILED
        variables = {f"GOSSIP_WATCH_{name}": text for name, text in about.items()}
        status = self._run(os.environ | variables, given.encode())
        if status != 0:
            tell(f"--exec ended with exit code {status}" + (f" for {subject!r}" if subject else ""))
        return status

    def _run(self, variables: dict[str, str], given: bytes) -> int:
        # The value is not in a variable, because it may be longer than the system allows.
        try:
            code = subprocess.run(  # noqa: S603  # the operator's own command
                self._words, check=False, env=variables, input=given
            ).returncode
        except OSError as error:
            line = f"--exec cannot run {self._words[0]!r}: {error.strerror}"
            raise Failure(line, Code.FAILED) from error
        # It is negative for a program that a signal has ended.
        return code if code >= 0 else 128 - code
