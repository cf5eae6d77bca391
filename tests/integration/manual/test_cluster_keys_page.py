"""Runs the commands of docs/operating/cluster-keys.md."""

import shlex
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from tests.support.clients.cli_process import COMMAND
from tests.support.docs.manual_shell import CheckoutShell
from tests.support.network.network_namespace import (
    Machine,
    add_switch,
    in_own_network,
    skip_without_own_network,
)
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.system import program
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


def test_cluster_key_commands_print_documented_output(manual_shell: CheckoutShell) -> None:
    program("curl")
    manual_shell.install("gossipnode", COMMAND)
    # Use this test's Python environment, and keep make from installing into it.
    programs = shlex.quote(str(Path(sys.executable).parent))
    manual_shell.replacements |= {
        "make key": f"make --old-file=venv-runtime key BIN={programs}",
        "sudo ": "",
    }
    manual_shell.run_pages("docs/operating/cluster-keys.md")


def test_open_cluster_stays_connected_while_key_is_added(tmp_path):
    skip_without_own_network()
    in_own_network(lambda: add_key_to_open_cluster(tmp_path))


def add_key_to_open_cluster(directory):
    add_switch("10.0.0.3")
    with ExitStack() as stack:
        nodes = {}
        for address in "10.0.0.1", "10.0.0.2":
            settings = {
                "HOST": "0.0.0.0",
                "GOSSIP_HTTP_ACCESS": "api",
                "GOSSIP_PUBLIC_URL": f"ws://{address}:3001/ws",
                "GOSSIP_BOOTSTRAP_PEERS": "ws://10.0.0.1:3001/ws",
                "GOSSIP_ADMISSION": "off",
            }
            machine = stack.enter_context(Machine(address))
            nodes[machine] = node = NodeProcess(3001, directory / address, settings=settings)
            # A forked process would be in the network of the process that it was forked from.
            node.warm = False
            stack.callback(node.kill)
            machine.run(node.bring_up)

        key = with_key(directory)
        for step, admission in enumerate(({"GOSSIP_ADMISSION": "accept"}, {})):
            for machine, node in nodes.items():
                del node.settings["GOSSIP_ADMISSION"]
                node.settings |= key | admission
                machine.run(node.stop)
                machine.run(node.bring_up)
                check_replication(nodes, f"{step} {machine.address}")
            for machine, node in nodes.items():
                machine.run(lambda node=node: eventually(lambda: is_protected(node.client)))


def check_replication(nodes, value):
    """Write a key on each node, and wait until every node has all of those keys."""
    expected = {machine.address: value for machine in nodes}
    for machine, node in nodes.items():
        machine.run(partial(node.client.set, machine.address, value))
    for machine, node in nodes.items():
        machine.run(lambda node=node: eventually(lambda: node.client.data() == expected))


def is_protected(client):
    _itself, *peers = client.get("/gossip/peers").json["peers"]
    return [peer.get("encryption") for peer in peers] == ["keys"] and not client.health()["reasons"]
