"""Tests the files that `make install` writes, and the refusals that depend on a real machine."""

import pytest

from gossip.conf.cluster_key import new_key, write_key
from tests.integration.deployment.installer_sandbox import KEY, SETTINGS, sandbox
from tests.integration.deployment.systemd_units import assignments
from tests.support.clients.api_tokens import table

pytestmark = pytest.mark.full

INSTALL = "make install ADDRESS=10.0.0.1 PEERS=10.0.0.1,node2 KEYS=/run/cluster.keys"
UNITS = "/etc/systemd/system"
OWN_REDIS = "unix:///run/gossipnode/redis.sock"
SPLIT = "gossipnode-daphne@3001.service gossipnode-redis.service gossipnode-worker@1.service"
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
        (with_undo("rmdir /run/systemd/system", "mkdir /run/systemd/system"), "has no systemd"),
        (
            "cp -r Makefile gossip* /run; make -C /run install PYTHON=$PWD/.venv/bin/python",
            "Clone it there",
        ),
        (with_undo("chown nobody .", "chown root ."), "root must own it"),
        (with_undo("chmod o= docs/deployment/node.env", "chmod -R o+rX docs"), "chmod -R go+rX"),
        (
            with_undo("echo false >> /run/bin/systemd-run", "sed -i 3d /run/bin/systemd-run"),
            "The node's user can't run",
        ),
        (f"{INSTALL} KEYS=missing", "/opt/gossipnode/missing doesn't exist"),
        (
            f"echo gossipkey_{'A' * 48} > /run/bad; {INSTALL} KEYS=/run/bad",
            "/run/bad can't be used",
        ),
        (f"{INSTALL} TOKENS=Makefile", "Makefile can't be used"),
        (f"{INSTALL} PEERS=10.0.0.1, 10.0.0.2", "without spaces"),
        (f"{INSTALL} PORT=3005", "doesn't take PORT"),
        (f"{INSTALL} GOSSIP_REGION=eu", "doesn't take GOSSIP_REGION"),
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
        ("\ufeff" + BY_HAND, INSTALL, "byte order mark"),
        (BY_HAND + "DATABASE_URL=postgres://db/a?b=c&d=e\n", INSTALL, "Write line 5"),
        (BY_HAND + "GOSSIP_INTERVAL=2s\n", INSTALL, "GOSSIP_INTERVAL"),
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
    assert (
        f"reenable --quiet {SPLIT} gossipnode.service\n" in machine.path("/run/calls").read_text()
    )
    machine.path("/run/other").write_text(write_key(new_key()))
    assert_refuses(machine, "make install KEYS=/run/other", "differs from /run/other")
    assert_refuses(machine, "make clean", "nothing was deleted")


def test_installs_single_process_on_ipv6(machine):
    machine.run(f"{INSTALL} ADDRESS=fd00::1 LAYOUT=single")
    ipv6 = {"GOSSIP_PUBLIC_URL": "ws://[fd00::1]:3001/ws", "HOST": "::"}
    assert settings_of(machine) == CLOSED | ipv6
    assert "reenable --quiet gossipnode.service\n" in machine.path("/run/calls").read_text()


def test_accepts_files_as_editors_save_them(machine):
    write_settings(machine, BY_HAND.replace("\n", "\r\n").rstrip())
    machine.path("/run/saved").write_bytes(f"\ufeff{KEY}\r\n".encode())
    machine.run(f"{INSTALL} KEYS=/run/saved; {INSTALL}")
    assert settings_of(machine) == CLOSED | {"GOSSIP_REDIS_URL": OWN_REDIS}


def test_upgrade_keeps_units_and_reports_only_edited_units(machine):
    write_settings(machine, f"{BY_HAND}GOSSIP_REDIS_URL='{OWN_REDIS}'\n")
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
    units = "gossipnode-redis.service gossipnode-web@3002.service gossipnode-worker@a.service"
    assert (
        f"reenable --quiet {units} gossipnode.service\n" in machine.path("/run/calls").read_text()
    )


@pytest.mark.parametrize("enabled", ["", enable("gossipnode")])
def test_installs_driver_and_migrates_postgresql_before_node_starts(machine, enabled):
    write_settings(machine, BY_HAND + "DATABASE_URL='postgres://gossip@localhost/gossip'\n")
    machine.run(enabled + INSTALL)
    calls = machine.path("/run/calls").read_text()
    steps = "-r requirements-postgres.txt\n", "manage.py migrate", "systemctl start"
    assert sorted(steps, key=calls.index) == list(steps)


def test_tokens_fill_only_empty_file(machine):
    machine.path("/run/tokens").write_text(table("shop", ""))
    machine.path("/run/other").write_text(table("other", ""))
    machine.run(f"{INSTALL}; make install TOKENS=/run/tokens; make install TOKENS=/run/tokens")
    assert machine.path(TOKENS).read_text() == table("shop", "")
    machine.run(": > /run/calls")
    assert_refuses(machine, "make install TOKENS=/run/other", "differs from /run/other")


def test_purge_empties_directories_but_keeps_mounts_and_targets_of_links(machine):
    output = machine.run(f"""
        {INSTALL}; cp -a .venv /run/venv; trap 'mv /run/venv .venv' EXIT
        mkdir -p /run/disk /var/lib/gossipnode/a/disk; touch /run/disk/file /var/lib/gossipnode/a/b
        mount --bind /run/disk /var/lib/gossipnode/a/disk; ln -s /run/disk /etc/gossipnode/link
        make uninstall PURGE=yes; umount /var/lib/gossipnode/a/disk
        test ! -e .venv; test -e /run/disk/file; id gossipnode
    """)
    assert "left:\n  /var/lib/gossipnode\n  The user" in output
    found = machine.run("find /etc /usr/local /var/lib -maxdepth 4 -path '*gossipnode*' ! -type d")
    assert found == ""
