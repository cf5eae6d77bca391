"""Follows docs/django/serve.md on two machines, each simulated by a directory and ports."""

import os
import re
import shlex
import shutil
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.child_process import ROOT, BackgroundProcess
from tests.support.clients.node_client import Client
from tests.support.clients.raw_sockets import listens
from tests.support.docs.manual import (
    Command,
    code_blocks,
    commands,
    console_blocks,
    python_files,
    text_of,
)
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_ports
from tests.support.nodes.installed_cluster import InstalledCluster
from tests.support.waiting import DEADLINE, eventually

PAGE = "docs/django/serve.md"
JOIN = "Join an installed cluster"
UNIT, BESIDE_INSTALLED = code_blocks(text_of(PAGE), "ini")
PRODUCTION, PRODUCTION_OF_JOIN = python_files(PAGE, "production.py")
SERVICE = dict(re.findall(r"^(\w+)=(.*)$", UNIT, re.MULTILINE))
ENVIRONMENT = " ".join(re.findall(r"^Environment=(.*)$", UNIT, re.MULTILINE))
(SETTINGS,) = set(re.findall(r"`(DJANGO_SETTINGS_MODULE=.*?)`", text_of(PAGE)))
ON_THE_LAPTOP = "from gossip import services; services.set('flags/sale', True)"
GOSSIPNODE = shlex.join([sys.executable, "-c", "from gossipnode.cli.main import main; main()"])


class Machine:
    """A simulated machine with a new Django project, set up as docs/django/serve.md describes."""

    node: BackgroundProcess
    gunicorn: BackgroundProcess

    def __init__(self, root: Path, address: str, ports: dict[str, int], stack: ExitStack) -> None:
        self._root, self._address, self._ports = root, address, ports
        self.directory = Path(self.local(SERVICE["WorkingDirectory"]))
        self.state = Path(self.local(f"/var/lib/{SERVICE['StateDirectory']}"))
        self.api = Client(ports[address])
        self.directory.mkdir(parents=True)
        url = f"http://127.0.0.1:{ports[address]}"
        self.shell = stack.enter_context(ManualShell(self.directory, GOSSIP_URL=url))
        self.run(Command(".venv/bin/python -m django startproject shop ."))
        shop = self.directory / "shop"
        with (shop / "settings.py").open("a") as settings:
            settings.write(*python_files("docs/django/install.md", "settings.py"))
            settings.flush()
            # Write a value in development mode first, to simulate a deployment that includes the
            # development data directory.
            self.run(Command(f'.venv/bin/python manage.py shell -c "{ON_THE_LAPTOP}"'))
            settings.write("DEBUG, ALLOWED_HOSTS = False, ['*']\n")
        (shop / "production.py").write_text(self.local(PRODUCTION))
        with (shop / "urls.py").open("a") as urls:
            urls.write(*python_files("docs/django/install.md", "urls.py"))

    def local(self, text: str) -> str:
        for address, port in self._ports.items():
            text = text.replace(f"{address}:3001", f"127.0.0.1:{port}")
        text = text.replace("PORT=3001", f"PORT={self._ports[self._address]}")
        text = text.replace("0.0.0.0", "127.0.0.1").replace(".venv/bin/gossipnode", GOSSIPNODE)
        text = re.sub(r"\S*\.venv/bin/python", lambda _: shlex.quote(sys.executable), text)
        return re.sub(r"/srv/|/var/lib/", lambda found: f"{self._root}{found[0]}", text)

    def run(self, command: Command, within: float = 0) -> None:
        """Run a command, and check its output if the page shows any."""
        self.shell.run(Command(self.local(command.text), command.shown or "…"), within=within)

    def start_node(self, environment: str = ENVIRONMENT) -> None:
        """Start the node as systemd would, using the unit file from the manual."""
        self.state.mkdir(int(SERVICE["StateDirectoryMode"], 8), parents=True, exist_ok=True)
        variables = self.local(environment.replace("10.0.0.1", self._address))
        self.node = self.shell.start(f"{variables} {self.local(SERVICE['ExecStart'])}")
        eventually(lambda: listens(self._ports[self._address]))

    def start_gunicorn(self, port: int, variables: str = SETTINGS) -> None:
        self.gunicorn = self.shell.start(
            self.local(f"{variables} .venv/bin/python -m gunicorn -b 127.0.0.1:{port} shop.wsgi")
        )
        self.gunicorn.wait_for("Booting worker")
        self._site = Client(port)

    def page(self) -> str | int:
        answer = self._site.get("/")
        return answer.body.decode() if answer.status == 200 else answer.status


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[list[Machine]]:
    ports = dict(zip(("10.0.0.1", "10.0.0.2"), free_ports(2), strict=True))
    with ExitStack() as stack:
        yield [Machine(tmp_path / address, address, ports, stack) for address in ports]


