"""Runs Daphne, a worker and Redis on two machines, with the node.env that `make install` writes.

The test takes the place of systemd. It runs each unit's command with that unit's variables, but
without its user and its sandbox.
"""

import re
import signal
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import httpx2
import pytest
from websockets.sync.client import connect

from tests.integration.deployment.installer_sandbox import SETTINGS, sandbox
from tests.integration.deployment.strangers import READS, assert_cannot_join
from tests.integration.deployment.systemd_units import FILES, assignments, load_unit
from tests.support.child_process import (
    ROOT,
    BackgroundProcess,
    clean_environment,
    run_command,
    run_python,
)
from tests.support.clients.admin_browser import SUPERUSER, Browser
from tests.support.clients.node_client import Client, Peer
from tests.support.network.network_namespace import (
    Machine,
    add_switch,
    in_own_network,
    skip_without_own_network,
)
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.redis_server import Valkey
from tests.support.system import program
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

DAPHNE, WORKER = "gossipnode-daphne@3001", "gossipnode-worker@1"
SHIPPED = (FILES / "node.env").read_text()


class Server(ExitStack):
    """A machine on which the node is installed, with its own Redis server on port 6379."""

    def __init__(self, number, directory, node_env):
        super().__init__()
        self.address = f"10.0.0.{number}"
        self.run = self.enter_context(Machine(self.address)).run
        self.directory = directory / self.address
        # systemd creates the `StateDirectory` before it starts a unit.
        (self.directory / "state").mkdir(mode=0o700, parents=True)
        self.paths = {
            "/opt/gossipnode/.venv/bin": str(Path(sys.executable).parent),
            "/opt/gossipnode": str(ROOT),
            "/var/lib/gossipnode": str(self.directory / "state"),
            "/etc/gossipnode/cluster.keys": str(directory / "cluster.keys"),
            "/etc/gossipnode/tokens.toml": str(self.directory / "tokens.toml"),
            "unix:///run/gossipnode/redis.sock": "redis://localhost:6379/0",
        }
        self.node_env = self.localize(node_env)
        (self.directory / "tokens.toml").touch()
        self.client = Client(3001)
        self.client.token = assignments(node_env).get("GOSSIP_API_TOKENS", "")
        self.processes = {}
        self.redis = Valkey(self.directory)
        self.redis.port = 6379
        self.callback(self.redis.kill)

    def localize(self, text):
        return re.sub("|".join(map(re.escape, self.paths)), lambda it: self.paths[it[0]], text)

    def start(self, name):
        command, variables = load_unit(name, self.node_env)
        command = [self.localize(word) for word in command]
        env = clean_environment(**{key: self.localize(text) for key, text in variables.items()})
        process = self.run(lambda: BackgroundProcess(command, env=env, umask=0o077))
        self.processes[name] = self.enter_context(process)

    def ask(self, question):
        """Call `question` with a local client, until the node returns a true answer."""

        def attempt():
            for name, process in self.processes.items():
                if process.child.poll() is not None:
                    pytest.fail(f"{name} has exited:\n{process.text}")
            try:
                return question(self.client)
            except OSError:
                return None

        return self.run(lambda: eventually(attempt))

    def create_admin_user(self):
        variables = load_unit(WORKER, self.node_env).variables | SUPERUSER
        env = clean_environment(**{key: self.localize(text) for key, text in variables.items()})
        command = "manage.py", "createsuperuser", "--noinput", "--email", ""
        self.run(lambda: run_python(*command, env=env))

    def public_ports(self):
        """Return the addresses on which this machine listens, except for loopback addresses."""
        sockets = self.run(lambda: run_command(["ss", "-Hltun"])).stdout.splitlines()
        addresses = {line.split()[4] for line in sockets}
        return {each for each in addresses if not each.startswith(("127.", "[::1]"))}


def installed_node_env(machine, address):
    machine.reset()
    machine.run(f"make install ADDRESS={address} PEERS=10.0.0.1,10.0.0.2 KEYS=/run/cluster.keys")
    return machine.path(SETTINGS).read_text()


def test_installed_settings_build_closed_cluster_that_survives_restart_of_each_process(tmp_path):
    with sandbox() as machine:
        files = [installed_node_env(machine, f"10.0.0.{number}") for number in (1, 2)]
    in_own_network(lambda: run_cluster(tmp_path, *files))


