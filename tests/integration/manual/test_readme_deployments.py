"""Follows the README and then docs/two-machines.md in one checkout, as a new user does."""

import os
import re
import shutil
import signal
import sys
from contextlib import ExitStack, closing

import pytest

from tests.support.child_process import ROOT, run_command
from tests.support.clients.admin_browser import NAME, PASSWORD, Browser
from tests.support.clients.node_client import Client
from tests.support.clients.terminal import OnTerminal
from tests.support.docs.manual import Command, code_blocks, console_blocks, text_of
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.network_namespace import (
    Machine,
    add_switch,
    in_own_network,
    skip_without_own_network,
)
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.redis_server import valkey
from tests.support.sites.temporary_projects import append_to_files
from tests.support.system import program
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

CHECKOUT = "manage.py", "gossip", "gossipnode", "tests", "pyproject.toml", "*.txt"
SERVER = re.compile(r"make run|rungossip|daphne")
# A busy machine can delay a node's first download enough for the node to report it.
CATCHING_UP = re.compile(r"\[health: (catching-up|starting)\]")


class Terminal(ManualShell):
    """A shell that runs servers in the foreground, so it can run only one at a time."""

    def __init__(self, computer):
        directory = computer.home / f"terminal{len(computer.terminals)}"
        directory.mkdir()
        variables = {"HOME": str(computer.home), "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
        super().__init__(directory, cwd=computer.checkout, **variables)
        self.checkout = computer.checkout
        self.server = None
        self.servers = []
        self.replacements = {
            "createsuperuser": f"createsuperuser --noinput --username {NAME} --email a@example.org",
            # The whole quick suite has its own run.
            "pytest": "pytest tests/gossip/core/test_rounds.py",
        }
        self.install("python3", [sys.executable])

    def type(self, block):
        """Run the commands. Wait until a server has started, and repeat a request that fails."""
        for command in block:
            assert self.server is None, f"a server is running, so can't type {command.text}"
            if SERVER.search(command.text):
                self.serve(command.text)
            else:
                within = DEADLINE if command.text.startswith("curl") else 0
                self.run(command._replace(shown=command.shown or "…"), within=within)

    def exported(self):
        """Return the variables that a command in this terminal would inherit."""
        variables = self.execute("env -0").stdout.split("\0")[:-1]
        return dict(each.split("=", 1) for each in variables)

    def serve(self, text):
        environment = self.exported()
        command = ["bash", "-c", f"exec env {self.localize(text)}"]
        self.server = self.enter_context(OnTerminal(command, cwd=self.checkout, env=environment))
        self.servers.append(self.server)
        self.server.wait_for("Status page:" if "daphne" in text else "Ready.")

    def press_ctrl_c(self):
        os.killpg(self.server.child.pid, signal.SIGINT)
        self.server.wait()
        self.server = None


class Computer(ExitStack):
    """A machine with a home directory, which contains the checkout."""

    def __init__(self, address, directory):
        super().__init__()
        self.home = directory / address
        self.checkout = self.home / "checkout"
        self.terminals = []
        self.run = self.enter_context(Machine(address)).run

    def open_terminal(self):
        self.terminals.append(self.enter_context(Terminal(self)))
        return self.terminals[-1]

    def warnings(self):
        """Return the warnings and errors that any server has printed in any terminal."""
        return [
            line
            for terminal in self.terminals
            for server in terminal.servers
            for line in server.text.splitlines()
            if re.search("WARNING|ERROR|Traceback", line) and not CATCHING_UP.search(line)
        ]


def test_readme_from_top_to_bottom_ends_with_healthy_nodes_and_no_warnings(tmp_path):
    skip_without_own_network()
    program("curl")
    checkout = tmp_path / "10.0.0.1" / "checkout"
    checkout.mkdir(parents=True)
    for pattern in CHECKOUT:
        for path in ROOT.glob(pattern):
            (checkout / path.name).symlink_to(path)
    # `make` locks this file while it installs, so a link would block the real checkout.
    shutil.copy(ROOT / "Makefile", checkout)
    # The machines can't reach a package index. Install what `make test` and `make run` would.
    make = [program("make"), f"PYTHON={sys.executable}", "venv-dev", "venv-runtime"]
    run_command(make, cwd=checkout, timeout=900)
    in_own_network(lambda: follow_readme(tmp_path))


def follow_readme(directory):
    add_switch("10.0.0.3")
    with Computer("10.0.0.1", directory) as first, Computer("10.0.0.2", directory) as second:
        first.run(lambda: follow_quick_start(first))
        first.run(lambda: deploy_with_redis(first))
        first.run(lambda: use_in_django_site(first))
        # The worst checkout for the second machine is a copy, which has the first one's nodes.
        shutil.copytree(first.checkout, second.checkout, True, shutil.ignore_patterns(".venv"))
        (second.checkout / ".venv").symlink_to(first.checkout / ".venv")
        connect_two_machines(first, second)
        assert first.warnings() + second.warnings() == []


def follow_quick_start(computer):
    start_first, start_second, write_and_read = console_blocks("README.md", "Quick start")
    first, second, third = (computer.open_terminal() for _ in range(3))
    first.type(command for command in start_first if command.text != "make test")
    second.type(start_second)
    third.type(write_and_read)
    for path in re.findall(r"`GET (\S+)`", text_of("README.md")):
        assert Client(3002).get(path.replace(":key", "banner")).status == 200
    second.press_ctrl_c()
    first.press_ctrl_c()


def deploy_with_redis(computer):
    start_worker, start_daphne, reset, run_tests = console_blocks(
        "README.md", "Run it with Daphne, a worker and Redis"
    )
    worker, daphne, _ = computer.terminals
    node = NodeProcess(3001, computer.home / "unused")
    with valkey() as redis, closing(Browser(node)) as browser:
        worker.ports = daphne.ports = {"6379": redis.port}
        worker.type(start_worker)
        daphne.type(start_daphne)
        eventually(lambda: node.client.data() == {"banner": "Back soon"})
        assert redis.call("EXISTS", "{gossip}:place")
        eventually(lambda: node.client.get("/gossip/health").json["health"]["reasons"] == [])

        links = re.findall(r'href="([^"]*)">(\w+)<', browser.log_in().text)
        pages = {title: path for path, title in links}
        assert "banner" in browser.get(pages["Entries"])
        assert "localhost:3001" in browser.get(pages["Members"])
        daphne.press_ctrl_c()
        worker.press_ctrl_c()
        follow_no_worker_message(worker, daphne, start_daphne[-1])
    for terminal in worker, daphne:
        terminal.type(reset)
        assert "GOSSIP_REDIS_URL" not in terminal.exported(), "later commands would use Redis"
    worker.type(run_tests)


def follow_no_worker_message(worker, daphne, start_daphne):
    """Start only Daphne, and type the command that a rejected write suggests."""
    client = Client(3001)
    daphne.type([start_daphne])
    # This Daphne is right to warn that it has no worker, so leave it out of `warnings()`.
    daphne.servers.remove(daphne.server)
    rejected = client.post("banner", "Open again")
    assert rejected.status == 503
    [suggested] = re.findall(r"No worker .*`(.+)`", rejected.json["message"])
    worker.type([Command(suggested)])
    eventually(lambda: client.set("banner", "Open again"))
    # A worker that didn't inherit the Redis URL wouldn't hold the lease in Redis.
    assert f':{worker.server.child.pid}"}}' in eventually(lambda: worker_info(client))
    daphne.press_ctrl_c()
    worker.press_ctrl_c()


def worker_info(client):
    return "".join(re.findall(r"(?m)^gossip_worker_info.*", client.get("/metrics").body.decode()))


def use_in_django_site(computer):
    """Follow the example for a Django site in Daphne's terminal, with whatever it has exported."""
    terminal, site, readme = computer.terminals[1], computer.home / "shop", text_of("README.md")
    # The terminal's `PYTHONPATH` replaces `pip install`, which needs a package index.
    terminal.type([Command("cd ~ && django-admin startproject shop && cd shop")])
    append_to_files(site / "shop", {"settings.py": 'INSTALLED_APPS += ["gossip"]\n'})
    [session] = code_blocks(readme, "pycon")
    (site / "session.txt").write_text(session)
    check = "import doctest; print(doctest.testfile('session.txt', module_relative=False))"
    terminal.run(Command(f'python manage.py shell -c "{check}"', "…failed=0, attempted=3)"))


def connect_two_machines(first, second):
    page = "docs/two-machines.md"
    [configure] = console_blocks(page, "Configure both machines")
    start_first, start_second, check_health = console_blocks(page, "Start the nodes")
    # Reuse the worker's and Daphne's terminals, with any variables that the reader has exported.
    here, there = first.terminals[0], second.run(second.open_terminal)
    # The machines have no SSH server.
    here.install("scp", ["cp"])
    here.replacements[" 10.0.0.2:"] = f" {second.home}"
    first.run(lambda: here.type(configure + start_first))
    second.run(lambda: there.type(configure + start_second))

    assert '"status":"healthy"' in check_health[0].shown
    encrypted = Command("curl localhost:3001/gossip/peers", '…"encryption":"keys"…')
    terminals = {"first": first.terminals[1], "second": second.run(second.open_terminal)}
    for terminal in terminals.values():
        terminal.type([*check_health, encrypted])
    # The specification's `curl` has no credentials.
    for key, terminal in terminals.items():
        write = f"""curl -X POST http://localhost:3001/gossip/data \
            -H 'Content-Type: application/json' -d '{{"key": "{key}", "value": "Hello"}}'"""
        terminal.run(Command(write, '{"success":true,…'))
    for computer in first, second:
        computer.run(
            lambda: eventually(lambda: Client(3001).data() == dict.fromkeys(terminals, "Hello"))
        )
    for address in "10.0.0.1", "10.0.0.2":
        url = f"http://{address}:3001/gossip/data"
        assert '"reason":"forbidden"' in run_command(["curl", "--noproxy", "*", url]).stdout
