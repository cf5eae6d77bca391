"""Runs the commands of docs/tutorial.md in one shell, and compares their output with the page."""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.support.cli_process import environment
from tests.support.manual import ROOT, Command, commands
from tests.support.ports import free_ports
from tests.support.waiting import eventually

READS = re.compile(r"gossipnode (get|members|health) |cat |tail ")
"""Matches the read-only commands, which the test retries because replication may take a moment.

All other commands run only once.
"""
JOB_NOTICE = re.compile(r"^bash: .*\bKilled\b.*\n", re.MULTILINE)
TIMEOUT = 90.0


class Terminal:
    """One bash session for all commands, so that variables and background jobs persist.

    It replaces the tutorial's ports and data directory with free ports and a temporary directory.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._ports = dict(zip(("3001", "3002", "3003"), free_ports(3), strict=True))
        self._shell = subprocess.Popen(
            ["bash", "-O", "expand_aliases"],
            cwd=ROOT,
            env=environment(GOSSIP_URL=self._local("http://localhost:3001"), LC_ALL="C.UTF-8"),
            stdin=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def close(self) -> None:
        """Kill the shell and its jobs, which share its process group."""
        with self._shell:
            os.killpg(self._shell.pid, signal.SIGKILL)

    def check(self, command: Command) -> bool:
        """Run the command, which must print the documented output, or succeed silently if none."""
        code, output = self._run(self._local(command.text))
        assert command.shows(output), f"$ {command.text}\n{output}"
        assert command.shown or code == 0, f"$ {command.text}\nexit code {code}"
        return True

    def _run(self, text: str) -> tuple[int, str]:
        output, code = self._directory / "output", self._directory / "code"
        code.write_text("")
        assert self._shell.stdin is not None
        self._shell.stdin.write(
            f"{{ {text}\n}} < /dev/null > {shlex.quote(str(output))} 2>&1\n"
            f"echo $? > {shlex.quote(str(code))}\n"
        )
        self._shell.stdin.flush()
        return int(eventually(code.read_text, within=TIMEOUT)), JOB_NOTICE.sub(
            "", output.read_text()
        )

    def _local(self, text: str) -> str:
        text = re.sub(r"\b300[1-3]\b", lambda match: str(self._ports[match[0]]), text)
        text = text.replace("data/tutorial", shlex.quote(str(self._directory / "tutorial")))
        return text.replace(".venv/bin/python", f'"{sys.executable}"')


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    opened = Terminal(tmp_path)
    yield opened
    opened.close()
    # Print the nodes' logs, which pytest displays if the test failed.
    for log in sorted(tmp_path.glob("tutorial/*.log")):
        sys.stdout.write(f"{log.name}:\n{log.read_text()}\n")


def test_every_command_prints_what_the_tutorial_shows(terminal: Terminal) -> None:
    typed = commands("docs/tutorial.md")
    assert typed
    for command in typed:
        if READS.match(command.text):
            eventually(partial(terminal.check, command), within=TIMEOUT)
        else:
            terminal.check(command)
