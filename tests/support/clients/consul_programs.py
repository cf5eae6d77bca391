"""Runs `consul` and other external programs, isolated from the developer's environment."""

import os
from collections.abc import Sequence
from pathlib import Path

from tests.support.child_process import BackgroundProcess
from tests.support.system import program


def environment(directory: Path) -> dict[str, str]:
    """Return an environment without tokens or proxies, and with Consul's update check off."""
    return {"PATH": os.environ["PATH"], "HOME": str(directory), "CHECKPOINT_DISABLE": "1"}


def running(directory: Path, command: Sequence[str]) -> BackgroundProcess:
    """Run a program for the duration of a `with` block."""
    command = [program(command[0]), *command[1:]]
    return BackgroundProcess(command, cwd=directory, env=environment(directory))
