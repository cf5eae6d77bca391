"""Runs a command on a pseudo-terminal, to see what it prints for a person."""

import pty
import re

from tests.support.child_process import BackgroundProcess

COLOR = re.compile(r"\x1b\[[0-9;]+m")


class OnTerminal(BackgroundProcess):
    """A background process whose input, output and errors are connected to a terminal."""

    @property
    def raw(self) -> str:
        """Everything that the command has printed so far, including colors."""
        return super().text.replace("\r\n", "\n")

    @property
    def text(self) -> str:
        """The output without colors, and without the warnings that a busy machine can cause."""
        return re.sub(r"(?m)^.*\[(loop_held_up|paused)\]\n", "", COLOR.sub("", self.raw))

    @property
    def warnings(self) -> list[str]:
        """The lines of `text` that are warnings or errors."""
        return re.findall(r"(?m)^[\d:]+ (?:WARNING|ERROR) .*", self.text)

    def _open_output(self) -> tuple[int, int]:
        return pty.openpty()
