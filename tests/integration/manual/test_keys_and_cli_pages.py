"""Tests that the examples in keys.md work, and that cli.md lists every command and exit code."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossipnode.cli.django_commands import DJANGO_COMMANDS
from gossipnode.cli.exit_codes import ExitCode
from gossipnode.cli.main import COMMANDS
from tests.support.clients.cli_process import COMMAND
from tests.support.docs.manual import code_blocks, commands, text_of
from tests.support.docs.manual_shell import ManualShell, run_python_example
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url

__all__ = ["node"]

pytestmark = pytest.mark.quick

PAGES = ("docs/clients/keys.md",)
REFERENCE = text_of("docs/reference/cli.md")
PROGRAMS = code_blocks(text_of(*PAGES), "python")


def first_column(heading: str) -> Iterator[str]:
    """Yield the first cell of each row of the table with this heading."""
    table = REFERENCE.split(f"\n| {heading} |")[1].split("\n\n")[0]
    for row in table.splitlines()[2:]:
        yield row.split("|")[1].strip()


@pytest.mark.full
def test_keys_page_commands_print_documented_output(node: NodeProcess, tmp_path: Path) -> None:
    with ManualShell(tmp_path, GOSSIP_URL=url(node)) as shell:
        shell.install("gossipnode", COMMAND)
        shell.replacements = {"/tmp/": "./", "http://localhost:3001": url(node)}
        for command in commands(*PAGES):
            shell.run(command)


@pytest.mark.slow
def test_keys_page_python_examples_print_documented_output(node: NodeProcess) -> None:
    for program in PROGRAMS:
        run_python_example(program, {"GOSSIP_URL": url(node)})


def test_cli_reference_lists_every_command() -> None:
    listed = {name for cell in first_column("Command") for name in re.findall(r"`([a-z]+)", cell)}
    assert listed == {*COMMANDS, *DJANGO_COMMANDS}


def test_cli_reference_lists_every_exit_code() -> None:
    assert [int(code) for code in first_column("Code")] == list(ExitCode)