@pytest.mark.full
def test_two_machine_guide_replicates_flag_and_serves_it_while_nodes_are_down(
    machines: list[Machine],
) -> None:
    first, second = machines
    make_key, copy_key, start, check, switch = commands(PAGE)[:5]
    first.run(Command(f"(export {SETTINGS}; {make_key.text})", make_key.shown))
    *_, file, target = copy_key.text.split()
    shutil.copy(first.directory / file, second.local(target.removeprefix("10.0.0.2:")))
    assert f"/{start.text.split()[-1]}.service\n" in UNIT
    assert SERVICE["Restart"] == "always"
    for machine, port in zip(machines, free_ports(2), strict=True):
        machine.start_node()
        machine.start_gunicorn(port)
    for machine in machines:
        machine.run(check, within=60)
    assert first.page() == second.page() == "Welcome"
    first.run(Command(switch.text.replace("true", "false")))
    assert first.page() == "Welcome"
    first.run(switch)
    assert first.page() == "Sale!"
    eventually(lambda: second.page() == "Sale!")

    # Both nodes stop, and the second machine loses its disk.
    for machine in machines:
        assert machine.node.stop() == 0
        assert machine.page() == "Sale!"
        machine.gunicorn.wait_for("node_missing")
        assert "worker_failing" not in machine.gunicorn.text
    shutil.rmtree(second.state)
    assert second.page() == 500
    second.start_node()
    eventually(lambda: "This node keeps waiting" in str(second.api.health()))
    assert (second.page(), second.api.is_ready()) == (500, False)
    first.start_node()
    eventually(lambda: second.page() == "Sale!")


@pytest.mark.full
def test_single_machine_guide_needs_only_data_directory_and_worker(machines: list[Machine]) -> None:
    machine = machines[0]
    [(variable, worker)] = re.findall(r"^export (\S+)\n(.*) &$", text_of(PAGE), re.MULTILINE)
    machine.shell.start(machine.local(f"{variable} .venv/bin/{worker}"))
    machine.start_gunicorn(free_ports(1)[0], variable)
    eventually(lambda: machine.page() == "Welcome")
    write = Command(f'{variable} .venv/bin/python manage.py shell -c "{ON_THE_LAPTOP}"')
    machine.run(write)
    assert machine.page() == "Sale!"


@pytest.mark.full
def test_site_node_joins_installed_cluster_only_with_same_cluster_name(tmp_path: Path) -> None:
    [copy_key], [start, check] = console_blocks(PAGE, JOIN)
    port, site_port = free_ports(2)
    with ExitStack() as stack:
        cluster = stack.enter_context(InstalledCluster(tmp_path / "cluster"))
        root = stack.enter_context(ManualShell(tmp_path, **cluster.variables_of_root))
        root.install("gossipnode", [sys.executable, "-m", "gossipnode"])
        site = Machine(tmp_path / "site", "10.0.0.1", {"10.0.0.1": port}, stack)
        site.run(Command(cluster.local(copy_key.text).replace("-o shop", f"-o {os.geteuid()}")))
        assert f"/{start.text.split()[-1]}.service\n" in UNIT
        # `Machine` replaces port 3001 with its own.
        line = BESIDE_INSTALLED.strip().removeprefix("Environment=").replace("3002", "3001")
        settings = site.local(cluster.local(PRODUCTION_OF_JOIN))
        production = site.directory / "shop" / "production.py"

        production.write_text(f"{settings}GOSSIP['GOSSIP_CLUSTER'] = 'production'\n")
        site.start_node(f"{SETTINGS} {line}")
        site.node.wait_for("GOSSIP_CLUSTER")
        assert not site.api.is_ready()
        assert site.node.stop() == 0

        production.write_text(settings)
        site.start_node(f"{SETTINGS} {line}")
        root.run(check, within=DEADLINE)
        site.start_gunicorn(site_port)
        eventually(lambda: site.page() == "Welcome")
        root.run(Command("gossipnode set --parse flags/sale true"))
        eventually(lambda: site.page() == "Sale!")
        write = "from gossip import services; services.set('shop/orders', 12)"
        site.run(Command(f'{SETTINGS} .venv/bin/python manage.py shell -c "{write}"'))
        root.run(Command("gossipnode get shop/orders", "12"), within=DEADLINE)


@pytest.mark.full
def test_build_commands_need_no_node_and_create_no_data_directory(machines: list[Machine]) -> None:
    machine = machines[0]
    with (machine.directory / "shop" / "production.py").open("a") as settings:
        settings.write("STATIC_ROOT = BASE_DIR / 'static'\n")
    for command in "collectstatic --noinput", "check", "migrate":
        machine.run(Command(f"{SETTINGS} .venv/bin/python manage.py {command}"))
    assert not machine.state.exists()


@pytest.mark.parametrize("name", ["state.md", "signals.md", "consumers.md", "pages.md"])
def test_guide_code_blocks_match_example_project(name: str) -> None:
    """The project contains each block of Python in the guide word for word."""
    site = ROOT / "docs" / "example"
    sources = "\n".join(path.read_text() for path in site.rglob("*.py"))
    blocks = code_blocks(text_of(f"docs/django/{name}"), "python")
    # Skip blocks that start with a file name. They are for the reader's own project, and aren't
    # quoted from the example.
    shown = [block for block in blocks if not re.match(r"# \w+\.py\n", block)]
    assert shown
    for block in shown:
        assert block in sources, block
