"""Anti-entropy delivers the entries that a node missed while it was down or partitioned."""

import pytest

from gossip.sim.cluster import Cluster
from tests.simulation.clusters import formed, written


@pytest.mark.parametrize("keep_disk", [True, False])
@pytest.mark.parametrize("name", ["n000", "n002"])
def test_restarted_node_rejoins_and_syncs_within_six_seconds(name: str, keep_disk: bool) -> None:
    cluster = written(formed(3))
    cluster.kill(name)
    cluster.run(1)
    for number in range(5, 15):
        cluster.write("n001", f"key {number}", b"1")
    cluster.run(20)
    cluster.restart(name, keep_disk=keep_disk)
    cluster.wait_for(lambda: cluster.equal() and cluster.complete(), within=6)
    cluster.verify()
    assert cluster.visible("key 14", b"1")


@pytest.mark.parametrize("seed", range(5))
def test_acknowledged_writes_survive_a_kill_at_any_instant(seed: int) -> None:
    cluster = formed(3, seed=seed)
    for number in range(40):
        cluster.write("n001", f"key {number % 7}", b"%d" % number)
        cluster.run(cluster.world.rng.random() * 0.002)
        if number % 8 == 0:
            if number % 16 == 0:
                # Kill the node at the instant of a write, which is then never answered.
                cluster.write("n001", "key 0", b"%d" % -number)
            cluster.kill("n001")
            cluster.restart("n001")
    cluster.wait_for(lambda: cluster.equal() and cluster.complete(), within=15)
    cluster.verify()
    assert cluster.world.ledger.unanswered > 0


def test_all_acknowledged_writes_survive_a_kill_of_all_nodes_at_once() -> None:
    cluster = written(formed(5))
    for number in range(20):
        cluster.write(f"n00{number % 5}", f"key {number}", b"1")
    cluster.run(0.002)
    for name in cluster.hosts:
        cluster.kill(name)
    cluster.run(1)
    cluster.start()
    cluster.wait_for(lambda: cluster.equal() and cluster.complete(), within=15)
    cluster.verify()


@pytest.mark.parametrize("reset", [True, False])
def test_writes_on_both_sides_of_partition_converge_after_healing(reset: bool) -> None:
    cluster = written(formed(6))
    cluster.partition(["n000", "n001", "n002"], reset=reset)
    for number in range(20):
        cluster.write("n000", f"key {number % 12}", b'"left"')
        cluster.write("n005", f"key {number % 8 + 8}", b'"right"')
        cluster.run(1)
    cluster.write("n005", "key 0", None)
    assert not cluster.equal()
    cluster.heal()
    cluster.wait_for(lambda: cluster.equal() and cluster.complete(), within=30)
    cluster.verify()
    assert cluster.visible("key 0", None)


def test_node_that_missed_delete_does_not_resurrect_key() -> None:
    cluster = written(formed(3))
    cluster.kill("n002")
    cluster.write("n000", "key 3", None)
    cluster.run(90)
    cluster.restart("n002")
    cluster.wait_for(lambda: cluster.visible("key 3", None), within=6)
    cluster.run(20)
    assert cluster.visible("key 3", None)


def test_write_on_lone_node_replicates_to_nodes_that_start_later() -> None:
    cluster = Cluster(1, 3)
    cluster.start("n002")
    cluster.write("n002", "key", b"1")
    cluster.run(10)
    cluster.start("n000", "n001")
    cluster.wait_for(lambda: cluster.visible("key", b"1") and cluster.complete(), within=10)


def test_node_with_empty_disk_syncs_thousand_keys_within_six_seconds() -> None:
    cluster = written(formed(3))
    cluster.kill("n002")
    for number in range(1_000):
        cluster.write("n000", f"missed {number}", b'"%s"' % (b"x" * 500))
        cluster.run(0.001)
    cluster.restart("n002", keep_disk=False)
    cluster.wait_for(lambda: cluster.equal() and cluster.complete(), within=6)
    cluster.verify()
