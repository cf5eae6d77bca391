"""Tests the refusals of `make install`, and the files that it writes."""

import pytest

from gossip.conf.cluster_key import new_key, write_key
from tests.integration.deployment.installer_sandbox import KEY, SETTINGS, sandbox
from tests.integration.deployment.systemd_units import assignments
from tests.support.clients.api_tokens import table

pytestmark = pytest.mark.full

INSTALL = "make install ADDRESS=10.0.0.1 PEERS=10.0.0.1,node2 KEYS=/run/cluster.keys"
UNITS = "/etc/systemd/system"
OWN_REDIS = "unix:///run/gossipnode/redis.sock"
SPLIT = "gossipnode-worker@1.service gossipnode-daphne@3001.service"
WRITTEN = {
    "GOSSIP_PUBLIC_URL": "ws://10.0.0.1:3001/ws",
    "GOSSIP_BOOTSTRAP_PEERS": "ws://10.0.0.1:3001/ws,ws://node2:3001/ws",
    "GOSSIP_CLUSTER_KEYS_FILE": "/etc/gossipnode/cluster.keys",
    "HOST": "0.0.0.0",
}
TOKENS = "/etc/gossipnode/tokens.toml"
CLOSED = WRITTEN | {"GOSSIP_TOKENS_FILE": TOKENS, "GOSSIP_HTTP_ACCESS": "api"}
BY_HAND = "".join(f"{name}='{value}'\n" for name, value in WRITTEN.items())


@pytest.fixture(scope="module")
def shared():
    with sandbox() as machine:
        yield machine


@pytest.fixture
def machine(shared):
    shared.reset()
    return shared


def write_settings(machine, text):
    machine.run("mkdir -p /etc/gossipnode")
    machine.path(SETTINGS).write_bytes(text.encode())


def settings_of(machine):
    variables = assignments(machine.path(SETTINGS).read_text())
    variables.pop("GOSSIP_NODE_NAME", None)
    assert len(variables.pop("GOSSIP_API_TOKENS")) == 48
    return variables


def enable(*units):
    return "".join(f"touch {UNITS}/multi-user.target.wants/{unit}.service; " for unit in units)


def assert_refuses(machine, command, message):
    """Assert that the command fails with this message, before it has changed the node."""
    files = "find /etc /usr/local /var/lib -maxdepth 3 -path '*gossipnode*' ! -path '*wants*' -ls"
    before = machine.run(files)
    assert message in machine.run(command, status=2)
    assert machine.run(files) == before
    assert "systemctl stop" not in machine.path("/run/calls").read_text()


def with_undo(change, undo):
    return f"trap '{undo}' EXIT; {change}; {INSTALL}"


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("runuser -u nobody -- make install", "as root. To install only the Python package"),
        (with_undo("rmdir /run/systemd/system", "mkdir /run/systemd/system"), "run systemd"),
        ("cp -r --parents Makefile docs /run; cd /run; make install", "Clone it there"),
        (with_undo("chown nobody .", "chown root ."), "root must own it"),
        (with_undo("chmod o= docs/deployment/node.env", "chmod -R o+rX docs"), "chmod -R go+rX"),
        (with_undo("mv .venv away", "mv away .venv") + " PYTHON=none", "Install Python 3.15"),
        (
            with_undo("echo false >> /run/bin/systemd-run", "sed -i 3d /run/bin/systemd-run"),
            "is older than 3.15, or the node's user can't run it",
        ),
        ("make install", "Run: make install ADDRESS="),
        (f"{INSTALL} KEYS=", "Run: make install ADDRESS="),
        (f"{INSTALL} KEYS=missing", "/opt/gossipnode/missing doesn't exist"),
        (f"{INSTALL} KEYS=Makefile", "Makefile has no cluster key"),
        (f"echo gossipkey_{'A' * 48} > /run/bad; {INSTALL} KEYS=/run/bad", "damaged key"),
        (f"{INSTALL} TOKENS=missing", "/opt/gossipnode/missing doesn't exist"),
        (f"{INSTALL} TOKENS=Makefile", "Makefile isn't a token file"),
        (f"{INSTALL} LAYOUT=split", "LAYOUT must be"),
        (f"{INSTALL} PEERS=10.0.0.2:3001", "without a port"),
        (f"{INSTALL} PEERS=10.0.0.1, 10.0.0.2", "without spaces"),
        (f"{INSTALL} ADDRESS=localhost", "can't reach this one at localhost"),
        (f"{INSTALL} ADDRESS=10.0.0.7", "can't reach this one at 10.0.0.7"),
        (f"{enable('gossipnode-daphne@3001')}{INSTALL} LAYOUT=single", "Disable them first"),
        (enable("gossipnode", "gossipnode-daphne@3001") + INSTALL, "compete for port 3001"),
        (
            (
                ".venv/bin/python -c 'import os, socket, sys;"
                ' port = socket.create_server(("127.0.0.1", 3001));'
                f" sys.exit(os.system(sys.argv[1]) >> 8)' '{INSTALL}'"
            ),
            "Port 3001 is in use",
        ),
    ],
)
def test_refuses_machine_or_arguments(machine, command, message):
    assert_refuses(machine, command, message)


@pytest.mark.parametrize(
    ("text", "command", "message"),
    [
        (BY_HAND, f"{INSTALL} ADDRESS=10.0.0.2", "has another ADDRESS or PEERS"),
        (BY_HAND, f"{INSTALL} PEERS=node3", "has another ADDRESS or PEERS"),
        (BY_HAND, "make install", "cluster.keys is missing"),
        ("\ufeff" + BY_HAND, INSTALL, "byte order mark"),
        (BY_HAND + "DATABASE_URL=postgres://db/a?b=c&d=e\n", INSTALL, "Write line 5"),
        (BY_HAND + "GOSSIP_TLS_CERT_FILE=/etc/node.pem\n", INSTALL, "Add LAYOUT=single"),
    ],
)
def test_refuses_settings(machine, text, command, message):
    write_settings(machine, text)
    assert_refuses(machine, command, message)


