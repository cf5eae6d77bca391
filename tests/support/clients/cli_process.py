"""Runs the `gossipnode` command in a separate process, with pipes or on a pseudo-terminal."""

import sys
from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

from tests.support.child_process import Process, checkout_environment, run_command, running_process
from tests.support.clients.terminal import OnTerminal
from tests.support.waiting import DEADLINE

COMMAND = (sys.executable, "-m", "gossipnode")
WITHIN = DEADLINE


class Ended(NamedTuple):
    """The result of a command."""

    code: int
    output: str
    errors: str = ""


class Script:
    """Runs the command against one node, in a directory of the test."""

    def __init__(self, url: str, directory: Path, **variables: str) -> None:
        self.directory = directory
        self.environment = checkout_environment(GOSSIP_URL=url, **variables)

    def __call__(self, *arguments: str, given: str = "") -> Ended:
        """Run the command until it ends."""
        options = {"cwd": self.directory, "env": self.environment, "timeout": WITHIN}
        done = run_command([*COMMAND, *arguments], input=given, status=None, warm=True, **options)
        return Ended(done.returncode, done.stdout, done.stderr)

    def start(self, *arguments: str) -> AbstractContextManager[Process]:
        """Run the command during a `with` block, with pipes for its output and errors."""
        options = {"cwd": self.directory, "env": self.environment}
        return running_process([*COMMAND, *arguments], stdout=PIPE, stderr=PIPE, **options)


def on_terminal(variables: Mapping[str, str], *arguments: str) -> Ended:
    """Run the command on a terminal, which receives both its output and its errors."""
    env = {**variables, "TERM": "xterm", "COLUMNS": "100", "LINES": "30"}
    with OnTerminal([*COMMAND, *arguments], env=env) as terminal:
        return Ended(terminal.wait(WITHIN), terminal.received.decode())
