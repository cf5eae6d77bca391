"""Runs the console commands of the manual on free ports and in temporary directories."""

import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from tests.support.admin_browser import NAME, PASSWORD
from tests.support.cli_process import environment
from tests.support.manual import ROOT, Command, commands
from tests.support.node_process import NodeProcess
from tests.support.ports import free_ports
from tests.support.waiting import eventually

ELSEWHERE = re.compile(
    r"""
      HOST=(0\.0\.0\.0|127\.0\.0\.1) # not opened to others here
    | make\ (test|check|bench|soak)  # they would run this, or for long
    | rungossip\ --offline           # test_backup.py
    """,
    re.VERBOSE,
)
SERVES = re.compile(r"rungossip|daphne")


class Stage:
    """Maps the ports and directories of a manual to free ones on this machine."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self.nodes: list[NodeProcess] = []
        self._stack = stack
        self._ports = dict(zip(("3001", "3002", "3003", "3004"), free_ports(4), strict=True))
        self._aliases = "shopt -s expand_aliases\n"
        (directory / "lib").mkdir()
        (directory / "backups").mkdir()

    def local(self, text: str, quote: Callable[[str], str] = shlex.quote) -> str:
        directory = quote(str(self.directory))
        text = re.sub(r"\b300[1-4]\b", lambda match: str(self._ports[match[0]]), text)
        text = text.replace("/var/lib/gossipnode", f"{directory}/lib")
        text = text.replace("~/", f"{directory}/")
        text = text.replace("/var/backups", f"{directory}/backups")
        text = text.replace(" state.jsonl", f" {directory}/state.jsonl")
        text = text.replace(".venv/bin/daphne", ".venv/bin/python -m daphne")
        # Skip the prompts, because the test can't answer them.
        text = text.replace("createsuperuser", "createsuperuser --noinput")
        return text.replace(".venv/bin/python", shlex.quote(sys.executable))

    def perform_pages(self, *pages: str) -> None:
        for command in commands(*pages):
            if not ELSEWHERE.search(command.text):
                self.perform(command)

    def perform(self, command: Command) -> None:
        """Run the command until its output is what the manual shows."""
        if command.starts_a_node:
            self._start({name: self.local(text, str) for name, text in command.variables.items()})
        elif command.text.startswith("alias "):
            name, _, text = command.text.removeprefix("alias ").partition("=")
            self._aliases += f"alias {name}={shlex.quote(self.local(shlex.split(text)[0]))}\n"
        elif SERVES.search(command.text):
            self._serve(command)
        else:
            eventually(lambda: self._shows(command))

    def _shows(self, command: Command) -> bool:
        done = subprocess.run(
            ["bash", "-c", self._aliases + self.local(command.text)],
            check=False,
            cwd=ROOT,
            env=self._environment(command),
            capture_output=True,
            text=True,
            timeout=180,
        )
        assert done.returncode == 0, f"{command.text}\n{done.stderr}"
        assert not command.shown or command.shows(done.stdout), f"{command}\n{done.stdout}"
        return True

    def _serve(self, command: Command) -> None:
        """Start a server command in the background, and kill it when the test ends."""
        process = subprocess.Popen(
            ["bash", "-c", f"exec env {self.local(command.text)}"],
            cwd=ROOT,
            env=self._environment(command),
        )
        self._stack.enter_context(process)
        self._stack.callback(process.kill)

    def _environment(self, command: Command) -> dict[str, str]:
        """Return the environment for a command, with the manual's defaults mapped to this test.

        The default node is the one on port 3001, and each port has its own data directory.
        """
        named = re.search(r"(?:PORT=|-p )(\d+)", command.text)
        return environment(
            GOSSIP_URL=self.local("http://localhost:3001"),
            GOSSIP_DATA_DIR=str(self.directory / self.local(named[1] if named else "3001")),
            DJANGO_SUPERUSER_USERNAME=NAME,
            DJANGO_SUPERUSER_PASSWORD=PASSWORD,
            DJANGO_SUPERUSER_EMAIL="admin@example.com",
        )

    def _start(self, given: dict[str, str]) -> None:
        port = int(given.pop("PORT", self._ports["3001"]))
        data_dir = Path(given.pop("GOSSIP_DATA_DIR", self.directory / f"{port}"))
        node = NodeProcess(port, data_dir, settings=given)
        self._stack.callback(node.kill)
        self.nodes.append(node)
        node.bring_up()
