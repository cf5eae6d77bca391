"""Consul's command and other programs, kept away from the settings of whoever runs the tests."""

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.support.system import program


def environment(directory: Path) -> dict[str, str]:
    """Without tokens and proxies, and without Consul's check for updates."""
    return {"PATH": os.environ["PATH"], "HOME": str(directory), "CHECKPOINT_DISABLE": "1"}


@contextmanager
def running(directory: Path, command: Sequence[str], **variables: str) -> Iterator[Path]:
    """Run a program and its children during the block; yield the file with its output."""
    log = directory / f"{command[0]}.log"
    with log.open("ab") as output:
        process = subprocess.Popen(
            [program(command[0]), *command[1:]],
            cwd=directory,
            env=environment(directory) | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            process_group=0,
        )
    try:
        yield log
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        # pytest shows it if the test has failed.
        print(log.read_text()[-4_000:])
