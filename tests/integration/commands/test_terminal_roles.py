"""What Daphne and `rungossip` print on a terminal about their roles and data directories."""

import os
import re
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.child_process import ROOT, checkout_environment
from tests.support.clients.node_client import Client
from tests.support.clients.terminal import OnTerminal
from tests.support.network.network_namespace import in_own_network, skip_without_own_network
from tests.support.network.ports import free_port, free_ports

pytestmark = pytest.mark.full

DAPHNE = "daphne gossipnode.asgi:application"
RUNGOSSIP = "python manage.py rungossip"


@pytest.fixture
def start(tmp_path):
    """Return a function that runs a line in a new checkout, and waits for some of its output."""
    (tmp_path / "manage.py").symlink_to(ROOT / "manage.py")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"

    def run(line, until, **variables):
        env = checkout_environment(PATH=path, **variables)
        terminal = OnTerminal(["bash", "-c", f"exec env {line}"], cwd=tmp_path, env=env)
        stack.enter_context(terminal).wait_for(until)
        return terminal

    with ExitStack() as stack:
        yield run


def warnings(terminal):
    return re.findall(r"(?m)^[\d:]+ (?:WARNING|ERROR).*", terminal.text)


def follow_advice(start, warning, until, **variables):
    """Run the two commands that a warning recommends, and return their terminals."""
    daphne, rungossip = re.findall(r"`(daphne -p .*?|PORT=.*?)`", warning)
    web = start(daphne, "Status page", **variables)
    return web, start(rungossip, until, **variables)


def test_rungossip_names_daphne_on_default_port_as_process_that_runs_node(start):
    def check():
        with start(DAPHNE, "Ready.") as daphne, start(RUNGOSSIP, "Status page") as rungossip:
            [line] = re.findall("INFO.*", rungossip.text)
            assert f"port 8000 (process {daphne.child.pid}) runs this node" in line
            assert "forwards" in line
            assert warnings(daphne) + warnings(rungossip) == []

    skip_without_own_network()
    in_own_network(check)


@pytest.mark.parametrize("order", [1, -1], ids=["daphne first", "rungossip first"])
def test_different_ports_cause_one_warning_whose_advice_keeps_keys(start, order):
    ports = free_ports(2)
    lines = [f"{DAPHNE} -p {ports[0]}", f"PORT={ports[1]} {RUNGOSSIP}"][::order]
    port = ports[::order][0]
    first = start(lines[0], "Ready.")
    Client(port).set("colour", "blue")
    # The second directory is empty only at the first start.
    for _ in range(2):
        second = start(lines[1], "Ready.")
        [warning] = warnings(second)
        assert "different data directories" in warning
        second.stop(timeout=30)
    first.stop(timeout=30)

    daphne, rungossip = follow_advice(start, warning, "standby")
    [role] = re.findall("INFO.*", rungossip.text)
    assert f"port {port} (process {daphne.child.pid}) runs this node" in role
    assert warnings(daphne) + warnings(rungossip) == []
    assert Client(port).data() == {"colour": "blue"}


def test_different_ports_with_redis_cause_one_warning_whose_advice_keeps_keys(start, server):
    port, other = free_ports(2)
    redis = {"GOSSIP_REDIS_URL": server.url}
    rungossip = start(f"PORT={port} {RUNGOSSIP}", "Ready.", **redis)
    Client(port).set("colour", "blue")
    daphne = start(f"{DAPHNE} -p {other}", "Status page", **redis)
    [warning] = warnings(daphne)
    daphne.stop(timeout=30)
    rungossip.stop(timeout=30)

    follow_advice(start, warning, "Ready.", **redis)
    assert Client(port).data() == {"colour": "blue"}


def test_second_node_with_bootstrap_peer_causes_no_warning_about_directories(start):
    port = free_port()
    daphne = start(f"{DAPHNE} -p {port}", "Ready.")
    peer = f"GOSSIP_BOOTSTRAP_PEERS=ws://localhost:{port}/ws"
    assert warnings(start(f"PORT={free_port()} {peer} {RUNGOSSIP}", "Ready.")) == []
    daphne.stop(timeout=30)
    assert "other_data_dir" not in start(f"{DAPHNE} -p {port}", "Ready.").text
