"""What `make install` decides, and when it refuses."""

from pathlib import Path

import pytest

from gossipnode.installer import Refusal, arguments
from gossipnode.installer.places import DATA, KEYS, REDIS, SERVICE, SETTINGS, TOKENS
from gossipnode.installer.plan import OWN_REDIS, SPLIT
from tests.gossipnode.installer.fake_machine import FIRST, KEY, FakeMachine

WRITTEN = {
    "GOSSIP_NODE_NAME": "node1",
    "GOSSIP_PUBLIC_URL": "ws://10.0.0.1:3001/ws",
    "GOSSIP_BOOTSTRAP_PEERS": "ws://10.0.0.1:3001/ws,ws://node2:3001/ws",
    "GOSSIP_CLUSTER_KEYS_FILE": str(KEYS),
    "HOST": "0.0.0.0",
}
BY_HAND = "".join(f"{name}='{value}'\n" for name, value in WRITTEN.items())
CLOSED = {"GOSSIP_TOKENS_FILE": str(TOKENS), "GOSSIP_HTTP_ACCESS": "api"}
IDENTITY = {DATA / "identity.pem": "a key"}
DEFAULT_UNITS = "gossipnode-worker@1", "gossipnode-daphne@3001"
COPY = Path("/root/tokens.toml")


def configured(lines="", files=frozendict(), **facts):
    """Return a machine that has a node.env and the cluster key."""
    return FakeMachine(files={SETTINGS: BY_HAND + lines, KEYS: KEY, **files}, **facts)


@pytest.mark.parametrize(
    ("facts", "message"),
    [
        ({"is_root": False}, "as root. To install only the Python package"),
        ({"has_systemd": False}, "has no systemd"),
        ({"directory": Path("/root/gossipnode")}, "Clone it there"),
        ({"root_owns_checkout": False}, "root must own it"),
        ({"runs_python": False}, "can't run /usr/bin/python3.15"),
        ({"is_readable": False}, "chmod -R go"),
        ({"links": (DATA,)}, "bind mount"),
        ({"taken": [("0.0.0.0", "3001")]}, "Port 3001 is in use"),
        ({"taken": [("::1", "3001")]}, "Port 3001 is in use"),
        ({"units": ("gossipnode", "gossipnode-daphne@3001")}, "compete for port 3001"),
        ({"files": {KEYS: "gossipkey_other"}}, "differs from /root/cluster.keys"),
        ({"files": {Path(FIRST["KEYS"]): "# Nothing"}}, "has no cluster key"),
    ],
)
def test_unsuitable_machine_is_refused(facts, message):
    with pytest.raises(Refusal, match=message):
        FakeMachine(**facts).plan(**FIRST)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"ADDRESS": ""}, "Run: make install ADDRESS="),
        ({"PEERS": ""}, "Run: make install ADDRESS="),
        ({"KEYS": ""}, "Run: make install ADDRESS="),
        ({"KEYS": "/missing"}, "/missing doesn't exist. Set KEYS"),
        ({"TOKENS": "/missing"}, "/missing doesn't exist. Set TOKENS"),
        ({"LAYOUT": "split"}, "LAYOUT must be"),
        ({"PEERS": "10.0.0.1,"}, "without spaces"),
        *(
            ({"PEERS": peer}, "must be an IP address or a host name")
            for peer in ("10.0.0.2:3001", "[fd00::2]", "10.0.0.256", "10.0.2", "a'b", "fd00::g")
        ),
        *(
            ({"ADDRESS": address}, f"can't reach this one at {address}. Use one of: 10.0.0.1")
            for address in ("localhost", "127.0.0.1", "0.0.0.0", "10.0.0.7")
        ),
        ({"PORT": "3005"}, "doesn't take PORT"),
    ],
)
def test_wrong_argument_is_refused(change, message):
    with pytest.raises(Refusal, match=message):
        FakeMachine().plan(**FIRST | change)


def test_setting_on_command_line_is_refused():
    with pytest.raises(Refusal, match="doesn't take HOST"):
        arguments.parse(FIRST, ["HOST"])


def test_tilde_is_home_of_user_who_ran_sudo():
    given = arguments.parse({"KEYS": "~/k", "SUDO_USER": "nobody"})
    assert given.keys == Path("~nobody/k").expanduser()


