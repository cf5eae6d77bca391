"""New nodes sync before they report a key as missing, whatever order the nodes start in."""

from itertools import permutations

import pytest
from msgspec.structs import replace

from gossip.core.machine.effects import NoticeKind
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import ESTABLISHED_AFTER, SyncStatus
from gossip.core.replication.bootstrap import MAX_SEARCH_TIME
from gossip.core.replication.catch_up import CATCH_UP_TIMEOUT, COMPARE_TIMEOUT
from gossip.sim.cluster import Cluster, url_of
from gossip.sim.conditions import Conditions
from gossip.sim.host import EPOCH, Host
from tests.simulation.observations import denied, value, words

KEYS = [f"key {number}" for number in range(3_000)]
FAR = Conditions(latency=0.1)
"""A latency at which downloading all of `KEYS` takes seconds."""


def holding(size: int, running: int) -> Cluster:
    """Return a cluster in which the first `running` nodes are up and have all of `KEYS`."""
    cluster = Cluster(1, size, conditions=FAR)
    for key in KEYS:
        cluster.hosts["n000"].disk.upsert(Entry(key, EPOCH, b"1"))
    cluster.start(*list(cluster.hosts)[:running], apart=10.0)
    return cluster


def never_denies(cluster: Cluster, host: Host, within: float = 30.0) -> None:
    """Wait for the node to catch up, checking that it never reports one of `KEYS` as missing."""

    def ready() -> bool:
        assert not denied(host, KEYS[::30])
        return not host.node.catching_up

    cluster.wait_for(ready, within=within, every=0.05)
    assert not denied(host, KEYS)


def test_a_new_node_is_ready_only_with_all_keys_on_its_disk() -> None:
    cluster = holding(2, 1)
    new = cluster.hosts["n001"]
    new.start()
    never_denies(cluster, new)
    cluster.kill("n001", dark=True)
    cluster.kill("n000")
    cluster.restart("n001")
    assert not new.node.catching_up
    assert not denied(new, KEYS)


def test_initial_sync_resumes_after_restart() -> None:
    cluster = holding(2, 1)
    new = cluster.hosts["n001"]
    new.start()
    cluster.wait_for(lambda: len(new.disk.entries) > 0, within=5)
    cluster.kill("n001")
    cluster.partition(["n001"], reset=True)
    cluster.restart("n001")
    cluster.run(2 * MAX_SEARCH_TIME)
    assert new.node.catching_up
    cluster.heal()
    never_denies(cluster, new)


def test_new_node_stops_catching_up_a_minute_after_its_sync_source_dies() -> None:
    """The health check then reports `behind` until the source returns."""
    cluster = holding(2, 1)
    new = cluster.hosts["n001"]
    new.start()
    cluster.wait_for(lambda: any(new.node.entries()), within=5)
    cluster.kill("n000", dark=True)
    assert (
        cluster.wait_for(lambda: not new.node.catching_up, within=70, every=1)
        >= CATCH_UP_TIMEOUT - 2
    )
    assert "behind" in words(new)
    cluster.restart("n000")
    cluster.wait_for(lambda: not words(new), within=60, every=1)
    assert not denied(new, KEYS)


def test_node_joining_through_syncing_peer_waits_for_all_keys() -> None:
    cluster = holding(3, 1)
    last = cluster.hosts["n002"]
    last.config = replace(last.config, bootstrap=(url_of("n001"),))
    cluster.partition(["n002"], ["n000"], reset=True)
    cluster.start("n001", "n002")
    never_denies(cluster, last)


@pytest.mark.parametrize("skew", [0, -EPOCH + 1_000, 365 * 86_400_000])
def test_wiped_first_node_catches_up_when_existing_cluster_reconnects(skew: int) -> None:
    cluster = holding(3, 3)
    first = cluster.hosts["n000"]
    cluster.kill("n000")
    first.skew = skew
    cluster.restart("n000", keep_disk=False)
    assert first.node.ready
    cluster.wait_for(lambda: first.node.catching_up, within=10)
    never_denies(cluster, first)


@pytest.mark.parametrize("skew", [0, -2 * 86_400_000])
def test_node_that_bootstrapped_in_partition_keeps_writes_and_catches_up(skew: int) -> None:
    cluster = holding(2, 1)
    new = cluster.hosts["n001"]
    new.skew = skew
    cluster.partition(["n001"], reset=True)
    new.start()
    cluster.wait_for(lambda: not new.node.catching_up, within=MAX_SEARCH_TIME + 1)
    new.write("own", b"1")
    cluster.run(3_600)
    cluster.heal()
    cluster.wait_for(lambda: new.node.catching_up, within=20)
    never_denies(cluster, new)
    cluster.wait_for(lambda: cluster.visible("own", b"1"), within=20, every=1)


