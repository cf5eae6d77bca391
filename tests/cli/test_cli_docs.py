"""The reference of `gossipnode` has an example of every command, and the examples work as shown."""

import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from gossipnode.cli.main import application
from tests.support.cli_process import COMMAND, WITHIN, environment, on_terminal
from tests.support.manual import Command, commands
from tests.support.node_client import Client
from tests.support.ports import free_port
from tests.support.waiting import eventually

EXAMPLES = commands("docs/reference/cli.md")
PRINTS_TABLE = re.compile(r"gossipnode (members|tag|list \S+)")


def name_of(example: Command) -> str | None:
    """Return the `gossipnode` command that an example runs, if any."""
    found = re.search(r"\bgossipnode (\w+)", example.text)
    return found[1] if found else None


class Terminals:
    """Runs examples in one directory, on free ports instead of 3001 and 3002."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.ports = {"3001": free_port(), "3002": free_port()}
        self._directory = directory
        self._stack = stack
        self._count = 0
        installed = directory / "gossipnode"
        installed.write_text(f'#!/bin/sh\nexec {shlex.join(COMMAND)} "$@"\n')
        installed.chmod(0o700)
        first = self.ports["3001"]
        self._environment = environment(PORT=str(first), GOSSIP_URL=f"http://localhost:{first}")
        self._environment["PATH"] = f"{directory}:{self._environment['PATH']}"

    def localize(self, example: Command) -> Command:
        """Return the example with the real ports in its command and its output."""
        return Command(
            *(re.sub(r"\b300[12]\b", lambda port: str(self.ports[port[0]]), it) for it in example)
        )

    def start(self, example: Command) -> tuple["subprocess.Popen[bytes]", Path]:
        """Start an example. Return its process, and the file with its output and errors."""
        self._count += 1
        log = self._directory / f"{self._count}.log"
        with log.open("ab") as output:
            process = subprocess.Popen(
                ["bash", "-c", example.text],
                cwd=self._directory,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process, log

    def check_table(self, example: Command) -> None:
        """Run an example on a terminal, and compare its output without styles and padding."""
        ended = on_terminal(self._environment, *example.text.split()[1:])
        plain = re.sub(r" *\r\n", "\n", re.sub(r"\x1b\[[0-9;]*m", "", ended.output))
        assert ended.code == 0, plain
        assert example.shows(plain), f"{example}\n{plain}"


@pytest.fixture
def terminals(tmp_path: Path) -> Iterator[Terminals]:
    with ExitStack() as stack:
        yield Terminals(tmp_path, stack)


def check(example: Command, process: "subprocess.Popen[bytes]", log: Path) -> None:
    """Wait for an example to end, and compare its output with the page."""
    assert process.wait(WITHIN) == 0, f"{example}\n{log.read_text()}"
    assert example.shows(log.read_text()), f"{example}\n{log.read_text()}"


def test_every_command_has_documented_example() -> None:
    registered = {command.name for command in application().registered_commands}
    assert {name_of(example) for example in EXAMPLES} - {None} == registered


@pytest.mark.full
def test_examples_print_documented_output(terminals: Terminals) -> None:
    nodes, listeners = [], []
    ports = iter(terminals.ports.values())
    for example in map(terminals.localize, EXAMPLES):
        name = name_of(example)
        if name == "forget":
            # The page tells the reader to stop the second node first.
            nodes[1].send_signal(signal.SIGTERM)
            assert nodes[1].wait(WITHIN) == 0
        if PRINTS_TABLE.fullmatch(example.text):
            terminals.check_table(example)
            continue
        process, log = terminals.start(example)
        if name == "run":
            nodes.append(process)
            eventually(Client(next(ports)).is_ready, within=WITHIN)
        elif name == "listen":
            listeners.append((example, process, log))
            eventually(lambda log=log: "listening" in log.read_text(), within=WITHIN)
        else:
            check(example, process, log)
    for listener in listeners:
        check(*listener)