@pytest.mark.parametrize(
    ("machine", "environ", "message"),
    [
        (configured(), FIRST | {"ADDRESS": "10.0.0.2"}, "GOSSIP_PUBLIC_URL in .* doesn't match"),
        (configured(), {"PEERS": "node3"}, "GOSSIP_BOOTSTRAP_PEERS in .* doesn't match"),
        (configured(files={KEYS: None}), {}, "cluster.keys is missing"),
        (configured("GOSSIP_REGION=eu # rack 4\n"), {}, "Write line 6"),
        (configured("GOSSIP_TLS_CERT_FILE=/etc/a.pem\n"), {}, "Add LAYOUT=single"),
        (configured(units=DEFAULT_UNITS), {"LAYOUT": "single"}, "Disable them first"),
        (configured(taken=[("0.0.0.0", "3001")]), {}, "Port 3001 is in use"),
        (
            configured(units=["gossipnode-web@3002"], taken=[("0.0.0.0", "3002")]),
            {},
            "Port 3002 is in use",
        ),
        (
            configured("GOSSIP_REDIS_URL=redis://localhost:6379/0\n", programs=["redis-server"]),
            {},
            "git checkout f908a8d4 && make install",
        ),
        (configured(files={COPY: "[a]", TOKENS: "[b]"}), {"TOKENS": str(COPY)}, "differs from"),
    ],
)
def test_existing_settings_that_do_not_fit_are_refused(machine, environ, message):
    with pytest.raises(Refusal, match=message):
        machine.plan(**environ)


@pytest.mark.parametrize(
    "machine",
    [
        FakeMachine(),
        FakeMachine(files=IDENTITY),
        FakeMachine(files={SETTINGS: "HOST=example\n"}, shipped=[SETTINGS]),
    ],
)
def test_new_installation_is_closed_split_node(machine):
    plan, settings = machine.plan(**FIRST), machine.settings(**FIRST)
    assert len(settings.pop("GOSSIP_API_TOKENS")) == 48
    assert settings == WRITTEN | CLOSED | {"GOSSIP_REDIS_URL": OWN_REDIS}
    assert (plan.units, plan.copies) == ((*SPLIT, REDIS), {KEYS: Path(FIRST["KEYS"])})
    assert (plan.is_upgrade, plan.is_open) == (False, False)


def test_single_process_on_ipv6_has_no_redis():
    environ = FIRST | {"ADDRESS": "fd00::1", "LAYOUT": "single"}
    settings = FakeMachine().settings(**environ)
    assert (settings["GOSSIP_PUBLIC_URL"], settings["HOST"]) == ("ws://[fd00::1]:3001/ws", "::")
    assert "GOSSIP_REDIS_URL" not in settings
    assert FakeMachine().plan(**environ).units == (SERVICE,)


def test_upgrade_keeps_units_and_settings():
    units = "gossipnode-web@3002", "gossipnode-worker@a"
    machine = configured("PORT=3002\n", IDENTITY, units=units, taken=[("::1", "3002")])
    plan = machine.plan(**FIRST)
    assert (plan.text, plan.copies, plan.is_upgrade) == (machine.files[SETTINGS], {}, True)
    assert plan.units == tuple(f"{unit}.service" for unit in units)


@pytest.mark.parametrize(
    ("lines", "files", "added"),
    [
        ("", {}, {"GOSSIP_API_TOKENS", *CLOSED}),
        ("GOSSIP_API_TOKENS=''\n", {}, {"GOSSIP_API_TOKENS", *CLOSED}),
        ("GOSSIP_HTTP_ACCESS=open\nGOSSIP_API_TOKENS=mine\n", {}, {"GOSSIP_TOKENS_FILE"}),
        ("GOSSIP_HTTP_ACCESS=local\n", {}, set()),
        ("GOSSIP_HTTP_ACCESS=local\n", IDENTITY, set()),
        ("", IDENTITY, set()),
        ("GOSSIP_DATA_DIR=/srv/node\n", {Path("/srv/node/identity.pem"): "a key"}, set()),
        ("GOSSIP_HTTP_ACCESS=api\n", IDENTITY, {"GOSSIP_API_TOKENS", "GOSSIP_TOKENS_FILE"}),
        ("GOSSIP_READ_TOKENS=mine\n", IDENTITY, {"GOSSIP_API_TOKENS", "GOSSIP_TOKENS_FILE"}),
        ("GOSSIP_HTTP_ACCESS=local\nGOSSIP_TOKENS_FILE=/t\n", IDENTITY, {"GOSSIP_API_TOKENS"}),
    ],
)
def test_tokens_are_added_only_if_no_program_is_locked_out(lines, files, added):
    machine = configured(lines, files, units=["gossipnode"])
    before, plan = machine.files[SETTINGS].splitlines(), machine.plan()
    after = plan.text.splitlines()
    assert {line.partition("=")[0] for line in after if line not in before} == added
    assert [line for line in before if line not in after] in ([], ["GOSSIP_API_TOKENS=''"])
    assert plan.is_open == (lines == "GOSSIP_HTTP_ACCESS=local\n")


def test_data_directory_from_drop_in_counts_as_upgrade():
    files = {Path("/srv/node/identity.pem"): "a key"}
    machine = configured("", files, units=["gossipnode"], drop_ins={"GOSSIP_DATA_DIR": "/srv/node"})
    assert machine.plan().text == BY_HAND


@pytest.mark.parametrize(("present", "is_copied"), [(None, True), ("\n", True), ("[a]\n", False)])
def test_tokens_fill_missing_or_empty_file(present, is_copied):
    plan = configured(files={COPY: "[a]", TOKENS: present}).plan(TOKENS=str(COPY))
    assert plan.copies == ({TOKENS: COPY} if is_copied else {})
