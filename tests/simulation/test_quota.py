"""The storage quota in a cluster, and the health reports of nodes whose data differs."""

import pytest
from msgspec.structs import replace

from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.replication.convergence import WARN_AFTER
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from gossip.sim.host import EPOCH
from tests.simulation.observations import denied, reasons, value, words

LARGE = b'"%b"' % (b"x" * 8_560)
QUOTA = 100_000
"""A quota that fits ten `LARGE` values."""
KEYS = [f"key {number}" for number in range(30)]


def write_all(cluster: Cluster, name: str, keys: list[str], written: bytes | None = LARGE) -> None:
    for key in keys:
        cluster.write(name, key, written)
    cluster.run(1)


def test_concurrent_writes_cannot_exceed_quota_together() -> None:
    cluster = Cluster(1, 1, settings={"max_state_bytes": QUOTA})
    cluster.start()
    write_all(cluster, "n000", KEYS)
    assert denied(cluster.up[0], KEYS) == KEYS[10:]
    assert cluster.world.ledger.refused == {"quota": 20}


def test_health_warns_when_quota_is_nearly_full_before_writes_fail() -> None:
    cluster = Cluster(1, 1, settings={"max_state_bytes": QUOTA})
    cluster.start()
    write_all(cluster, "n000", KEYS[:8])
    assert words(cluster.up[0]) == []
    write_all(cluster, "n000", KEYS[8:9])
    assert (words(cluster.up[0]), cluster.world.ledger.refused) == (["quota"], {})


def uneven(size: int = 2) -> Cluster:
    """Return a cluster in which `n000` has all of `KEYS`, and `n001` has room for only half."""
    cluster = Cluster(1, size)
    small = cluster.hosts["n001"]
    small.config = replace(small.config, max_state_bytes=QUOTA)
    cluster.start("n000", "n001", apart=5.0)
    write_all(cluster, "n000", KEYS)
    return cluster


def test_node_stops_syncing_at_150_percent_of_quota_and_resumes_after_deletes() -> None:
    cluster = uneven()
    small = cluster.hosts["n001"]
    cluster.run(2 * WARN_AFTER)
    lacking = denied(small, KEYS)
    assert (len(lacking), words(small)) == (15, ["quota", "differs"])
    assert words(cluster.up[0]) == ["differs"]
    small.write(lacking[0], None, only_if=Absent())
    assert cluster.world.ledger.refused == {"behind": 1}
    held = [key for key in KEYS if key not in lacking]
    write_all(cluster, "n000", held + lacking[:10], None)
    cluster.wait_for(lambda: not any(map(words, cluster.up)), within=30, every=1)
    assert [value(small, key) for key in lacking[10:]] == [LARGE] * 5


def test_node_at_its_quota_stops_reporting_stale_data_once_it_has_all_keys() -> None:
    cluster = uneven()
    small = cluster.hosts["n001"]
    write_all(cluster, "n000", KEYS[12:], None)
    cluster.wait_for(lambda: small.node.stale is None, within=30, every=1)
    assert (denied(small, KEYS), words(small)) == (KEYS[12:], ["quota"])


def test_new_node_cannot_finish_initial_sync_from_peer_over_quota() -> None:
    cluster = uneven(3)
    new = cluster.hosts["n002"]
    new.config = replace(new.config, bootstrap=(cluster.hosts["n001"].config.gossip_endpoint,))
    cluster.partition(["n002"], ["n000"], reset=True)
    new.start()
    cluster.run(30)
    assert (new.node.catching_up, denied(new, KEYS)) == (True, [])


def test_new_node_with_too_small_quota_reports_catching_up_and_quota() -> None:
    cluster = Cluster(1, 2)
    small = cluster.hosts["n001"]
    small.config = replace(small.config, max_state_bytes=QUOTA)
    cluster.start("n000")
    write_all(cluster, "n000", KEYS)
    small.start()
    cluster.run(50)
    assert (denied(small, KEYS), words(small)) == ([], ["catching-up", "quota"])


def test_default_quota_is_raised_only_once_to_fit_data_from_before_upgrade() -> None:
    cluster = Cluster(1, 1, settings={"max_state_bytes": QUOTA})
    host = cluster.hosts["n000"]
    host.disk.sync_status = SyncStatus()
    for key in KEYS[:12]:
        host.disk.upsert(Entry(key, EPOCH, LARGE))
    for _ in range(2):
        host.start()
        write_all(cluster, "n000", KEYS[12:])
        assert denied(host, KEYS) == KEYS[17:]
        host.kill(dark=False)


