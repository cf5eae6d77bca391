"""Boots hosts with real systemd, and uses them as an operator would."""

import json
import os
import shlex
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.support.child_process import ROOT, run_command
from tests.support.waiting import eventually

HOSTS = ROOT / "build" / "hosts" / os.environ.get("DEBIAN", "bookworm")
RELEASE = "f908a8d4"
"""The commit of 0.15.0, whose installations need no tokens."""
LAYOUTS = "split", "single"
UNITS = {
    "split": ["gossipnode-worker@1", "gossipnode-daphne@3001", "gossipnode-redis"],
    "single": ["gossipnode"],
}
PACKAGES = "$(cat constraints.txt requirements.txt | cksum | cut -d ' ' -f 1).venv"
"""Shell code for the name of the archive that has a checkout's virtual environment."""
KEYS = "/shared/cluster.keys"
SETTINGS = "/etc/gossipnode/node.env"
TOKENS = "/etc/gossipnode/tokens.toml"
READY = "The node is ready.\n"
LOCAL = "http://localhost:3001"
PUT = "-X PUT -H 'Content-Type: application/json' -d 1"
REFUSED = {401, 403}


class Answer(NamedTuple):
    status: int
    """The HTTP status, or 0 if the server didn't answer."""
    body: str


class Host:
    def __init__(self, network, number, layout):
        self.network, self.number, self.layout = network, number, layout
        self.address = f"10.0.0.{number}"
        self.url = f"http://{self.address}:3001"

    def __repr__(self):
        return f"<{self.layout} node{self.number} of {self.network.name}>"

    def run(self, script, status=0, user="root"):
        """Run a script in the checkout, and return its output and errors."""
        script = f"exec 2>&1; [ ! -d /opt/gossipnode ] || cd /opt/gossipnode; {script}"
        shell = ["runuser", "-u", user, "--"] * (user != "root") + ["sh", "-ec", script]
        return hosts_sh(self.network, "run", self.number, *shell, status=status).stdout

    def reboot(self):
        hosts_sh(self.network, "reboot", self.number)

    def install(self, peers, options=f"KEYS={KEYS}", status=0):
        """Run `make install` with the arguments of a first installation."""
        addresses = ",".join(peer.address for peer in peers)
        layout = "LAYOUT=single" if self.layout == "single" else ""
        command = f"make install ADDRESS={self.address} PEERS={addresses} {layout} {options}"
        return self.run(command, status)

    def install_release(self, peers):
        """Install 0.15.0, which needs D-Bus."""
        self.run(f"apt-get install dbus; systemctl start dbus; git checkout --quiet {RELEASE}")
        self.reuse_packages()
        self.install(peers)

    def install_alone(self):
        self.reuse_packages()
        assert self.install([self]).endswith(READY)
        self.run("gossipnode set kept yes")

    def show(self, name, unit="gossipnode"):
        """Return a property of a unit."""
        return self.run(f"systemctl show --value --property {name} {unit}").strip()

    def pids(self):
        """Return the ID of the main process of each of the layout's units."""
        return {unit: self.show("MainPID", unit) for unit in UNITS[self.layout]}

    def assert_serves(self):
        """Assert, without waiting, that the node accepts a write and that systemd knows it."""
        assert self.write("served")
        assert self.show("ActiveState") == "active"

    def assert_recovers(self):
        eventually(lambda: self.show("ActiveState") == "active" and self.write("recovered"))

    def assert_stopped(self):
        assert self.run("ps -o args= -u gossipnode", None) == ""

    @contextmanager
    def setting(self, line):
        """Add a line to `node.env` for a while, without restarting the node."""
        self.run(f"echo {shlex.quote(line)} >> {SETTINGS}")
        try:
            yield
        finally:
            self.run(f"sed -i '$d' {SETTINGS}")

    @contextmanager
    def other_node(self):
        """Run the quick start's node on port 3001 for a while."""
        self.run("""
            systemd-run --collect --unit other --same-dir -E GOSSIP_DATA_DIR=/root/other \\
                .venv/bin/python manage.py rungossip
        """)
        try:
            eventually(lambda: self.request(f"{LOCAL}/readyz").status == 200)
            yield
        finally:
            self.run("systemctl stop other")

    def drop_in(self, unit, line):
        directory = f"/etc/systemd/system/{unit}.service.d"
        self.run(f"mkdir -p {directory}; printf '[Service]\\n{line}\\n' > {directory}/own.conf")
        self.run("systemctl daemon-reload")

    def file_limit(self, unit):
        """Return the number of files that a unit's running process may open."""
        limits = self.run(f"grep 'open files' /proc/{self.show('MainPID', unit)}/limits")
        return int(limits.split()[3])

    def reuse_packages(self):
        """Unpack the virtual environment of the `boot` fixture, which is faster than pip."""
        self.run(f"tar -xf /wheels/{PACKAGES}")

    def grant(self, arguments):
        """Run `gossipnode grant`, and return the token."""
        return self.run(f'token=$(gossipnode grant {arguments}); echo "$token"').split()[-1]

    def copy_tokens(self, others):
        self.run(f"cp {TOKENS} /shared/copied.toml")
        for host in others:
            host.run(f"cp /shared/copied.toml {TOKENS}")

    def root_token(self):
        return self.run(f'. {SETTINGS}; echo "$GOSSIP_API_TOKENS"').strip().partition(",")[0]

    def request(self, url, options="", token="", user="root"):
        if token:
            options += f" -H 'Authorization: Bearer {token}'"
        curl = f"curl -s -m 10 -w '\\n%{{http_code}}' {options} {shlex.quote(url)}"
        body, _, status = self.run(curl, None, user).rpartition("\n")
        return Answer(int(status), body)

    def write(self, key):
        answer = self.request(f"{LOCAL}/gossip/data/{key}", PUT, self.root_token())
        return answer.status in {200, 201}

    def get(self, path):
        return json.loads(self.request(LOCAL + path, token=self.root_token()).body or "{}")

    def stored(self):
        return set(self.get("/gossip/data").get("data", ()))

    def is_healthy(self, peers):
        health = self.get("/gossip/health").get("health", {})
        return health.get("status") == "healthy" and health["peers"]["active"] >= peers


