"""Runs the README's commands for a node with Redis, and for a cluster of two machines."""

import os
import re
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.admin_browser import NAME, PASSWORD, Browser
from tests.support.child_process import ROOT, run_command
from tests.support.long_timeouts import LONG_TIMEOUTS
from tests.support.manual import Command, console_blocks
from tests.support.manual_shell import ManualShell
from tests.support.network_namespace import (
    Machine,
    add_switch,
    in_own_network,
    skip_without_own_network,
)
from tests.support.node_process import NodeProcess
from tests.support.ports import free_ports
from tests.support.redis_server import valkey
from tests.support.system import program
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

CHECKOUT = "manage.py", "gossip", "gossipnode", "tests", "pyproject.toml", "*.txt"


class Terminal(ManualShell):
    """A shell in a new checkout, which is also its home directory."""

    def __init__(self, directory, **variables):
        directory.mkdir()
        for pattern in CHECKOUT:
            for path in ROOT.glob(pattern):
                (directory / path.name).symlink_to(path)
        super().__init__(directory, **variables)
        self.log = directory / "servers.log"
        self.log.touch()
        # pytest shows this if the test has failed.
        self.callback(lambda: sys.stdout.write(self.log.read_text()))

    def type(self, block):
        """Run the commands. Servers run in the background, and requests are repeated."""
        for command in block:
            if re.search("daphne|rungossip", command.text):
                self.execute(f"{command.text.removesuffix('&')} >> servers.log 2>&1 &")
            else:
                within = DEADLINE if command.text.startswith("curl") else 0
                self.run(command._replace(shown=command.shown or "…"), within=within)


def test_readme_deploys_daphne_worker_and_redis_in_new_virtual_environment(tmp_path):
    deploy, test = console_blocks("README.md", "Run it with Daphne, a worker and Redis")
    port, peer_port = free_ports(2)
    variables = {"PORT": str(port), "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
    with valkey() as redis, Terminal(tmp_path / "checkout", **variables) as terminal:
        terminal.ports = {"3001": port, "6379": redis.port}
        terminal.replacements = {
            "createsuperuser": f"createsuperuser --noinput --username {NAME} --email a@example.org",
            # The whole quick suite has its own run.
            "pytest": "pytest tests/gossip/core/test_rounds.py",
        }
        terminal.install("python3", [sys.executable])
        # This is the node of the quick start, which the reader stops first.
        with NodeProcess(port, terminal.directory / "data" / str(port)) as node:
            node.client.set("banner", "Back soon")
            assert node.stop() == 0

        terminal.type(deploy)
        eventually(lambda: "event=running_as_worker" in terminal.log.read_text())
        eventually(lambda: redis.call("EXISTS", "{gossip}:place"))
        settings = LONG_TIMEOUTS | {"GOSSIP_BOOTSTRAP_PEERS": node.url}
        with (
            NodeProcess(peer_port, tmp_path / "peer", settings=settings) as peer,
            closing(Browser(node)) as browser,
        ):
            eventually(lambda: peer.client.data() == {"banner": "Back soon"})
            links = re.findall(r'href="([^"]*)">(\w+)<', browser.log_in().text)
            pages = {title: path for path, title in links}
            assert "banner" in browser.get(pages["Entries"])
            assert f"localhost:{peer_port}" in browser.get(pages["Members"])

        terminal.execute("unset PORT GOSSIP_REDIS_URL")
        terminal.type(test)


def test_readme_connects_two_machines_and_rejects_remote_clients(tmp_path):
    skip_without_own_network()
    program("curl")
    in_own_network(lambda: connect_two_machines(tmp_path))


def connect_two_machines(tmp_path):
    shared, start_first, start_second, write, read = console_blocks(
        "README.md", "Connect two machines"
    )
    add_switch("10.0.0.3")
    with ExitStack() as stack:

        def open_terminal(address):
            home = tmp_path / address
            machine = stack.enter_context(Machine(address))
            terminal = stack.enter_context(machine.run(lambda: Terminal(home, HOME=str(home))))
            terminal.execute(f"PATH={Path(sys.executable).parent}{os.pathsep}$PATH")
            terminal.type(shared)
            return terminal

        first, second = open_terminal("10.0.0.1"), open_terminal("10.0.0.2")
        # The machines have no SSH server.
        first.install("scp", ["cp"])
        first.replacements = {" 10.0.0.2:": f" {second.directory}"}
        first.type(start_first)
        second.type(start_second)
        first.type(write)
        second.type(read)

        second.type([Command("curl localhost:3001/gossip/peers", '…"encryption":"keys"…')])
        for address in "10.0.0.1", "10.0.0.2":
            url = f"http://{address}:3001/gossip/data/greeting"
            assert '"reason":"forbidden"' in run_command(["curl", "--noproxy", "*", url]).stdout
