"""Runs the commands of docs/tutorial.md in one shell, and compares their output with the page."""

import re
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.child_process import ROOT
from tests.support.docs.manual import commands
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_ports

READS = re.compile(r"gossipnode (get|members|health) |cat |tail ")
"""Matches the read-only commands, which the test retries because replication may take a moment.

All other commands run only once.
"""


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[ManualShell]:
    """A shell with free ports and a temporary directory in place of those in the tutorial."""
    ports = dict(zip(("3001", "3002", "3003"), free_ports(3), strict=True))
    url = f"http://localhost:{ports['3001']}"
    with ManualShell(tmp_path, cwd=ROOT, GOSSIP_URL=url, LC_ALL="C.UTF-8") as shell:
        shell.ports = ports
        shell.replacements = {
            "data/tutorial": shlex.quote(str(tmp_path / "tutorial")),
            ".venv/bin/python": shlex.quote(sys.executable),
        }
        yield shell
    # Print the nodes' logs, which pytest displays if the test failed.
    for log in sorted(tmp_path.glob("tutorial/*.log")):
        sys.stdout.write(f"{log.name}:\n{log.read_text()}\n")


def test_every_command_prints_what_the_tutorial_shows(shell: ManualShell) -> None:
    typed = commands("docs/tutorial.md")
    assert typed
    for command in typed:
        within = 90 if READS.match(command.text) else 0
        # The tutorial also shows commands that fail, but then it always shows their output.
        shell.run(command, within=within, status=None if command.shown else 0, errors=True)
