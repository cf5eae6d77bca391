"""Bootstrap URLs that are DNS names, for nodes whose public URLs are IP addresses."""

import pytest
from msgspec.structs import replace

from gossip.core.machine.events import LinkOpened
from gossip.core.node import Node
from gossip.core.trust.admission_rules import Admission, Rules
from gossip.sim.cluster import Cluster
from tests.simulation.observations import reasons, value
from tests.support.core.core_handshake import KEY, rules

EAST, WEST = "ws://east:3000/ws", "ws://west:3000/ws"
ADDRESSES = {"n000": "10.0.0.1", "n001": "2001:db8::2", "n002": "10.0.0.3"}


@pytest.fixture(params=[rules(Admission.REQUIRE, KEY), Rules()], ids=["cluster key", "no key"])
def cluster(request, monkeypatch):
    """Three hosts that aren't started. Their connections report addresses as the dialer does."""
    cluster = Cluster(1, 3, settings={"admission": request.param, "bootstrap": (EAST, WEST)})
    network, handle = cluster.world.network, Node.handle
    for name, address in ADDRESSES.items():
        url = f"ws://[{address}]:3000/ws" if ":" in address else f"ws://{address}:3000/ws"
        cluster.hosts[name].config = replace(cluster.hosts[name].config, gossip_endpoint=url)
        network.register(url, name)

    def handle_with_address(node, event, now):
        if isinstance(event, LinkOpened) and event.dialed:
            first, *others = network._names[event.dialed]
            event = replace(event, only_address=None if others else ADDRESSES[first])
        return handle(node, event, now)

    monkeypatch.setattr(Node, "handle", handle_with_address)
    return cluster


def resolve(cluster, url, *hosts):
    cluster.world.network._names[url] = list(hosts)


def store_key_and_crash(cluster):
    """Leave the only copy of a key on the disk of n002."""
    old = cluster.hosts["n002"]
    old.config = replace(old.config, bootstrap=())
    cluster.start("n002")
    cluster.wait_for(lambda: old.node.ready, within=1)
    cluster.write("n002", "limit", b'"chosen"')
    cluster.run(1)
    cluster.kill("n002")
    old.config = replace(old.config, bootstrap=(EAST, WEST))


def assert_new_nodes_wait_for_key(cluster):
    new = cluster.hosts["n000"], cluster.hosts["n001"]
    cluster.run(40)
    assert not any(it.node.ready for it in new)
    cluster.restart("n002")
    cluster.wait_for(lambda: all(it.node.ready for it in new), within=15)
    assert [value(it, "limit") for it in new] == [b'"chosen"'] * 2


@pytest.mark.parametrize("delay", [0, 20])
def test_nodes_with_one_name_each_start_cluster_without_wait_or_advice(cluster, delay):
    resolve(cluster, EAST, "n000")
    resolve(cluster, WEST, "n001")
    cluster.start("n000")
    cluster.run(delay)
    first = cluster.hosts["n000"]
    assert not first.node.ready
    assert EAST not in str(reasons(first))
    cluster.start("n001")
    cluster.wait_for(lambda: all(it.node.ready for it in cluster.up), within=10)
    assert not cluster.notices("own_url")


def test_name_with_several_addresses_does_not_count_as_node(cluster):
    resolve(cluster, EAST, "n000", "n002")
    resolve(cluster, WEST, "n001")
    store_key_and_crash(cluster)
    cluster.start("n000", "n001")
    assert_new_nodes_wait_for_key(cluster)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (["n000"], ["n000", "n002"]),
        (["n000"], ["n002"]),
        (["n000", "n002"], ["n000"]),
        (["n000"], ["n001"]),
    ],
    ids=["gains address", "moves to stopped node", "loses address", "moves to running node"],
)
def test_name_with_changing_addresses_does_not_count_as_node(cluster, before, after):
    resolve(cluster, EAST, *before)
    resolve(cluster, WEST, "n001")
    store_key_and_crash(cluster)
    cluster.start("n000")
    cluster.run(30)
    resolve(cluster, EAST, *after)
    cluster.run(30)
    # Give the second node no reason of its own to wait.
    second = cluster.hosts["n001"]
    second.config = replace(second.config, bootstrap=("ws://10.0.0.1:3000/ws",))
    cluster.start("n001")
    assert_new_nodes_wait_for_key(cluster)


def test_two_names_for_same_node_do_not_start_cluster(cluster):
    resolve(cluster, EAST, "n000")
    resolve(cluster, WEST, "n000")
    cluster.start("n000")
    cluster.run(100)
    assert not cluster.hosts["n000"].node.ready


def test_single_bootstrap_name_does_not_count_as_node(cluster):
    """A name for all nodes has only one address while DNS omits the nodes that are down."""
    resolve(cluster, EAST, "n000")
    store_key_and_crash(cluster)
    for host in cluster.hosts.values():
        host.config = replace(host.config, bootstrap=(EAST,))
    cluster.start("n000", "n001")
    assert_new_nodes_wait_for_key(cluster)
