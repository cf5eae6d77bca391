"""Tests that the examples in keys.md work, and that cli.md lists every command and exit code."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossipnode.cli.exit_codes import ExitCode
from gossipnode.cli.main import application
from tests.support.cli_process import COMMAND, environment
from tests.support.manual import commands, text_of
from tests.support.node_process import NodeProcess
from tests.support.shared_node import url

PAGES = ("docs/clients/keys.md",)
REFERENCE = text_of("docs/reference/cli.md")
PROGRAMS = re.findall(r"^```python\n(.*?)^```$", text_of(*PAGES), re.MULTILINE | re.DOTALL)


@pytest.fixture
def installed(node: NodeProcess, tmp_path: Path) -> dict[str, str]:
    """The environment of a shell that finds `gossipnode` and has the URL of this node."""
    command = tmp_path / "gossipnode"
    command.write_text(f'#!/bin/sh\nexec {shlex.join(COMMAND)} "$@"\n')
    command.chmod(0o700)
    found = environment(GOSSIP_URL=url(node))
    return found | {"PATH": f"{tmp_path}:{found['PATH']}"}


def first_column(heading: str) -> Iterator[str]:
    """Yield the first cell of each row of the table with this heading."""
    table = REFERENCE.split(f"\n| {heading} |")[1].split("\n\n")[0]
    for row in table.splitlines()[2:]:
        yield row.split("|")[1].strip()


@pytest.mark.full
def test_keys_page_commands_print_documented_output(
    installed: dict[str, str], tmp_path: Path
) -> None:
    variables = ""
    for command in commands(*PAGES):
        # The page assigns a shell variable in one command and uses it in later ones.
        text = command.text.replace("/tmp/", "./")
        text = text.replace("http://localhost:3001", installed["GOSSIP_URL"])
        done = subprocess.run(
            ["bash", "-c", f"{variables}\n{text}"],
            check=False,
            cwd=tmp_path,
            env=installed,
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, f"{text}\n{done.stderr}"
        assert command.shows(done.stdout), f"{command}\n{done.stdout}"
        if re.match(r"[a-z]+=", text):
            variables = text


def test_keys_page_python_examples_print_documented_output(installed: dict[str, str]) -> None:
    for program in PROGRAMS:
        expected = re.findall(r"print\(.*\)  # (.*)$", program, re.MULTILINE)
        assert expected
        with subprocess.Popen(
            [sys.executable, "-u", "-c", program], env=installed, stdout=subprocess.PIPE, text=True
        ) as process:
            assert process.stdout is not None
            assert [process.stdout.readline().strip() for _ in expected] == expected
            process.kill()


def test_cli_reference_lists_every_command() -> None:
    listed = {name for cell in first_column("Command") for name in re.findall(r"`([a-z]+)", cell)}
    assert listed == {command.name for command in application().registered_commands}


def test_cli_reference_lists_every_exit_code() -> None:
    assert [int(code) for code in first_column("Code")] == list(ExitCode)
