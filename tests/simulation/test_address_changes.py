"""Members whose address changes or disappears while other members cannot learn of it."""

import msgspec
import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster, url_of
from tests.simulation.clusters import CALM, crowd, tables

pytestmark = pytest.mark.full

SIZE = 40
MOVED = tuple(f"n{number:03}" for number in range(5, 30))


def move(cluster: Cluster, name: str, url: str | None) -> None:
    """Restart this node with another address, or none; nothing answers at the old one."""
    host, network = cluster.hosts[name], cluster.world.network
    del network._names[url_of(name)]
    if url is not None:
        network.register(url, name)
    host.config = msgspec.structs.replace(host.config, gossip_endpoint=url)
    cluster.restart(name)


def wrong(cluster: Cluster, names: tuple[str, ...]) -> set[tuple[str, str]]:
    """Return pairs of a node and one of `names` that it lists at a wrong address or not at all."""
    found = set[tuple[str, str]]()
    for host in cluster.up:
        listed = {view.record.node_id: view.record for view in host.node.members()}
        found |= {
            (host.name, name)
            for name in names
            if name != host.name
            and (
                name not in listed
                or listed[name].gossip_endpoint != cluster.hosts[name].config.gossip_endpoint
            )
        }
    return found


def test_after_healing_all_nodes_learn_the_addresses_that_changed_during_a_partition() -> None:
    cluster = crowd()
    cluster.partition(list(cluster.hosts)[-SIZE // 5 :])
    for name in MOVED:
        cluster.kill(name)
        move(cluster, name, f"ws://{name}.moved.example:3000/ws")
        cluster.run(0.3)
    cluster.run(20)
    cluster.heal()
    cluster.wait_for(lambda: not wrong(cluster, MOVED), within=30, every=1.0)
    cluster.wait_for(lambda: tables(cluster) == 1, within=30, every=1.0)
    cluster.run(60)
    assert wrong(cluster, MOVED) == set(), "nor is an old address believed again"


@pytest.mark.parametrize("ending", ["killed", "stopped"])
def test_node_restarted_without_public_url_is_not_listed_at_old_address(ending: str) -> None:
    cluster = crowd()
    name = "n020"
    if ending == "killed":
        cluster.kill(name)
    else:
        cluster.stop(name)
    cluster.run(1)
    move(cluster, name, None)
    cluster.wait_for(lambda: not wrong(cluster, (name,)), within=5, every=0.5)
    cluster.wait_for(lambda: tables(cluster) == 1, within=5, every=0.5)
    for _ in range(10):
        cluster.run(10)
        assert (wrong(cluster, (name,)), tables(cluster)) == (set(), 1)


def test_members_behind_nat_are_not_removed_after_short_partition() -> None:
    hidden = tuple(f"n{number:03}" for number in range(10, 20))
    cluster = Cluster(1, SIZE, conditions=CALM, bootstraps=2, unreachable=hidden)
    cluster.start(apart=0.05)
    cluster.run(20)
    cluster.partition(list(hidden[:5]))
    cluster.run(10)
    cluster.heal()
    cluster.run(120)
    assert cluster.notices(NoticeKind.PEER_REMOVED) == []