def small_cluster(age: float) -> Cluster:
    """Return a cluster of three nodes that have shared one key for `age` seconds.

    A fourth host, `n003`, has not started yet. Its store is complete and contains all of `KEYS`.
    """
    cluster = Cluster(1, 4, conditions=FAR)
    cluster.start("n000", "n001", "n002", apart=3.0)
    cluster.write("n000", "own", b"1")
    cluster.run(age)
    disk = cluster.hosts["n003"].disk
    disk.sync_status = SyncStatus()
    for key in KEYS:
        disk.upsert(Entry(key, EPOCH, b"1"))
    return cluster


def test_joining_node_with_more_data_does_not_make_established_nodes_unready() -> None:
    cluster = small_cluster(age=ESTABLISHED_AFTER + 10)
    cluster.hosts["n003"].start()
    for _ in range(400):
        cluster.run(0.05)
        assert not any(host.node.catching_up for host in cluster.up)
    assert cluster.equal()


def test_cluster_stuck_in_initial_sync_from_dead_node_recovers_when_one_node_restarts() -> None:
    cluster = small_cluster(age=10)
    nodes, source = cluster.up, cluster.hosts["n003"]
    # Keep the three nodes apart until all of them are downloading from the source. Otherwise, one
    # could use another as a second source, and the cluster would recover without a restart.
    cluster.partition(["n000"], ["n001", "n002"], reset=True)
    cluster.partition(["n001"], ["n002"], reset=True)
    source.config = replace(source.config, bootstrap=tuple(url_of(host.name) for host in nodes))
    source.start()
    cluster.wait_for(lambda: all(host.node.catching_up for host in nodes), within=5)
    cluster.run(1)
    cluster.kill("n003")
    cluster.heal()
    cluster.run(CATCH_UP_TIMEOUT + 20)
    assert len(cluster.links()) == 3
    assert [host.node.readiness_problem for host in cluster.up] == ["behind"] * 3
    cluster.kill("n001")
    # Follow the troubleshooting page's steps for peers that are gone.
    nodes[1].config = replace(nodes[1].config, found_after=10.0, found_after_is_set=True)
    cluster.restart("n001")
    cluster.wait_for(lambda: all(host.node.ready for host in cluster.up), within=80, every=1)


def test_sync_source_that_restarts_empty_does_not_end_initial_sync_early() -> None:
    cluster = holding(3, 2)
    source, new = cluster.hosts["n001"], cluster.hosts["n002"]
    new.config = replace(new.config, bootstrap=(url_of("n001"),))
    cluster.partition(["n002"], ["n000"], reset=True)
    new.start()
    cluster.wait_for(lambda: any(new.node.entries()), within=5)
    source.kill(dark=False)
    cluster.restart("n001", keep_disk=False)
    never_denies(cluster, new)


@pytest.mark.parametrize("apart", [0.0, 1.9, 2.1, 30.0, 61.0])
@pytest.mark.parametrize("bootstraps", [1, 3])
def test_new_cluster_bootstraps_in_any_start_order(bootstraps: int, apart: float) -> None:
    for seed, order in enumerate(permutations(["n000", "n001", "n002"])):
        cluster = Cluster(seed, 3, bootstraps=bootstraps)
        for name in order:
            cluster.start(name)
            cluster.write(name, name, b"1")
            cluster.run(apart)
        cluster.run(10)
        assert [(denied(host, order), words(host)) for host in cluster.up] == [([], [])] * 3


def test_stopping_node_hands_over_write_whose_push_was_lost() -> None:
    cluster = Cluster(1, 3, settings={"interval": 3_600.0})
    cluster.start(apart=5.0)
    cluster.world.network.conditions = Conditions(loss=1.0)
    cluster.write("n002", "k", b"1")
    cluster.run(0.05)
    cluster.world.network.conditions = Conditions()
    assert cluster.get("n000", "k") is cluster.get("n001", "k") is None
    cluster.stop("n002")
    cluster.run(0.2)
    assert cluster.visible("k", b"1")
    assert not cluster.notices(NoticeKind.NOT_HANDED_OVER)


