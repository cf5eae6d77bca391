"""Runs the commands of the manuals in their order.

tests/interop does it for migration.md, and test_usual_commands.py for the README.
"""

import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from gossip.conf.variables import VARIABLES
from tests.support.admin_browser import NAME, PASSWORD, Browser
from tests.support.command import environment
from tests.support.manual import PAGES, ROOT, Command, commands, name_of
from tests.support.ports import free_ports
from tests.support.process import NodeProcess
from tests.support.system import program
from tests.support.waiting import eventually

MANUALS = (
    ("docs/clients/curl.md",),
    ("docs/operating/cluster-keys.md",),
    ("docs/operating/start.md", "docs/operating/backup.md"),
    ("docs/internals/simulator.md",),
)
"""The pages of one item go on from each other."""
OF_THE_COMMAND = {
    *("GOSSIP_URL", "GOSSIP_TOKEN"),
    *("GOSSIP_WATCH_EVENT", "GOSSIP_WATCH_KEY", "GOSSIP_WATCH_VERSION"),
    *("GOSSIP_WATCH_COUNT", "GOSSIP_WATCH_MEMBER"),
    *("GOSSIP_MESSAGE_TOPIC", "GOSSIP_MESSAGE_FROM", "GOSSIP_MESSAGE_QUERY"),
}
"""Variables of the command `gossipnode`, which a node does not read."""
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
        # Nobody is here to answer its questions.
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
        """Leave the command running, as in a terminal of its own."""
        process = subprocess.Popen(
            ["bash", "-c", f"exec env {self.local(command.text)}"],
            cwd=ROOT,
            env=self._environment(command),
        )
        self._stack.enter_context(process)
        self._stack.callback(process.kill)

    def _environment(self, command: Command) -> dict[str, str]:
        """The defaults of the reader, who has port 3001 and the data directory of a port."""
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


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    with ExitStack() as stack:
        yield Stage(tmp_path, stack)


@pytest.mark.full
@pytest.mark.parametrize("pages", MANUALS, ids=lambda pages: pages[0])
def test_every_command_prints_what_the_manual_shows(pages: tuple[str, ...], stage: Stage) -> None:
    program("curl")
    stage.perform_pages(*pages)


@pytest.mark.full
def test_daphne_serves_a_worker_and_the_first_user_opens_the_admin(stage: Stage) -> None:
    program("curl")
    stage.perform(Command("make run", ""))
    stage.perform_pages("docs/operating/processes.md", "docs/operating/admin.md")
    gossipnode = ".venv/bin/python -m gossipnode"
    stage.perform(Command(f"{gossipnode} set flags/dark on --url http://localhost:3004", ""))
    stage.perform(Command(f"{gossipnode} wait flags/dark --timeout 10", "on"))

    with closing(Browser(stage.nodes[0])) as browser:
        browser.log_in()
        assert "flags/dark" in browser.get("/admin/gossip/entryrow/")


@pytest.mark.full
def test_the_commands_of_import_and_export_bring_a_deleted_key_back(stage: Stage) -> None:
    for text in (
        "alias gossipnode='.venv/bin/python -m gossipnode'",
        "GOSSIP_DATA_DIR=/var/lib/gossipnode/one make run",
        "PORT=3002 make run",
        "gossipnode set config/limit 10",
        "GOSSIP_DATA_DIR=/var/lib/gossipnode/one gossipnode backup /var/backups/one",
    ):
        stage.perform(Command(text, ""))
    for command in commands("docs/operating/import-export.md"):
        restores = "--prefix config/" in command.text
        if restores:
            stage.perform(Command("gossipnode delete config/limit", ""))
        stage.perform(command)
        if restores:
            stage.perform(Command("gossipnode get config/limit", "10"))
    assert stage.nodes[1].client.read("config/limit").json["data"] == "10"


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_the_manuals_name_only_existing_variables(page: Path) -> None:
    named = set(re.findall(r"\b(?:GOSSIP|P2P|NODE)_[A-Z0-9_]+\b", page.read_text()))
    assert named - {variable.name for variable in VARIABLES} - OF_THE_COMMAND == set()


def test_the_manuals_name_only_existing_make_targets() -> None:
    targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    text = "".join(page.read_text() for page in PAGES if page.name != "CHANGELOG.md")
    assert set(re.findall(r"(?:`|\$ )make ([a-z-]*[a-z])[` \n]", text)) - set(targets) == set()