def hosts_sh(network, *arguments, **options):
    script = Path(__file__).with_name("hosts.sh")
    return run_command(["sh", script, network, *map(str, arguments)], **options)


def in_parallel(step, items):
    """Call `step` with every item at once, and return the results."""
    with ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(step, items))


def in_both_layouts(check):
    """Turn a function of one host into a test that runs on both `loners` at once."""

    def test(loners):
        in_parallel(check, loners)

    return test


@contextmanager
def booted(name, layouts):
    """Boot a host for each layout, with only Python, Git, make, curl and a clone of HEAD.

    The hosts of one `name` have a network of their own. All hosts see the same `/shared`.
    """
    network = HOSTS / name
    network.mkdir(exist_ok=True)
    for common in "image", "shared":
        (network / common).unlink(missing_ok=True)
        (network / common).symlink_to(f"../{common}")
    hosts_sh(network, "down")
    try:
        hosts_sh(network, "up", sys.base_prefix, HOSTS / "wheels", len(layouts))
        hosts = [Host(network, number, layout) for number, layout in enumerate(layouts, 1)]
        clone = "git clone /shared/repository /opt/gossipnode"
        in_parallel(lambda host: host.run(clone), hosts)
        yield hosts
    finally:
        hosts_sh(network, "down")


def assert_replicates(hosts, name):
    """Assert that every node accepts a write, receives the others' writes, and is healthy."""
    written = {f"{name}/{host.number}": host for host in hosts}
    for key, host in written.items():
        eventually(lambda key=key, host=host: host.write(key))
    for host in hosts:
        eventually(lambda host=host: written.keys() <= host.stored())
        eventually(lambda host=host: host.is_healthy(len(hosts) - 1))


def assert_needs_token(client, url, key):
    """Assert that `nobody` on the host `client` can't read or change an existing key at `url`."""
    assert client.request(f"{url}/readyz", user="nobody").status == 200
    entry = f"/gossip/data/{key}"
    reads = entry, "/gossip/data", f"/v1/kv/{key}", "/gossip/history", "/metrics", "/"
    for path, options in *((path, "") for path in reads), (entry, PUT), (entry, "-X DELETE"):
        answer = client.request(url + path, options, user="nobody")
        assert answer.status in REFUSED, (client, url + path, options, answer)


def assert_closed(host, stranger, key):
    """Assert that users and machines without a token can't reach a key that the node has."""
    assert key in host.stored()
    assert_needs_token(host, LOCAL, key)
    assert_needs_token(stranger, host.url, key)
    assert stranger.request(f"{host.url}/admin/login/").status == 403
    if host.layout == "split":
        ping = "redis-cli -s /run/gossipnode/redis.sock ping"
        assert host.run(ping, user="gossipnode") == "PONG\n"
        assert "Permission denied" in host.run(ping, 1, user="nobody")
