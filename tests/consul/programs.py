"""Runs `consul` and other external programs, isolated from the developer's environment."""

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.support.system import program


def environment(directory: Path) -> dict[str, str]:
    """Return an environment without tokens or proxies, and with Consul's update check off."""
    return {"PATH": os.environ["PATH"], "HOME": str(directory), "CHECKPOINT_DISABLE": "1"}


@contextmanager
def running(directory: Path, command: Sequence[str], **variables: str) -> Iterator[Path]:
    """Run a program for the duration of the block, and yield the path of its log file."""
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
        # Print the end of the log, which pytest shows if the test has failed.
        print(log.read_text()[-4_000:])
