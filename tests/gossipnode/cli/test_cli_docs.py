"""The reference of `gossipnode` has an example of every command, and the examples work as shown."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossipnode.cli.main import application
from tests.support.clients.cli_process import COMMAND, WITHIN, on_terminal
from tests.support.clients.node_client import Client
from tests.support.docs.manual import Command, commands
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_ports
from tests.support.waiting import eventually

EXAMPLES = commands("docs/reference/cli.md")
PRINTS_TABLE = re.compile(r"gossipnode (members|tag|list \S+)")


def name_of(example: Command) -> str | None:
    """Return the `gossipnode` command that an example runs, if any."""
    found = re.search(r"\bgossipnode (\w+)", example.text)
    return found[1] if found else None


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[ManualShell]:
    """A shell that finds `gossipnode`, with free ports instead of 3001 and 3002."""
    first, second = free_ports(2)
    with ManualShell(tmp_path, PORT=str(first), GOSSIP_URL=f"http://localhost:{first}") as shell:
        shell.ports = {"3001": first, "3002": second}
        shell.install("gossipnode", COMMAND)
        yield shell


def check_table(shell: ManualShell, example: Command) -> None:
    """Run an example on a terminal, and compare its output without styles and padding."""
    ended = on_terminal(shell.environment, *example.text.split()[1:])
    plain = re.sub(r" *\r\n", "\n", re.sub(r"\x1b\[[0-9;]*m", "", ended.output))
    assert ended.code == 0, plain
    assert example.shows(plain), f"{example}\n{plain}"


def test_every_command_has_documented_example() -> None:
    registered = {command.name for command in application().registered_commands}
    assert {name_of(example) for example in EXAMPLES} - {None} == registered


@pytest.mark.full
def test_examples_print_documented_output(shell: ManualShell) -> None:
    nodes, listeners = [], []
    ports = iter(shell.ports.values())
    for shown in EXAMPLES:
        example, name = Command(*map(shell.localize, shown)), name_of(shown)
        if name == "forget":
            # The page tells the reader to stop the second node first.
            assert nodes[1].stop(timeout=WITHIN) == 0
        if PRINTS_TABLE.fullmatch(example.text):
            check_table(shell, example)
        elif name == "run":
            nodes.append(shell.start(example.text))
            eventually(Client(next(ports)).is_ready, within=WITHIN)
        elif name == "listen":
            listener = shell.start(example.text)
            listener.wait_for("listening")
            listeners.append((example, listener))
        else:
            shell.run(example, errors=True)
    for example, listener in listeners:
        assert listener.wait(WITHIN) == 0
        assert example.shows(listener.text), f"{example}\n{listener.text}"
