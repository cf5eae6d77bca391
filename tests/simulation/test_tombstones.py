"""All nodes drop the same old tombstones, and no deleted key comes back."""

import pytest

from gossip.core.limits import Limits
from gossip.sim.cluster import Cluster

GRACE = 60.0
SETTINGS = {
    "tombstone_grace": GRACE,
    "tombstone_look": 10.0,
    "limits": Limits(tombstones=10),
}


def deleted(size: int = 5) -> Cluster:
    """Return a cluster in which thirty of forty keys were deleted a second ago."""
    cluster = Cluster(1, size, settings=SETTINGS)
    # Stagger the starts, so that the test would fail if each node discarded tombstones at fixed
    # times after its own start.
    cluster.start(apart=3.3)
    cluster.wait_for(cluster.complete, within=15)
    for number in range(40):
        cluster.write(f"n00{number % size}", f"key {number:02}", b"1")
    cluster.wait_for(cluster.equal, within=5)
    for number in range(30):
        cluster.write(f"n00{number % size}", f"key {number:02}", None)
        cluster.run(0.01)
    cluster.run(1.0)
    return cluster


def live(cluster: Cluster) -> list[set[str]]:
    """Return the keys with a value, for each node."""
    return [{entry.key for entry in host.node.entries() if entry.raw} for host in cluster.up]


def test_all_nodes_drop_the_same_tombstones() -> None:
    cluster = deleted()
    cluster.run(3 * GRACE)
    assert cluster.equal()
    [total] = {len(list(host.node.entries())) for host in cluster.up}
    assert total == 10 + 9
    assert live(cluster) == [{f"key {number:02}" for number in range(30, 40)}] * 5
    # The dropped tombstones are gone from the disks, too.
    assert {len(host.disk.entries) for host in cluster.up} == {total}


def test_node_that_missed_many_deletes_resurrects_no_keys() -> None:
    cluster = Cluster(1, 4, settings=SETTINGS)
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=15)
    for number in range(40):
        cluster.write("n000", f"key {number:02}", b"1")
    cluster.wait_for(cluster.equal, within=5)
    cluster.run(1.0)
    cluster.kill("n003")
    for number in range(30):
        cluster.write("n001", f"key {number:02}", None)
    cluster.run(GRACE / 2)
    cluster.restart("n003")
    cluster.run(3 * GRACE)
    assert cluster.equal()
    assert live(cluster) == [{f"key {number:02}" for number in range(30, 40)}] * 4


def test_a_new_node_drops_the_same_tombstones_as_the_others() -> None:
    cluster = deleted()
    cluster.run(3 * GRACE)
    cluster.kill("n004")
    cluster.restart("n004", keep_disk=False)
    cluster.wait_for(cluster.equal, within=6)
    cluster.run(2 * GRACE)
    assert cluster.equal()


@pytest.mark.full
def test_all_nodes_drop_the_tombstones_of_expired_keys_at_the_same_time() -> None:
    # The tombstone of an expired key has an old version but a recent timestamp.
    cluster = deleted()
    cluster.run(3 * GRACE)
    for number in range(20):
        cluster.write("n001", f"late {number}", b"1", lifetime=100_000)
        cluster.run(1.0)
    unequal = 0
    for _ in range(300):
        cluster.run(1.0)
        unequal += not cluster.equal()
    # The nodes may differ while they drop tombstones, and while a tombstone is on its way.
    assert unequal < 15
    assert cluster.equal()


def test_nodes_that_discard_tombstones_during_partition_converge() -> None:
    cluster = deleted()
    cluster.partition(["n000", "n001"])
    for number in range(30, 34):
        cluster.write("n000", f"key {number}", None)
        cluster.write("n004", f"key {number + 4}", None)
    cluster.run(2 * GRACE)
    cluster.kill("n003")
    cluster.heal()
    cluster.run(10)
    cluster.restart("n003")
    cluster.run(2 * GRACE)
    assert cluster.equal()
    assert live(cluster) == [{"key 38", "key 39"}] * 5
