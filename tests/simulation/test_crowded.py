"""A bootstrap peer that is at its connection limit refers new nodes to other members."""

from collections import Counter

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.roster.sizes import CROWDED_DEGREE
from gossip.sim.cluster import Cluster
from tests.simulation.clusters import CALM, crowd

pytestmark = pytest.mark.full

SIZE = CROWDED_DEGREE + 20


def rush(seed=1, *, keyed=False, bootstraps=1, **options):
    """Return a cluster of which only the bootstrap peers run, and the names of the others."""
    cluster = Cluster(seed, SIZE, conditions=CALM, bootstraps=bootstraps, **options)
    for host in cluster.hosts.values() if keyed else ():
        host.set_key(right=True)
    names = list(cluster.hosts)
    cluster.start(*names[:bootstraps])
    cluster.run(1)
    return cluster, names[bootstraps:]


@pytest.mark.parametrize("options", [{"keyed": True}, {"unreachable": ["n003", "n085", "n090"]}])
def test_node_turned_away_at_connection_limit_syncs_without_reporting_keys_missing(options):
    cluster, rest = rush(**options)
    cluster.write("n000", "key", b"1")
    cluster.run(1)

    def all_have_it():
        nodes = [host.node for host in cluster.up]
        assert all(node.get("key") or node.why_key_may_exist("key") for node in nodes)
        return all(node.ready for node in nodes)

    for name in rest:
        cluster.start(name, apart=0.01)
        all_have_it()
    cluster.wait_for(all_have_it, within=5)
    # Allow a few extra connections, from nodes that are still in their handshake or that have no
    # public URL.
    assert cluster.links_of_each()["n000"] <= CROWDED_DEGREE + 10
    cluster.wait_for(cluster.complete, within=10, every=0.5)
    assert cluster.notices(NoticeKind.PEER_SUSPECTED) == []


def test_node_referred_to_unreachable_members_retries_instead_of_bootstrapping():
    cluster, [*rest, last] = rush(settings={"found_after": 1.0, "found_after_is_set": True})
    cluster.write("n000", "key", b"1")
    cluster.partition([last], rest)
    cluster.start(*rest, apart=0.005)
    cluster.start(last)
    node = cluster.hosts[last].node

    def has_it():
        assert node.get("key") or node.why_key_may_exist("key")
        return node.ready

    assert cluster.wait_for(has_it, within=20, every=0.1) > 2


def test_three_bootstrap_peers_bootstrap_cluster_while_many_nodes_join():
    cluster = Cluster(1, SIZE, conditions=CALM, bootstraps=3)
    names = list(cluster.hosts)
    cluster.start(*names[1:], apart=0.005)
    cluster.run(1)
    cluster.start(names[0])
    cluster.wait_for(lambda: all(host.node.ready for host in cluster.up), within=15, every=0.1)
    cluster.wait_for(cluster.complete, within=10, every=0.5)


def test_nodes_behind_nat_do_not_count_towards_connection_limit():
    cluster, rest = rush(unreachable=[f"n{at:03}" for at in range(1, SIZE)])
    cluster.start(*rest, apart=0.005)
    cluster.run(0.5)
    assert cluster.links_of_each()["n000"] == len(rest)


def test_large_cluster_limits_total_reconnects_to_bootstrap_peers():
    cluster = crowd(seconds=0)
    dials, network = Counter(), cluster.world.network
    cluster.run(10)
    dial = network.dial
    network.dial = lambda *words: (dials.update(map(str, words)), dial(*words))
    cluster.run(60)
    # If the nodes didn't share this job, each would connect three times in this minute.
    assert 0 < dials[cluster.hosts["n000"].config.gossip_endpoint] < len(cluster.hosts)
