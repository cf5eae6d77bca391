"""On slow or saturated connections, the data still arrives and no member is falsely suspected."""

from statistics import median

import msgspec
import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from tests.support.marks import mostly_full

THIN = Conditions(latency=0.15, jitter=0.02, bandwidth=16_000)
"""128 kbit/s, and a round trip of 0.3 s."""
LARGEST = 131_072


def text(size: int) -> bytes:
    return b'"%b"' % (b"x" * (size - 2))


def near(size: int, count: int, value: int, *, seed: int = 1) -> Cluster:
    """Return `size` running nodes with `count` values of `value` bytes, plus one unstarted host."""
    cluster = Cluster(seed, size + 1)
    cluster.start(*list(cluster.hosts)[:size])
    cluster.run(5)
    for number in range(count):
        cluster.write("n000", f"key {number}", text(value))
    cluster.run(5)
    assert cluster.equal()
    return cluster


def arrive(cluster: Cluster, line: Conditions) -> str:
    """Apply the network conditions `line` to all connections, and start the last host."""
    cluster.world.network.conditions = line
    name = list(cluster.hosts)[-1]
    cluster.start(name)
    return name


def opened(cluster: Cluster) -> int:
    return sum(host.node.overview(host.clock()).stats.links_opened for host in cluster.up)


def assert_calm_until_equal(cluster: Cluster, *, within: float) -> None:
    """Wait for the data to converge, with no suspicions and no reconnects after the first 4 s."""
    cluster.run(4)
    before = opened(cluster)
    cluster.wait_for(cluster.equal, within=within, every=1)
    cluster.run(5)
    assert cluster.notices(NoticeKind.PEER_SUSPECTED) == []
    assert opened(cluster) == before


@pytest.mark.parametrize(("count", "value"), [(600, 1_000), (5, LARGEST)])
@pytest.mark.parametrize("size", [1, 2])
@pytest.mark.parametrize("seed", mostly_full(range(3)))
def test_new_node_on_slow_connection_downloads_data_only_once(
    seed: int, size: int, count: int, value: int
) -> None:
    cluster = near(size, count, value, seed=seed)
    before = cluster.world.network.traffic.bytes
    arrive(cluster, THIN)
    assert_calm_until_equal(cluster, within=60)
    assert cluster.world.network.traffic.bytes - before < 1.4 * count * value


@pytest.mark.parametrize(("count", "value"), [(200, 1_000), (2, LARGEST)])
def test_initial_sync_succeeds_at_4400_bytes_per_second(count: int, value: int) -> None:
    cluster = near(1, count, value)
    arrive(cluster, msgspec.structs.replace(THIN, bandwidth=4_400))
    assert_calm_until_equal(cluster, within=100)


def test_new_write_is_not_delayed_long_by_initial_sync_on_slow_connection() -> None:
    cluster = near(1, 1_000, 1_000)
    arrive(cluster, THIN)
    cluster.run(3)
    for number in range(10):
        cluster.write("n000", "new", b"%d" % number)
        cluster.wait_for(lambda: cluster.visible("new", b"%d" % number), within=4)  # noqa: B023


@pytest.mark.parametrize(("count", "value"), [(1, LARGEST), (5, LARGEST), (600, 1_000)])
@pytest.mark.parametrize("size", [1, 2])
def test_writes_that_saturate_connection_cause_no_suspicion_or_reconnect(
    size: int, count: int, value: int
) -> None:
    cluster = near(size, 0, 0)
    arrive(cluster, THIN)
    cluster.run(10)
    before = opened(cluster)
    for number in range(count):
        cluster.write("n000", f"key {number}", text(value))
        cluster.run(0.01)
    assert_calm_until_equal(cluster, within=60)
    assert opened(cluster) == before


@pytest.mark.parametrize("line", [Conditions(bandwidth=2e6), THIN], ids=["fast", "thin"])
@pytest.mark.full
def test_failed_sync_source_is_suspected_and_sync_continues_from_other_peer(
    line: Conditions,
) -> None:
    cluster = near(2, 1_000, 1_000)
    node = cluster.hosts[arrive(cluster, line)].node
    cluster.wait_for(lambda: any(node.entries()), within=20)
    cluster.kill("n000", dark=True)
    cluster.wait_for(lambda: node.status_of("n000") == "suspected", within=12)
    held = len(list(node.entries()))
    cluster.wait_for(lambda: len(list(node.entries())) > min(held, 999), within=15, every=0.5)


@pytest.mark.full
def test_partition_from_sync_source_delays_fast_sync_only_by_seconds() -> None:
    def seconds(seed: int) -> float:
        cluster = near(2, 1_000, 1_000, seed=seed)
        name = arrive(cluster, Conditions(bandwidth=2e6))
        cluster.wait_for(lambda: any(cluster.hosts[name].node.entries()), within=20)
        cluster.partition([name], ["n000"])
        began = cluster.now
        # Sometimes a short response waits behind a page. The connection then counts as slow, so the
        # sync takes longer to switch peers.
        cluster.wait_for(cluster.equal, within=40, every=0.5)
        return cluster.now - began

    assert median(map(seconds, range(5))) <= 12
