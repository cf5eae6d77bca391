"""Installs nodes on three hosts with real systemd. Run it as root, with `make prove-install`.

The name of this file keeps it out of the test suites. The hosts install a clone of HEAD.
"""

import json
import shlex
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

import pytest

from tests.support.child_process import ROOT, run_command
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

HOSTS = ROOT / "build" / "hosts"
RELEASE = "2b139489"
"""The commit of 0.14.0, which is the last release without `make install`."""
PEERS = "10.0.0.1,10.0.0.2,10.0.0.3"
SPLIT = "gossipnode-worker@1 gossipnode-daphne@3001"
READY = "The node is ready.\n"
PIP = ".venv/bin/pip install --quiet -c constraints.txt -r requirements.txt"

RECIPE = f"""
    git reset --quiet --hard {RELEASE}
    python3.15 -m venv .venv
    {PIP}
    useradd --system --home-dir /var/lib/gossipnode --shell /usr/sbin/nologin gossipnode
    install -d -m 0750 -g gossipnode /etc/gossipnode
    install -m 0640 -g gossipnode docs/deployment/node.env /etc/gossipnode/node.env
    cp docs/deployment/*.service /etc/systemd/system/
    systemctl daemon-reload
    test -e /shared/cluster.keys || .venv/bin/python -m gossipnode key > /shared/cluster.keys
    install -m 0640 -g gossipnode /shared/cluster.keys /etc/gossipnode/
    sed -i /^PUBLIC_URL/d /etc/gossipnode/node.env
    cat >> /etc/gossipnode/node.env << END
GOSSIP_NODE_NAME='$(hostname)'
GOSSIP_PUBLIC_URL='ws://$address:3001/ws'
GOSSIP_BOOTSTRAP_PEERS='ws://10.0.0.1:3001/ws,ws://10.0.0.2:3001/ws,ws://10.0.0.3:3001/ws'
GOSSIP_HTTP_ACCESS='local'
HOST='0.0.0.0'
END
"""
"""The steps that both recipes of 0.14.0 have in common."""


def hosts_sh(*arguments, **options):
    script = Path(__file__).with_name("hosts.sh")
    return run_command(["sh", script, HOSTS, *map(str, arguments)], **options)


class Host:
    def __init__(self, number):
        self.number, self.address = number, f"10.0.0.{number}"

    def run(self, script, status=0):
        """Run a script as root in the checkout, and return its output and errors."""
        script = f"exec 2>&1; [ ! -d /opt/gossipnode ] || cd /opt/gossipnode; {script}"
        return hosts_sh("run", self.number, "sh", "-ec", script, status=status).stdout

    def install(self, options="KEYS=/shared/cluster.keys", status=0):
        return self.run(f"make install ADDRESS={self.address} PEERS={PEERS} {options}", status)

    def status(self, url, options=""):
        curl = f"curl -s -m 10 -o /dev/null -w '%{{http_code}}' {options} {shlex.quote(url)}"
        return self.run(curl, None)

    def write(self, key):
        options = "-X PUT -H 'Content-Type: application/json' -d 1"
        return self.status(f"localhost:3001/gossip/data/{key}", options) in {"200", "201"}

    def get(self, path):
        return json.loads(self.run(f"curl -s -m 10 localhost:3001{path}", None) or "{}")

    def stored(self):
        return set(self.get("/gossip/data").get("data", ()))

    def is_healthy(self):
        health = self.get("/gossip/health").get("health", {})
        return health.get("status") == "healthy" and health["peers"]["active"] == 2


@pytest.fixture(scope="module")
def wheels(tmp_path_factory):
    """Build the wheels of both releases' requirements, because the hosts have no network."""
    directory, wheels = tmp_path_factory.mktemp("requirements"), HOSTS / "wheels"
    for revision in RELEASE, "HEAD":
        for name in "constraints.txt", "requirements.txt":
            (directory / name).write_text(run_command(["git", "show", f"{revision}:{name}"]).stdout)
        pip = [sys.executable, "-m", "pip", "wheel", "--wheel-dir", wheels]
        run_command([*pip, "-c", "constraints.txt", "-r", "requirements.txt"], cwd=directory)
    return wheels


