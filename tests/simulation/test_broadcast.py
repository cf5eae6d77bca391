"""How writes reach all nodes, and which of two writes wins."""

import pytest

from gossip.core.machine.message_items import Outgoing
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from tests.benchmarks.forwarding import settled, spread
from tests.simulation.clusters import SPARSE, formed, meshed


@pytest.mark.parametrize("size", [2, 5, 17])
def test_a_write_reaches_all_nodes_within_100_ms(size: int) -> None:
    cluster = formed(size)
    cluster.write("n001", "key", b'"value"')
    assert cluster.wait_for(lambda: cluster.visible("key", b'"value"'), within=0.1) <= 0.1
    cluster.verify()


@pytest.mark.parametrize("loss", [0.02, 0.15], ids=["too rare to notice", "heavy"])
def test_lost_packets_do_not_delay_the_writes_of_a_large_full_mesh(loss: float) -> None:
    cluster = Cluster(1, 33)
    cluster.start(apart=0.02)
    cluster.wait_for(lambda: cluster.complete() and meshed(cluster), within=20, every=0.5)
    cluster.world.network.conditions = Conditions(loss=loss, resend=0.2)
    cluster.run(15)
    delayed = 0
    for number in range(20):
        cluster.write(f"n{number:03}", "key", b"%d" % number)
        cluster.run(0.02)
        delayed += not cluster.visible("key", b"%d" % number)
        cluster.run(0.2)
    # Under heavy loss, about one write in sixty is delayed on every path to some node.
    assert delayed <= (2 if loss > 0.1 else 0)


def test_a_delete_reaches_all_nodes_within_100_ms() -> None:
    cluster = formed(3)
    cluster.write("n000", "key", b"1")
    cluster.run(0.1)
    cluster.write("n002", "key", None)
    assert cluster.wait_for(lambda: cluster.visible("key", None), within=0.1) <= 0.1


def test_a_thousand_keys_reach_all_nodes_within_a_second_of_the_last_write() -> None:
    cluster = formed(5)
    for number in range(1_000):
        cluster.write("n000", f"key {number}", b"%d" % number)
        cluster.run(0.001)
    cluster.wait_for(cluster.equal, within=1)
    assert len(cluster.world.ledger.acknowledged) == 1_000
    cluster.verify()


def test_write_that_fails_to_commit_is_not_replicated() -> None:
    cluster = formed(3)
    cluster.hosts["n000"].disk.failing = True
    cluster.write("n000", "key", b"1")
    cluster.run(20)
    assert cluster.world.ledger.refused == {"journal": 1}
    assert all(cluster.get(name, "key") is None for name in cluster.hosts)
    cluster.hosts["n000"].disk.failing = False
    cluster.write("n000", "key", b"2")
    cluster.wait_for(lambda: cluster.visible("key", b"2"), within=0.1)


def test_writes_with_equal_versions_converge_on_all_nodes() -> None:
    cluster = formed(4)
    for number in range(20):
        for name in ("n001", "n003"):
            cluster.write(name, f"key {number}", b'"%s"' % name.encode())
    cluster.run(0.001)
    versions = {cluster.world.ledger.acknowledged[f"key {n}"].version for n in range(20)}
    assert len(versions) == 1
    cluster.wait_for(cluster.equal, within=1)
    cluster.verify()


def test_concurrent_writes_to_same_key_converge_on_all_nodes() -> None:
    cluster = formed(5)
    for number in range(200):
        cluster.write("n000", f"key {number % 50}", b"%d" % number)
        cluster.run(cluster.world.rng.random() * 0.004)
        cluster.write("n004", f"key {number % 50}", b"-%d" % number)
    cluster.wait_for(cluster.equal, within=1)
    cluster.verify()


def test_a_later_write_wins_at_a_node_whose_clock_is_behind() -> None:
    cluster = Cluster(1, 2)
    cluster.hosts["n001"].skew = -60_000
    cluster.start()
    cluster.wait_for(cluster.complete, within=5)
    cluster.write("n000", "key", b"1")
    cluster.wait_for(lambda: cluster.visible("key", b"1"), within=0.1)
    cluster.write("n001", "key", b"2")
    cluster.wait_for(lambda: cluster.visible("key", b"2"), within=0.1)


def ahead_of_the_others() -> Cluster:
    """Return three nodes, one of which wrote with a clock ten minutes fast (twice the limit)."""
    cluster = Cluster(1, 3, settings={"max_clock_skew": 300.0})
    cluster.start("n001")
    cluster.hosts["n001"].skew = 600_000
    cluster.write("n001", "early", b"1")
    cluster.run(1)
    cluster.start("n000", "n002")
    cluster.wait_for(cluster.complete, within=10)
    cluster.run(30)
    return cluster


def test_write_from_fast_clock_replicates_and_can_be_overwritten() -> None:
    cluster = ahead_of_the_others()
    assert cluster.visible("early", b"1")
    cluster.write("n000", "early", b"2")
    cluster.wait_for(lambda: cluster.visible("early", b"2"), within=0.1)


def test_a_node_whose_clock_is_too_far_ahead_refuses_writes() -> None:
    cluster = ahead_of_the_others()
    cluster.write("n001", "other", b"1")
    cluster.write("n000", "honest", b"1")
    cluster.wait_for(lambda: cluster.visible("honest", b"1"), within=0.1)
    assert cluster.world.ledger.refused == {"clock": 1}
    assert cluster.get("n001", "other") is None


def test_write_from_fast_clock_does_not_inflate_versions_of_other_keys() -> None:
    cluster = Cluster(1, 2, settings={"max_clock_skew": 3_600.0})
    cluster.hosts["n001"].skew = 600_000
    cluster.start()
    cluster.wait_for(cluster.complete, within=5)
    cluster.write("n001", "early", b"1")
    cluster.wait_for(lambda: cluster.visible("early", b"1"), within=0.1)
    cluster.write("n000", "honest", b"1")
    cluster.wait_for(lambda: cluster.visible("honest", b"1"), within=0.1)
    honest = cluster.get("n001", "honest")
    assert honest is not None
    assert honest.version <= cluster.hosts["n000"].clock().wall


@pytest.mark.parametrize(
    ("size", "options", "frames"),
    [
        (33, {}, 3),
        (40, {"settings": SPARSE}, 5),
        (20, {"unreachable": [f"n{number:03}" for number in range(3, 20)]}, 5),
    ],
    ids=["full mesh", "sparse", "most behind NAT"],
)
def test_write_reaches_all_nodes_with_few_frames_per_node(size, options, frames) -> None:
    result = spread(settled(size, **options))
    assert result["missed"] == 0, result
    assert 1 <= result["frames"] <= frames, result


def test_only_the_last_loss_detection_frame_after_a_broadcast_is_flooded() -> None:
    cluster, receivers, counts = settled(40, settings=SPARSE), [], []
    cluster.world.network.arrived = lambda end, frame: (
        b'"x":"post"' in frame and b'"origin"' in frame and receivers.append(end.owner.name)
    )
    cluster.send("n005", Outgoing(topic="t", value=b"1"))
    for seconds in 0.5, 3, 3, 12:
        cluster.run(seconds)
        assert len(set(receivers)) == 39
        counts.append(len(receivers) / 39)
        receivers.clear()
    message, first, second, last = counts
    assert max(first, second) < 5
    assert min(message, last) > 10