def test_installs_split_node_and_keeps_its_key(machine):
    assert machine.run(INSTALL) == "The node is ready.\n"
    assert settings_of(machine) == CLOSED | {"GOSSIP_REDIS_URL": OWN_REDIS}
    assert machine.run("stat -c '%a %U:%G' /etc/gossipnode/*") == (
        "640 root:gossipnode\n" * 2 + "644 root:gossipnode\n"
    )
    assert f"--now gossipnode-redis.service {SPLIT}\n" in machine.path("/run/calls").read_text()
    machine.path("/run/other").write_text(write_key(new_key()))
    assert_refuses(machine, "make install KEYS=/run/other", "differs from /run/other")
    assert_refuses(machine, "make clean", "nothing was deleted")


def test_installs_single_process_on_ipv6(machine):
    machine.run(f"{INSTALL} ADDRESS=fd00::1 LAYOUT=single")
    ipv6 = {"GOSSIP_PUBLIC_URL": "ws://[fd00::1]:3001/ws", "HOST": "::"}
    assert settings_of(machine) == CLOSED | ipv6
    assert "--now gossipnode.service\n" in machine.path("/run/calls").read_text()


def test_accepts_files_as_editors_save_them(machine):
    write_settings(machine, BY_HAND.replace("\n", "\r\n").rstrip())
    machine.path("/run/saved").write_bytes(f"\ufeff{KEY}\r\n".encode())
    machine.run(f"{INSTALL} KEYS=/run/saved; {INSTALL}")
    assert settings_of(machine) == CLOSED | {"GOSSIP_REDIS_URL": OWN_REDIS}


def test_upgrade_replaces_redis_of_recipe_and_reports_only_edited_units(machine):
    old = BY_HAND + "GOSSIP_REDIS_URL='redis://localhost:6379/0'\n"
    write_settings(machine, old)
    output = machine.run(f"""
        cp /run/cluster.keys /etc/gossipnode; {enable("gossipnode-worker@a", "gossipnode-web@3002")}
        echo '# An earlier release' | tee {UNITS}/gossipnode.service | git hash-object -w --stdin
        echo '# Edited' > {UNITS}/gossipnode-web@.service
        make install
    """)
    assert output.count("Replaced an edited unit") == 1
    assert "systemctl edit gossipnode-web@.service" in output
    assert machine.path(f"{UNITS}/gossipnode-web@.service.before").read_text() == "# Edited\n"
    assert settings_of(machine) == CLOSED | {"GOSSIP_REDIS_URL": OWN_REDIS}
    assert machine.path(f"{SETTINGS}.before").read_text().startswith(old)
    units = "gossipnode-redis.service gossipnode-web@3002.service gossipnode-worker@a.service"
    assert f"--now {units}\n" in machine.path("/run/calls").read_text()


@pytest.mark.parametrize("enabled", ["", enable("gossipnode")])
def test_installs_driver_and_migrates_postgresql_before_node_starts(machine, enabled):
    write_settings(machine, BY_HAND + "DATABASE_URL='postgres://gossip@localhost/gossip'\n")
    machine.run(enabled + INSTALL)
    calls = machine.path("/run/calls").read_text()
    steps = "-r requirements-postgres.txt\n", "manage.py migrate", "systemctl enable"
    assert sorted(steps, key=calls.index) == list(steps)


@pytest.mark.parametrize(
    ("lines", "has_identity", "added"),
    [
        ("", False, {"GOSSIP_API_TOKENS", "GOSSIP_TOKENS_FILE", "GOSSIP_HTTP_ACCESS"}),
        ("GOSSIP_HTTP_ACCESS=open\nGOSSIP_API_TOKENS=mine\n", False, {"GOSSIP_TOKENS_FILE"}),
        ("GOSSIP_HTTP_ACCESS=local\n", False, set()),
        ("GOSSIP_HTTP_ACCESS=local\n", True, set()),
        ("", True, set()),
        ("GOSSIP_HTTP_ACCESS=api\n", True, {"GOSSIP_API_TOKENS", "GOSSIP_TOKENS_FILE"}),
        ("GOSSIP_READ_TOKENS=mine\n", True, {"GOSSIP_API_TOKENS", "GOSSIP_TOKENS_FILE"}),
    ],
)
def test_adds_tokens_only_if_no_program_is_locked_out(machine, lines, has_identity, added):
    write_settings(machine, BY_HAND + lines)
    if has_identity:
        machine.run("mkdir /var/lib/gossipnode; touch /var/lib/gossipnode/identity.pem")
    output = machine.run(f"{INSTALL} LAYOUT=single")
    before, after = assignments(BY_HAND + lines), assignments(machine.path(SETTINGS).read_text())
    assert after.keys() - before.keys() == added
    assert before.items() <= after.items()
    assert ("can read and write all keys" in output) == ("local" in lines)


def test_tokens_fill_only_empty_file(machine):
    machine.path("/run/tokens").write_text(table("shop", ""))
    machine.path("/run/other").write_text(table("other", ""))
    machine.run(f"{INSTALL}; make install TOKENS=/run/tokens; make install TOKENS=/run/tokens")
    assert machine.path(TOKENS).read_text() == table("shop", "")
    machine.run(": > /run/calls")
    assert_refuses(machine, "make install TOKENS=/run/other", "differs from /run/other")