@pytest.fixture
def hosts(wheels):
    """Boot three hosts that have only Python, make and a checkout."""
    shared = HOSTS / "shared"
    hosts_sh("down")
    shutil.rmtree(shared)
    run_command(["git", "init", "--quiet", "--bare", "-b", "main", shared / "repository"])
    run_command(["git", "push", "--quiet", shared / "repository", "HEAD:refs/heads/main"])
    try:
        hosts_sh("up", sys.base_prefix, wheels)
        hosts = [Host(number) for number in (1, 2, 3)]
        clone = "apt-get install git make; git clone /shared/repository /opt/gossipnode"
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: host.run(clone), hosts))
        yield hosts
    finally:
        hosts_sh("down")


def assert_replicates(hosts, name):
    """Assert that every node accepts a write, receives the others' writes, and is healthy."""
    written = {f"{name}/{host.number}": host for host in hosts}
    for key, host in written.items():
        eventually(lambda key=key, host=host: host.write(key))
    for host in hosts:
        eventually(lambda host=host: written.keys() <= host.stored())
        eventually(host.is_healthy)


def assert_closed(host, stranger):
    """Assert that other machines can't use the API, and that other users can't use Redis."""
    url = f"http://{host.address}:3001"
    assert stranger.status(f"{url}/readyz") == "200"
    for path in "/gossip/data", "/metrics", "/admin/login/":
        assert stranger.status(url + path) == "403"
    assert stranger.status(f"{url}/gossip/data/k", "-X PUT -d 1") == "403"
    ping = "redis-cli -s /run/gossipnode/redis.sock ping"
    assert host.run(f"runuser -u gossipnode -- {ping}") == "PONG\n"
    assert "Permission denied" in host.run(f"runuser -u nobody -- {ping}", 1)
    addresses = {line.split()[3] for line in host.run("ss -Hltn").splitlines()}
    assert {each for each in addresses if not each.startswith(("127.", "[::1]"))} == {
        "0.0.0.0:3001"
    }


def assert_admin_works(host):
    page = host.run("""
        DJANGO_SUPERUSER_PASSWORD=of-the-admin \
            gossipnode-manage createsuperuser --noinput --username admin --email ''
        browser='curl -fsSL -b /tmp/cookies -c /tmp/cookies' admin=http://localhost:3001/admin
        $browser -o /dev/null $admin/login/
        token=$(awk '/csrf/ { print $7 }' /tmp/cookies)
        $browser -d "csrfmiddlewaretoken=$token&username=admin&password=of-the-admin" \
            "$admin/login/?next=/admin/gossip/peerrow/"
    """)
    assert "node2" in page


def assert_commands_use_data_of_node(host):
    host.run("""
        cd /root; chmod 0700 .; before=$(ls -A)
        gossipnode backup copy; cmp copy/identity.pem /var/lib/gossipnode/identity.pem
        gossipnode export keys.jsonl; gossipnode import keys.jsonl; gossipnode import copy
        GOSSIP_DATA_DIR=/var/lib/gossipnode gossipnode export local.jsonl; test -s local.jsonl
        gossipnode identity; gossipnode keys; gossipnode key; gossipnode token web 2> /dev/null
        rm -r copy keys.jsonl local.jsonl; test "$(ls -A)" = "$before"
    """)
    assert "3001" in host.run("cd /root; gossipnode run", 1)
    identities = host.run("find / -xdev -name identity.pem")
    assert identities == "/var/lib/gossipnode/identity.pem\n"
    assert host.run("find /var/lib/gossipnode ! -user gossipnode") == ""


