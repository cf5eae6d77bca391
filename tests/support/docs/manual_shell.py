"""Runs the examples of the manual on free ports and in temporary directories."""

import os
import re
import shlex
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE, CompletedProcess

from tests.support.child_process import (
    ROOT,
    BackgroundProcess,
    checkout_environment,
    running_process,
)
from tests.support.clients.admin_browser import NAME, PASSWORD
from tests.support.docs.manual import Command, commands, printed_lines
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE, eventually

ELSEWHERE = re.compile(
    r"""
      HOST=(0\.0\.0\.0|127\.0\.0\.1) # not opened to others here
    | make\ (test|check|bench|soak)  # they would run this, or for long
    | rungossip\ --offline           # test_backup.py
    """,
    re.VERBOSE,
)
SERVES = re.compile(r"rungossip|daphne")
JOB_NOTICE = re.compile(r"^bash: .*\bKilled\b.*\n", re.MULTILINE)


class ManualShell(ExitStack):
    """One bash session for the commands of a page, so that variables, aliases and jobs persist.

    Use it in a `with` block, which kills everything that the commands have started. `ports` maps
    the page's ports to real ones, and `replacements` maps any other text in the commands.
    """

    def __init__(self, directory: Path, *, cwd: Path | None = None, **variables: str) -> None:
        super().__init__()
        self.directory = directory
        self.ports: dict[str, int] = {}
        self.replacements: dict[str, str] = {}
        self._files = directory / ".shell"
        self._files.mkdir()
        path = f"{self._files}:{os.environ['PATH']}"
        self.environment = checkout_environment(PATH=path, **variables)
        self._options = {"cwd": cwd or directory, "env": self.environment}
        bash = running_process(["bash", "-O", "expand_aliases"], stdin=PIPE, **self._options)
        self._bash = self.enter_context(bash)

    def install(self, name: str, command: Sequence[str]) -> None:
        """Put a program on the shell's `PATH` that runs this command."""
        (self._files / name).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        (self._files / name).chmod(0o700)

    def localize(self, text: str) -> str:
        """Return the text with the ports and the replacements of this test."""
        text = self._with_ports(text)
        for old, new in self.replacements.items():
            text = text.replace(old, new)
        return text

    def run(
        self, command: Command, *, within: float = 0, status: int | None = 0, errors: bool = False
    ) -> None:
        """Run a command, and assert that it exits with `status` and prints what the page shows.

        A command that fails is repeated for up to `within` seconds. Pass `status=None` to accept
        any exit code, and `errors=True` if the page shows standard error as well.
        """
        expected = command._replace(shown=self._with_ports(command.shown))

        def succeeds() -> bool:
            done = self.execute(command.text, errors=errors)
            report = f"$ {done.args}\n{done.stdout}{done.stderr}"
            assert status in {None, done.returncode}, f"{report}\nExit code: {done.returncode}"
            assert expected.shows(done.stdout), f"{report}\nThe page shows:\n{expected.shown}"
            return True

        eventually(succeeds, within=within)

    def execute(self, text: str, *, errors: bool = False) -> CompletedProcess[str]:
        """Run a command line once, and return its result without checking it."""
        if text.startswith("alias "):
            # Quote the definition again, because the replacements may contain quotes.
            name, _, definition = text.partition("=")
            text = f"{name}={shlex.quote(self.localize(shlex.split(definition)[0]))}"
        else:
            text = self.localize(text)
        files = output, error, code = [self._files / it for it in ("stdout", "stderr", "status")]
        for file in files:
            file.write_text("")
        to_output, to_error, to_code = (shlex.quote(str(file)) for file in files)
        redirections = f"< /dev/null > {to_output} 2>{'&1' if errors else to_error}"
        line = f"eval {shlex.quote(text)} {redirections}; echo $? > {to_code}"
        print(line, file=self._bash.stdin, flush=True)
        status = int(eventually(code.read_text, within=2 * DEADLINE))
        printed = JOB_NOTICE.sub("", output.read_text())
        return CompletedProcess(text, status, printed, error.read_text())

    def start(self, text: str) -> BackgroundProcess:
        """Start a command line as if in another terminal."""
        command = ["bash", "-c", f"exec env {self.localize(text)}"]
        return self.enter_context(BackgroundProcess(command, **self._options))

    def _with_ports(self, text: str) -> str:
        return re.sub(r"\b\d{4}\b", lambda port: str(self.ports.get(port[0], port[0])), text)


