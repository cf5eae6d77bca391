"""Runs the `gossipnode` command in a separate process, with pipes or on a pseudo-terminal."""

import os
import pty
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from tests.support.fork_server import run
from tests.support.node_process import ROOT, clean_environment

COMMAND = (sys.executable, "-m", "gossipnode")
WITHIN = 60.0


class Ended(NamedTuple):
    """The result of a command."""

    code: int
    output: str
    errors: str = ""


def environment(**variables: str) -> dict[str, str]:
    """Return an environment in which the command can be run from any directory."""
    return clean_environment() | {"PYTHONPATH": str(ROOT)} | variables


class Script:
    """Runs the command against one node, in a directory of the test."""

    def __init__(self, url: str, directory: Path, **variables: str) -> None:
        self.directory = directory
        self.environment = environment(GOSSIP_URL=url, **variables)

    def __call__(self, *arguments: str, given: str = "") -> Ended:
        """Run the command until it ends."""
        command = [*COMMAND, *arguments]
        done = run(command, cwd=self.directory, env=self.environment, given=given.encode())
        return Ended(done.returncode, done.stdout.decode(), done.stderr.decode())

    def start(self, *arguments: str) -> "subprocess.Popen[str]":
        """Start the command; the caller must end it."""
        return subprocess.Popen(
            [*COMMAND, *arguments],
            cwd=self.directory,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )


def on_terminal(variables: Mapping[str, str], *arguments: str) -> Ended:
    """Run the command on a terminal, which receives both its output and its errors."""
    screen, side = pty.openpty()
    terminal = {"TERM": "xterm", "COLUMNS": "100", "LINES": "30"}
    process = subprocess.Popen(
        [*COMMAND, *arguments],
        env={**variables, **terminal},
        stdin=side,
        stdout=side,
        stderr=side,
    )
    os.close(side)
    shown = b""
    try:
        while more := os.read(screen, 65_536):
            shown += more
    except OSError:
        # On Linux, reading raises an error once the last process has closed the terminal.
        pass
    finally:
        os.close(screen)
    return Ended(process.wait(WITHIN), shown.decode())