def test_health_reports_lasting_data_mismatch_between_nodes_despite_ongoing_writes() -> None:
    cluster = Cluster(1, 2)
    cluster.hosts["n000"].disk.upsert(Entry("refused", EPOCH + 2 * MAX_VERSION_LEAD, None))
    cluster.start(apart=5.0)
    for second in range(int(WARN_AFTER) + 20):
        assert second > WARN_AFTER - 10 or words(cluster.up[1]) == []
        write_all(cluster, "n000", [f"key {second}"], b"1")
    assert words(cluster.up[1]) == ["differs"]


def test_continuous_writes_cause_no_health_warning_that_data_differs_between_nodes() -> None:
    cluster = Cluster(1, 3, conditions=Conditions(latency=0.2))
    cluster.start(apart=5.0)
    for step in range(int(WARN_AFTER * 15)):
        cluster.write(f"n00{step % 3}", f"key {step % 50}", b"%d" % step)
        cluster.run(0.1)
    assert [words(host) for host in cluster.up] == [[]] * 3


def test_deletes_free_quota_while_tombstones_stay_for_grace_period() -> None:
    grace = 600.0
    settings = {"max_state_bytes": QUOTA, "tombstone_grace": grace, "tombstone_look": 10.0}
    cluster = Cluster(1, 2, settings=settings)
    cluster.start(apart=5.0)
    host = cluster.up[0]

    def fill(prefix: str) -> list[str]:
        keys = [f"{prefix} {number}" for number in range(200)]
        write_all(cluster, "n000", keys, b"1")
        return [key for key in keys if value(host, key)]

    first = fill("first")
    write_all(cluster, "n000", first, None)
    assert (len(first), words(host)) == (196, [])
    second = fill("second")
    assert (len(second), words(host)) == (98, ["quota", "tombstones"])
    assert "196 remembered deletes" in reasons(host)[0]
    assert all(each.node.get(key) for key in first for each in cluster.up)
    cluster.run(grace + 20)
    assert len(second + fill("third")) == 196
    assert cluster.equal()


@pytest.mark.parametrize("founds", [False, True])
def test_new_node_with_too_small_quota_never_becomes_ready(founds: bool) -> None:
    cluster = Cluster(1, 2)
    cluster.start("n000")
    write_all(cluster, "n000", KEYS)
    small = cluster.hosts["n001"]
    small.config = replace(small.config, max_state_bytes=QUOTA)
    if founds:
        small.disk.sync_status = SyncStatus(together=0)
    small.start()
    for _ in range(30):
        cluster.run(10)
        assert not small.node.ready


def test_synced_node_stays_ready_when_quota_is_exceeded() -> None:
    cluster = uneven()
    cluster.run(WARN_AFTER)
    node = cluster.hosts["n001"].node
    assert (node.ready, node.caught_up, node.stale) == (True, True, "behind")


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("size", [2, 3])
def test_node_at_its_quota_stays_stale_after_the_only_peer_with_all_keys_leaves(size, seed) -> None:
    cluster = Cluster(seed, size)
    _, small, *_ = hosts = list(cluster.hosts.values())
    for host in hosts[1:]:
        host.config = replace(host.config, max_state_bytes=QUOTA)
    cluster.start(apart=5.0)
    write_all(cluster, "n000", KEYS)
    for _ in range(60):
        assert {host.node.stale for host in hosts[1:]} == {"behind"}
        cluster.run(0.5)
    cluster.stop("n000")
    cluster.run(300)
    assert (small.node.stale, small.node.ready) == ("behind", True)
    write_all(cluster, "n001", KEYS, None)
    cluster.wait_for(lambda: small.node.stale is None, within=200, every=1)


def test_recently_joined_node_at_its_quota_stays_ready_when_peer_has_far_more_data() -> None:
    cluster = uneven()
    write_all(cluster, "n000", [f"more {number}" for number in range(30)])
    cluster.kill("n001")
    cluster.restart("n001")
    small = cluster.hosts["n001"].node
    for _ in range(20):
        cluster.run(0.5)
        assert (small.ready, small.stale, small.why_key_may_exist("absent")) == (
            True,
            "behind",
            None,
        )
