"""Runs the examples of docs/faq.md, and those in other guides that its answers link to."""

import json
import re
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossip.stores.location import SQLITE_FILE
from tests.support.child_process import BackgroundProcess
from tests.support.docs.manual import Command, code_blocks, commands, python_files, section, text_of
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_ports
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE

pytestmark = pytest.mark.full

PAGE, STATE, TESTING = "docs/faq.md", "docs/django/state.md", "docs/django/testing.md"
COPY_KEYS, DELETE_KEYS, _STOP, VACUUM, _START, FIND_STAGING_KEYS = commands(PAGE)


class Site(ManualShell):
    """A shell in a new Django project that has the app installed and `DEBUG` off."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, GOSSIP_DATA_DIR=str(directory / "node"), **LONG_TIMEOUTS)
        self.install("python", [sys.executable])

    def create_project(self) -> None:
        self.run(Command("python -m django startproject shop ."))
        self.add_settings(*python_files("docs/django/install.md", "settings.py"))
        self.add_settings("DEBUG, ALLOWED_HOSTS = False, ['*']\n")

    def add_settings(self, code: str) -> None:
        with (self.directory / "shop" / "settings.py").open("a") as settings:
            settings.write(code)

    def start_worker(self) -> BackgroundProcess:
        worker = self.start("python manage.py rungossip --no-web")
        worker.wait_for("event=ready")
        return worker

    def python(self, code: str, prints: str = "") -> None:
        """Run code that uses `services` in Django's shell, and check what it prints."""
        program = shlex.quote(f"from gossip import services\n{code}")
        self.run(Command(f"python manage.py shell -v 0 -c {program}", prints))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Site(tmp_path) as site:
        site.create_project()
        yield site


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(free_ports(1)[0], tmp_path / "node", settings=LONG_TIMEOUTS) as node:
        yield node


@pytest.fixture
def shell(tmp_path: Path, node: NodeProcess) -> Iterator[ManualShell]:
    """A shell in which `gossipnode` and port 3001 lead to the `node` fixture."""
    with ManualShell(tmp_path, GOSSIP_URL=f"http://localhost:{node.port}") as shell:
        shell.ports = {"3001": node.port}
        shell.install("gossipnode", [sys.executable, "-m", "gossipnode"])
        yield shell


def json_lines(shell: ManualShell, command: str) -> list[dict]:
    done = shell.execute(command)
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def test_rename_example_moves_values_and_expiry_times(shell: ManualShell) -> None:
    shell.run(Command("gossipnode set old/banner old/text --ttl 900"))
    shell.run(Command("gossipnode set old/limit 10 --parse"))
    [banner] = json_lines(shell, "gossipnode list old/banner --json")

    shell.run(COPY_KEYS, errors=True)
    shell.run(DELETE_KEYS, errors=True)

    entries = json_lines(shell, "gossipnode list --json")
    assert {each["key"]: each["value"] for each in entries} == {
        "new/banner": "old/text",
        "new/limit": 10,
    }
    assert entries[0]["expiresAt"] == pytest.approx(banner["expiresAt"], abs=DEADLINE * 1000)
    assert "expiresAt" not in entries[1]


def test_staging_example_lists_only_writes_and_deletes_from_staging(
    tmp_path: Path, node: NodeProcess, shell: ManualShell
) -> None:
    shell.run(Command("gossipnode set flags/beta true --parse"))
    shell.run(Command("gossipnode set limit 10 --parse"))
    settings = LONG_TIMEOUTS | {"GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{node.port}/ws"}
    with NodeProcess(free_ports(1)[0], tmp_path / "staging", settings=settings) as staging:
        url = f"http://localhost:{staging.port}"
        for write in "delete flags/beta", "set flags/sale true --parse":
            shell.run(Command(f"gossipnode {write} --copies 2 --url {url}"), within=DEADLINE)
        members = json_lines(shell, "gossipnode members --json")
    [staging_id] = (each["nodeId"] for each in members if str(staging.port) in each["apiEndpoint"])
    shell.replacements = {"STAGING_ID": staging_id}

    shell.run(FIND_STAGING_KEYS)

    assert len(json_lines(shell, FIND_STAGING_KEYS.text)) == 2