@pytest.mark.parametrize("peer", ["frozen", "dead", "dying"])
def test_stopping_node_warns_promptly_if_no_peer_confirms_handover(peer: str) -> None:
    cluster = Cluster(1, 2)
    cluster.start(apart=5.0)
    cluster.stall("n000", 60.0)
    cluster.write("n001", "k", b"1")
    if peer == "dead":
        cluster.kill("n000")
    cluster.run(0.2)
    cluster.stop("n001")
    if peer == "dying":
        cluster.kill("n000")
    cluster.run(1.1)
    assert [each.host for each in cluster.notices(NoticeKind.NOT_HANDED_OVER)] == ["n001"]


def test_stalled_initial_sync_keeps_node_unready_and_blocks_bootstrap() -> None:
    cluster = holding(3, 1)
    new, last = cluster.hosts["n001"], cluster.hosts["n002"]
    new.start()
    cluster.wait_for(lambda: any(new.node.entries()), within=5)
    cluster.kill("n000", dark=True)
    cluster.run(3 * CATCH_UP_TIMEOUT)
    assert (new.node.readiness_problem, new.node.stale, new.node.caught_up) == (
        "behind",
        "behind",
        False,
    )
    last.config = replace(last.config, bootstrap=(url_of("n001"),))
    last.start()
    cluster.run(40)
    assert last.node.readiness_problem == "provisional"


def restarted_after_writes(size: int = 2) -> tuple[Cluster, Host]:
    """Return a cluster and its last host, which just restarted after all `KEYS` changed."""
    cluster = holding(size, size)
    host = cluster.up[-1]
    cluster.stop(host.name)
    cluster.run(3)
    for key in KEYS:
        cluster.write("n000", key, b"2")
    cluster.run(1)
    host.start()
    return cluster, host


def test_restarted_node_serves_reads_but_is_unready_until_synced() -> None:
    cluster, host = restarted_after_writes()
    cluster.wait_for(lambda: not host.node.starting, within=2)
    node = host.node
    assert (node.readiness_problem, node.stale, node.why_key_may_exist(), node.caught_up) == (
        "starting",
        None,
        None,
        True,
    )
    assert cluster.wait_for(lambda: node.ready, within=COMPARE_TIMEOUT) < COMPARE_TIMEOUT - 2
    assert {value(host, key) for key in KEYS} == {b"2"}


def test_a_restarted_node_waits_ten_seconds_at_most_for_a_peer() -> None:
    cluster, host = restarted_after_writes()
    cluster.wait_for(lambda: not host.node.starting, within=2)
    cluster.stall("n000", 60)
    assert cluster.wait_for(lambda: host.node.ready, within=COMPARE_TIMEOUT) > COMPARE_TIMEOUT - 3


@pytest.mark.parametrize("dying", ["n000", "n001"])
def test_restarted_node_syncs_with_another_peer_if_one_dies(dying: str) -> None:
    cluster, host = restarted_after_writes(3)
    cluster.wait_for(lambda: any(value(host, key) == b"2" for key in KEYS), within=5)
    cluster.kill(dying)
    cluster.wait_for(lambda: host.node.ready, within=COMPARE_TIMEOUT)
    assert {value(host, key) for key in KEYS} == {b"2"}


def test_restarted_node_does_not_wait_for_peer_with_empty_disk() -> None:
    cluster = holding(2, 2)
    cluster.kill("n000")
    cluster.kill("n001")
    cluster.restart("n001", keep_disk=False)
    cluster.restart("n000")
    assert cluster.wait_for(lambda: cluster.hosts["n000"].node.ready, within=5) < 2.5


def test_often_restarted_node_stays_caught_up_when_peer_with_more_data_joins() -> None:
    cluster = Cluster(1, 3, conditions=FAR)
    cluster.start("n000", "n001", apart=3.0)
    for end, seconds in [(cluster.stop, 55)] * 6 + [(cluster.kill, 70)] * 6:
        cluster.run(seconds)
        end("n000")
        cluster.run(1.5)
        cluster.restart("n000")
    stranger = cluster.hosts["n002"]
    stranger.disk.sync_status = SyncStatus()
    for key in KEYS:
        stranger.disk.upsert(Entry(key, EPOCH, b"1"))
    stranger.start()
    for _ in range(100):
        cluster.run(0.05)
        assert cluster.hosts["n000"].node.caught_up
