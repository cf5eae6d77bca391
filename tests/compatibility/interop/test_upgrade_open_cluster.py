"""A cluster of the last release that has no key is upgraded one machine at a time."""

from contextlib import ExitStack
from functools import partial

import pytest

from tests.compatibility.interop.upgrade_traffic import UpgradeTraffic
from tests.support.clients.node_client import Client
from tests.support.network.network_namespace import (
    Machine,
    add_switch,
    in_own_network,
    skip_without_own_network,
)
from tests.support.nodes.cluster import with_key
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout, run_from
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

ADDRESSES = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
PORT = 3001


class LocalClient(Client):
    """A client that runs on the node's own machine."""

    def __init__(self, machine):
        super().__init__(PORT)
        self._machine = machine

    def request(self, *arguments, **headers):
        return self._machine.run(partial(super().request, *arguments, **headers))


class MachineNode(NodeProcess):
    """A node that has a machine to itself, and listens for the other machines."""

    # A forked node would be in the network of the process that it was forked from.
    warm = False

    def __init__(self, machine, directory):
        settings = {
            "HOST": "0.0.0.0",
            "GOSSIP_PUBLIC_URL": f"ws://{machine.address}:{PORT}/ws",
            "GOSSIP_BOOTSTRAP_PEERS": f"ws://{ADDRESSES[0]}:{PORT}/ws",
            "GOSSIP_ADMISSION": "off",
            "GOSSIP_HTTP_ACCESS": "local",
        }
        super().__init__(PORT, directory / machine.address, settings=settings)
        self.client = LocalClient(machine)
        self._machine = machine

    def start(self):
        self._machine.run(super().start)


def is_one_cluster(nodes):
    ids = {node.client.node_id() for node in nodes}
    for node in nodes:
        assert node.client.statuses() == dict.fromkeys(ids - {node.client.node_id()}, "active")
    return True


def upgrade(nodes, key):
    def restart_each(traffic, change):
        for node in nodes:
            with traffic.replacing(node.client):
                assert node.stop() == 0
                change(node)
                node.bring_up()
                eventually(lambda: is_one_cluster(nodes))

    clients = [node.client for node in nodes]
    with UpgradeTraffic(clients) as traffic:
        restart_each(traffic, lambda node: run_from(node, None))
        restart_each(traffic, lambda node: node.settings.update(key, GOSSIP_ADMISSION="accept"))
        eventually(lambda: all("admission" not in str(each.health()) for each in clients))
        restart_each(traffic, lambda node: node.settings.pop("GOSSIP_ADMISSION"))
    assert len(traffic.expected) > 0 < len(traffic.deleted)
    traffic.wait_replicated(clients)


def test_open_cluster_upgrades_and_adds_key_without_splitting(tmp_path):
    skip_without_own_network()
    old = checkout(tmp_path / "code", NEWEST_RELEASE)

    def run():
        add_switch("10.0.0.254")
        with ExitStack() as stack:
            machines = [stack.enter_context(Machine(address)) for address in ADDRESSES]
            nodes = [MachineNode(machine, tmp_path) for machine in machines]
            for node in nodes:
                run_from(node, old)
                stack.enter_context(node)
            eventually(lambda: is_one_cluster(nodes))
            upgrade(nodes, with_key(tmp_path))

    in_own_network(run)