def test_simulator_reports_documented_idle_traffic(site: Site) -> None:
    [paragraph] = (each for each in text_of(PAGE).split("\n\n") if "`gossipnode simulate " in each)
    [command] = re.findall(r"`(gossipnode simulate .*?)`", paragraph)
    [traffic] = re.findall(r"(\d+) bytes", paragraph)
    site.run(Command(f"python -m {command}", f"…frames and {traffic} bytes a second…"))


@pytest.mark.parametrize("with_redis", [False, True], ids=["without Redis", "with Redis"])
def test_defaults_script_keeps_changed_values_and_restores_deleted_keys(
    site: Site, request: pytest.FixtureRequest, with_redis: bool
) -> None:
    if with_redis:
        url = request.getfixturevalue("server").url
        site.add_settings(f"GOSSIP = {{'GOSSIP_REDIS_URL': {url!r}}}\n")
    [load] = re.findall(r"`(python [^`]*load_flags\.py)`", text_of(STATE))
    (site.directory / "load_flags.py").write_text(*python_files(STATE, "load_flags.py"))
    (site.directory / "flags.json").write_text('{"changed": true, "deleted": 2, "new": 3}')
    site.start_worker()
    site.python("services.set('changed', False)")
    site.python("services.set('deleted', 0); services.delete('deleted')")

    site.run(Command(load, "…"))

    site.python(
        "print({entry.key: entry.data for entry in services.entries()})",
        prints="{'changed': False, 'deleted': 2, 'new': 3}",
    )


def test_conditional_write_example_keeps_expiry(site: Site) -> None:
    typed = re.findall(r"^>>> (.*)$", section(STATE, "Make a key expire (TTL)"), re.MULTILINE)
    typed.insert(-1, "old = entry")
    # The expiry moves by the time between computing the `ttl` and storing the write.
    check = """
new = services.get(old.key)
print(new.value, abs(new.expires_at - old.expires_at) <= new.timestamp - old.timestamp + 2)
"""
    site.start_worker()
    site.python("\n".join([*typed, check]), prints="Back at noon True")


def test_frozen_clock_example_passes(site: Site) -> None:
    example = code_blocks(text_of(TESTING), "python", "from freezegun")
    (site.directory / "test_expiry.py").write_text(*example)
    # Create an empty config, so that pytest doesn't use this project's from a parent directory.
    (site.directory / "pytest.ini").touch()
    plugins = "-p pytest_django.plugin -p gossip.testing_plugin"
    run = f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 python -m pytest {plugins} --ds shop.settings"
    site.run(Command(run, "…1 passed…"))


def test_read_in_settings_raises_no_engine_although_node_runs(site: Site) -> None:
    site.start_worker()
    site.add_settings("from gossip import services\nSALE = services.get_value('flags/sale')\n")
    site.run(Command("python manage.py check", "…NoEngine…"), status=1, errors=True)


def test_vacuum_example_shrinks_database_and_keeps_keys(site: Site) -> None:
    database = site.directory / "node" / SQLITE_FILE
    site.replacements = {
        "runuser -u gossipnode -- /opt/gossipnode/.venv/bin/python": "python",
        "/var/lib/gossipnode": shlex.quote(str(database.parent)),
    }
    worker = site.start_worker()
    site.python(
        "for number in range(30): services.set(f'large/{number}', 'x' * 100_000)\n"
        "services.delete_prefix('large/'); services.set('kept', 1)"
    )
    assert worker.stop() == 0
    before = database.stat().st_size

    site.run(VACUUM)

    assert database.stat().st_size < before / 10
    site.start_worker()
    site.python("print([entry.key for entry in services.entries()])", prints="['kept']")