class CheckoutShell(ManualShell):
    """A shell in the checkout, for the pages that start nodes with `make run`.

    The default node is the one on port 3001, and each port has its own data directory.
    """

    def __init__(self, directory: Path) -> None:
        ports = dict(zip(("3001", "3002", "3003", "3004"), free_ports(4), strict=True))
        super().__init__(
            directory,
            cwd=ROOT,
            GOSSIP_URL=f"http://localhost:{ports['3001']}",
            DJANGO_SUPERUSER_USERNAME=NAME,
            DJANGO_SUPERUSER_PASSWORD=PASSWORD,
            DJANGO_SUPERUSER_EMAIL="admin@example.com",
        )
        self.nodes: list[NodeProcess] = []
        self.ports = ports
        home = shlex.quote(str(directory))
        self.replacements = {
            "/var/lib/gossipnode": f"{home}/lib",
            "~/": f"{home}/",
            "/var/backups": f"{home}/backups",
            " state.jsonl": f" {home}/state.jsonl",
            " config.jsonl": f" {home}/config.jsonl",
            ".venv/bin/daphne": ".venv/bin/python -m daphne",
            # Skip the prompts, because the test can't answer them.
            "createsuperuser": "createsuperuser --noinput",
            ".venv/bin/python": shlex.quote(sys.executable),
        }
        (directory / "lib").mkdir()
        (directory / "backups").mkdir()

    def run_pages(self, *pages: str) -> None:
        """Run the commands of these pages, except for those that match `ELSEWHERE`."""
        for command in commands(*pages):
            if not ELSEWHERE.search(command.text):
                self.run_example(command)

    def run_example(self, command: Command) -> None:
        """Start a server, or repeat any other command until it prints what the page shows."""
        named = re.search(r"(?:PORT=|-p )(\d+)", command.text)
        port = self.localize(named[1] if named else "3001")
        data_dir = f"GOSSIP_DATA_DIR={shlex.quote(str(self.directory / port))}"
        if command.starts_a_node:
            given = {
                name: "".join(shlex.split(self.localize(value)))
                for name, value in command.variables.items()
            }
            given.pop("PORT", None)
            directory = Path(given.pop("GOSSIP_DATA_DIR", self.directory / port))
            self.nodes.append(self.enter_context(NodeProcess(int(port), directory, settings=given)))
        elif SERVES.search(command.text):
            self.start(f"{data_dir} {command.text}")
        else:
            self.execute(f"export {data_dir}")
            if re.search(r"gossipnode (import|export) ", command.text):
                # Only this shell sets both variables, and these two commands refuse that.
                unused = "GOSSIP_URL" if "GOSSIP_DATA_DIR=" in command.text else "GOSSIP_DATA_DIR"
                command = command._replace(text=f"(unset {unused}; {command.text})")
            self.run(command._replace(shown=command.shown or "…"), within=DEADLINE)

    def start_two_nodes(self) -> None:
        """Start the cluster of the quick start."""
        for variables in ("", "PORT=3002 GOSSIP_BOOTSTRAP_PEERS=ws://localhost:3001/ws "):
            self.run_example(Command(f"{variables}make run"))


def run_python_example(program: str, variables: Mapping[str, str]) -> None:
    """Assert that a program prints what its comments show. Then kill it, as it may never end."""
    expected = printed_lines(program)
    command = [sys.executable, "-u", "-c", program]
    with running_process(command, env=checkout_environment(**variables), stdout=PIPE) as process:
        printed = [process.stdout.readline().strip() for _ in expected]
    assert printed == expected, f"{program}\nprinted {printed}"