def run_cluster(directory, first_env, second_env):
    add_switch("10.0.0.9")
    with_key(directory)
    with (
        Server(1, directory, first_env) as first,
        Server(2, directory, second_env) as second,
        closing(Browser(NodeProcess(3001, directory / "unused"))) as browser,
    ):
        start_cluster(first, second)
        first.create_admin_user()
        first.run(browser.log_in)
        assert "10.0.0.2" in first.run(lambda: browser.get("/admin/gossip/peerrow/"))
        for server in first, second:
            assert_closed(server)
            assert server.ask(Client.data) == {"banner": "Back soon"}

        for number in signal.SIGTERM, signal.SIGKILL:
            for name in DAPHNE, WORKER:
                assert first.processes.pop(name).stop(number) in {0, -signal.SIGKILL}
                write(second, f"during/{name}/{number.name}")
                first.start(name)
                assert_replicates(first, second, f"after/{name}/{number.name}")
        first.redis.kill()
        write(first, "during/redis")
        first.run(first.redis.start)
        assert_replicates(first, second, "after/redis")
        # The login has survived all the restarts.
        assert "banner" in first.run(lambda: browser.get("/admin/gossip/entryrow/"))
        assert_closed(first)

        # A machine that shuts down stops both units at the same time. That must not look like a
        # crash to the other node.
        for process in first.processes.values():
            process.child.terminate()
        assert [process.wait() for process in first.processes.values()] == [0, 0]
        second.ask(lambda client: list(client.statuses().values()) == ["inactive"])


def start_cluster(first, second):
    """Start the processes in opposite orders on the two machines, and write a key."""
    first.run(first.redis.start)
    first.start(DAPHNE)
    first.ask(lambda client: client.get("/healthz"))
    first.start(WORKER)
    second.start(WORKER)
    second.start(DAPHNE)
    second.run(second.redis.start)
    for server in first, second:
        server.ask(Client.is_ready)
    first.ask(lambda client: client.post("banner", "Back soon").status == 201)


def write(server, key):
    server.ask(lambda client: client.post(key, server.address).status == 201)


def assert_replicates(first, second, prefix):
    """Assert that both nodes accept a write, end up with the same data, and are healthy."""
    for server in first, second:
        write(server, f"{prefix}/{server.address}")
    for server in first, second:
        server.ask(lambda client: len(client.data(prefix)) == 2)
        server.ask(lambda client: client.health()["status"] == "healthy")
        server.ask(lambda client: client.health()["reasons"] == [])
    eventually(lambda: first.ask(Client.data) == second.ask(Client.data))


def assert_closed(server):
    """Assert that a machine outside the cluster can't read, write, log in or join."""
    assert server.public_ports() == {"0.0.0.0:3001"}
    url = f"http://{server.address}:3001"
    with httpx2.Client(base_url=url, trust_env=False, timeout=DEADLINE) as stranger:
        assert stranger.get("/readyz").status_code == 200
        paths = *READS, "/metrics"
        assert {path: stranger.get(path).status_code for path in paths} == dict.fromkeys(paths, 401)
        assert stranger.get("/admin/login/").status_code == 403
        assert stranger.post("/gossip/data", json={"key": "k", "value": 1}).status_code == 401
        assert stranger.delete("/gossip/data/banner").status_code == 401
    with connect(f"ws://{server.address}:3001/ws", proxy=None, open_timeout=DEADLINE) as connection:
        assert_cannot_join(Peer(connection, "stranger"))


@pytest.mark.parametrize(
    ("line", "public"), [("", set()), ("HOST=''", set()), ("HOST='::'", {"*:3001"})]
)
def test_units_start_with_shipped_node_env_and_listen_on_host(tmp_path, line, public):
    skip_without_own_network()
    program("ss")
    node_env = SHIPPED.replace("#GOSSIP_REDIS_URL", "GOSSIP_REDIS_URL") + line

    def run():
        add_switch("10.0.0.9")
        with_key(tmp_path)
        with Server(1, tmp_path, node_env) as server:
            server.run(server.redis.start)
            server.start(DAPHNE)
            server.start(WORKER)
            server.ask(Client.is_ready)
            assert server.public_ports() == public
            assert server.ask(lambda client: client.get("/gossip/data")).status == 403

    in_own_network(run)