def test_new_cluster(hosts):
    first, second, third = hosts
    first.run("make key KEYS=/shared/cluster.keys; make key KEYS=/shared/other.keys")
    assert first.install().endswith("waits for: http://10.0.0.2:3001 http://10.0.0.3:3001\n")
    refusal = second.install("KEYS=/shared/other.keys", 2)
    assert "ws://10.0.0.1:3001/ws have different cluster keys" in refusal
    second.run("rm /etc/gossipnode/cluster.keys; make install KEYS=/shared/cluster.keys")
    assert third.install("KEYS=/shared/cluster.keys LAYOUT=single").endswith(READY)
    assert_replicates(hosts, "installed")
    first.run("cd /; gossipnode set greeting hello")
    eventually(lambda: "hello" in third.run("cd /; gossipnode get greeting", None))
    assert_admin_works(first)
    assert_closed(first, stranger=third)
    assert ":6379" not in first.run("ss -Hltn")
    assert_commands_use_data_of_node(first)
    assert "Assertion failed" in first.run("systemctl start gossipnode", 1)
    assert "nothing was deleted" in first.run("make clean", 2)

    units = [(first, unit) for unit in (*SPLIT.split(), "gossipnode-redis")]
    for host, unit in *units, (third, "gossipnode"):
        host.run(f"kill -9 $(systemctl show --value --property MainPID {unit})")
        restarts = f"systemctl show --value --property NRestarts {unit}"
        eventually(lambda host=host, restarts=restarts: host.run(restarts) != "0\n")
        assert_replicates(hosts, f"killed/{unit}")
    for host in first, third:
        hosts_sh("reboot", host.number)
    assert_replicates(hosts, "rebooted")
    assert "greeting" in first.stored()
    assert_closed(first, stranger=third)


@contextmanager
def writes(hosts):
    """Write to every node during the block, and check that no acknowledged write was lost."""
    stop, acknowledged = Event(), set()

    def write():
        number = 0
        while not stop.wait(0.3):
            number += 1
            if hosts[number % len(hosts)].write(f"during/{number}"):
                acknowledged.add(f"during/{number}")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()
    assert len(acknowledged) > 10
    for host in hosts:
        eventually(lambda host=host: acknowledged <= host.stored())


def test_upgrade_from_both_recipes_and_rollback(hosts):
    first, second, third = hosts
    units = {first: SPLIT, second: SPLIT, third: "gossipnode"}
    for host in hosts:
        host.run(f"apt-get install curl; address={host.address}; {RECIPE}")
        if units[host] == SPLIT:
            redis = "GOSSIP_REDIS_URL='redis://localhost:6379/0'"
            host.run(f'apt-get install redis-server; echo "{redis}" >> /etc/gossipnode/node.env')
        host.run(f"systemctl enable --now {units[host]}")
    second.run("sed -i s/=8192/=9000/ /etc/systemd/system/gossipnode-worker@.service")
    assert_replicates(hosts, "before")
    secrets = "cat /var/lib/gossipnode/identity.pem /etc/gossipnode/cluster.keys"
    before = [host.run(secrets) for host in hosts]

    with writes(hosts):
        for host in hosts:
            output = host.run(f"systemctl stop {units[host]}; git pull --quiet; make install")
            assert output.endswith(READY)
            assert output.count("Replaced an edited unit") == (host is second)
            assert ("its own Redis" in output) == (units[host] == SPLIT)
        assert_replicates(hosts, "upgraded")
        assert_closed(first, stranger=third)
        assert first.run("redis-cli flushall; sleep 3; redis-cli dbsize") == "OK\n0\n"

        for host in hosts:
            host.run(f"systemctl stop {units[host]}; git checkout --quiet {RELEASE}; {PIP}")
            host.run(f"systemctl start {units[host]}")
            eventually(lambda host=host: host.get("/readyz").get("ready"))
        assert_replicates(hosts, "rolled-back")
    assert "healthy" in first.run("cd /root; gossipnode backup copy; gossipnode health")
    assert [host.run(secrets) for host in hosts] == before
