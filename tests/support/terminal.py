"""Runs a command on a pseudo-terminal, to see what it prints for a person."""

import os
import pty
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Self

from tests.support.node_process import ROOT
from tests.support.waiting import eventually

COLOR = re.compile(r"\x1b\[[0-9;]+m")


class OnTerminal:
    """A running command whose output and errors go to a terminal. Use it in a `with` block."""

    def __init__(self, command: Sequence[str], env: Mapping[str, str], cwd: Path = ROOT) -> None:
        self._screen, side = pty.openpty()
        self._received = b""
        self.process = subprocess.Popen(
            command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=side, stderr=side
        )
        os.close(side)
        self._reader = Thread(target=self._read, daemon=True)
        self._reader.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.wait()
        os.close(self._screen)

    @property
    def raw(self) -> str:
        """Everything that the command has printed so far, including colors."""
        return self._received.decode(errors="replace").replace("\r\n", "\n")

    @property
    def text(self) -> str:
        """The output without colors, and without the warnings that a busy machine can cause."""
        return re.sub(r"(?m)^.*\[(loop_held_up|paused)\]\n", "", COLOR.sub("", self.raw))

    def wait_for(self, text: str) -> None:
        def is_shown() -> bool:
            assert text in self.text, self.text
            return True

        eventually(is_shown, within=60)

    def interrupt(self) -> int:
        """Stop the command as Ctrl-C does, and return its exit code."""
        self.process.send_signal(signal.SIGINT)
        return self.wait()

    def wait(self) -> int:
        """Wait for the command's exit and for all of its output, and return the exit code."""
        code = self.process.wait(60)
        self._reader.join(60)
        return code

    def _read(self) -> None:
        # On Linux, reading raises an error once the last process has closed the terminal.
        with suppress(OSError):
            while more := os.read(self._screen, 65_536):
                self._received += more
