"""Deleted keys stay deleted when a node returns after the others have discarded the tombstones."""

import pytest
from msgspec.structs import replace

from gossip.core.limits import Limits
from gossip.core.machine.effects import NoticeKind
from gossip.core.members.record import bound_id
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.trust.admission_rules import Admission
from gossip.sim.cluster import Cluster, url_of
from gossip.sim.host import EPOCH
from tests.simulation.observations import denied, value, words
from tests.support.core.core_handshake import KEY, rules

GRACE = 120.0
SETTINGS = {"tombstone_grace": GRACE, "tombstone_look": 10.0, "limits": Limits(tombstones=10)}
WEEK = 7 * 86_400_000


def together(size: int, running: int | None = None) -> Cluster:
    cluster = Cluster(1, size, settings=SETTINGS)
    cluster.start(*list(cluster.hosts)[:running], apart=1.0)
    for key in "access", "stays":
        cluster.write("n000", key, b"1")
    cluster.run(70)
    return cluster


def forget_deletes(cluster: Cluster, *, at: str = "n000", wait: bool = True) -> None:
    """Delete `access`, and then enough other keys that its tombstone will be discarded."""
    cluster.run(0.5)
    for key in "access", *(f"other {number}" for number in range(30)):
        cluster.write(at, key, None)
        cluster.run(0.1)
    if wait:
        cluster.wait_for(lambda: cluster.get(at, "access") is None, within=GRACE + 30, every=5)


def returned(how: str = "stopped", away: tuple[str, ...] = ("n002",)) -> Cluster:
    cluster = together(2 + len(away))
    for name in away:
        cluster.hosts[name].back_up()
        if how == "cut off":
            cluster.partition([name], reset=True)
        elif how != "restored":
            cluster.stop(name) if how == "stopped" else cluster.kill(name)
    forget_deletes(cluster)
    for name in away:
        if how == "restored":
            cluster.kill(name)
            cluster.hosts[name].restore()
        if how != "cut off":
            cluster.restart(name)
    if len(away) > 1:
        # Let the returning nodes connect to each other before they reach the rest.
        cluster.partition(away, reset=True)
        cluster.run(90)
    cluster.heal()
    cluster.run(60)
    return cluster


def old_keys(cluster: Cluster) -> set[str]:
    """Return the keys that any node mentioned in an `old_keys_spread` warning."""
    lines = (each.notice.detail for each in cluster.notices(NoticeKind.OLD_KEYS_SPREAD))
    return {key for line in lines for key in line.partition(":")[0].split(", ")}


def shown(cluster: Cluster, key: str) -> set[tuple[bytes | None, tuple[str, ...]]]:
    """Return the distinct pairs of this key's value and the health problems, over all nodes."""
    return {(value(host, key), tuple(words(host))) for host in cluster.up}


@pytest.mark.parametrize("how", ["stopped", "killed", "cut off", "restored"])
def test_returning_node_applies_delete_whose_tombstone_was_discarded(how: str) -> None:
    cluster = returned(how)
    assert (shown(cluster, "access"), shown(cluster, "stays")) == ({(None, ())}, {(b"1", ())})
    assert old_keys(cluster) == set()


def test_two_nodes_that_return_together_both_apply_missed_delete() -> None:
    assert shown(returned(away=("n002", "n003")), "access") == {(None, ())}


def test_first_node_does_not_resurrect_key_after_forgetting_all_members() -> None:
    cluster = Cluster(1, 3, settings=SETTINGS | {"lost_for": 100.0})
    cluster.start(apart=1.0)
    cluster.write("n000", "access", b"1")
    cluster.run(10)
    cluster.partition(["n000"], reset=True)
    forget_deletes(cluster, at="n001")
    cluster.wait_for(lambda: not cluster.hosts["n000"].node.members(), within=600, every=10)
    cluster.heal()
    cluster.run(60)
    assert shown(cluster, "access") == {(None, ())}


def test_tombstone_hashes_survive_crash_of_all_nodes() -> None:
    cluster = together(3)
    cluster.kill("n002")
    forget_deletes(cluster)
    cluster.run(1)
    for name in "n000", "n001":
        cluster.kill(name)
    cluster.start(apart=1.0)
    cluster.run(30)
    assert shown(cluster, "access") == {(None, ())}


def test_old_writes_from_partitioned_node_replicate_with_warning() -> None:
    cluster = together(3)
    cluster.partition(["n002"], reset=True)
    cluster.write("n002", "own", b"1")
    forget_deletes(cluster)
    cluster.heal()
    cluster.run(60)
    assert (shown(cluster, "access"), shown(cluster, "own")) == ({(None, ())}, {(b"1", ())})
    assert old_keys(cluster) == {"'own'"}


def test_deleted_key_returns_with_warning_if_all_tombstone_hashes_are_lost() -> None:
    cluster = together(3)
    cluster.kill("n002")
    forget_deletes(cluster)
    for name in "n000", "n001":
        cluster.kill(name)
        cluster.hosts[name].config = replace(
            cluster.hosts[name].config, bootstrap=(url_of("n000"), url_of("n001"))
        )
        cluster.restart(name, keep_disk=False)
        cluster.run(10)
    cluster.restart("n002")
    cluster.run(30)
    assert (shown(cluster, "access"), old_keys(cluster)) == ({(b"1", ())}, {"'access'"})


def test_new_node_joining_after_tombstone_cleanup_causes_no_resurrection_warning() -> None:
    cluster = together(3, running=2)
    forget_deletes(cluster)
    cluster.start("n002")
    cluster.write("n002", "own", b"1")
    cluster.run(20)
    assert [(denied(host, ["own", "stays"]), words(host)) for host in cluster.up] == [([], [])] * 3
    assert old_keys(cluster) == set()


def test_a_cluster_that_was_off_for_a_week_keeps_all_keys() -> None:
    cluster = together(3)
    forget_deletes(cluster, wait=False)
    cluster.partition(["n002"])
    cluster.write("n002", "never spread", b"1")
    cluster.run(1)
    for host in cluster.up:
        host.kill(dark=True)
        host.skew = WEEK
    cluster.heal()
    cluster.start(apart=20.0)
    cluster.wait_for(lambda: cluster.get("n000", "access") is None, within=700, every=20)
    kept = ["stays", "never spread"]
    assert [(denied(host, kept), words(host)) for host in cluster.up] == [([], [])] * 3


def test_node_stalled_beyond_grace_period_does_not_resurrect_key() -> None:
    cluster = together(3)
    cluster.stall("n002", 2 * GRACE)
    cluster.partition(["n002"])
    forget_deletes(cluster)
    cluster.run(GRACE)
    cluster.heal()
    cluster.run(60)
    assert shown(cluster, "access") == {(None, ())}


@pytest.mark.parametrize("founds", [False, True])
def test_wiped_node_that_synced_from_outdated_peer_does_not_resurrect_deleted_key(
    founds: bool,
) -> None:
    cluster = together(3, running=2)
    away, new = cluster.hosts["n001"], cluster.hosts["n002"]
    cluster.kill("n001")
    cluster.start("n002")
    forget_deletes(cluster)
    # n002 loses its disk, and can then reach only n001, which missed the deletes.
    cluster.kill("n002")
    new.config = replace(new.config, bootstrap=() if founds else (url_of("n001"),))
    away.config = replace(away.config, bootstrap=(url_of("n000"), url_of("n002")))
    cluster.partition(["n000"], reset=True)
    cluster.restart("n002", keep_disk=False)
    cluster.restart("n001")
    cluster.run(100)
    assert value(new, "stays") == b"1"
    cluster.heal()
    cluster.run(90)
    assert shown(cluster, "access") == {(None, ())}


def test_a_delete_at_a_node_that_is_cut_off_reaches_all_nodes() -> None:
    cluster = together(4)
    cluster.partition(["n003"], reset=True)
    cluster.write("n003", "stays", None)
    forget_deletes(cluster)
    # n002 is down when the late delete arrives, and stays down for half of the grace period.
    cluster.kill("n002")
    cluster.heal()
    cluster.run(GRACE / 2)
    cluster.restart("n002")
    cluster.run(2 * GRACE)
    assert [value(host, "stays") for host in cluster.up] == [None] * 4


def test_returning_node_applies_missed_deletes_after_its_sole_peer_discarded_tombstones() -> None:
    cluster = together(2)
    cluster.kill("n001")
    forget_deletes(cluster)
    cluster.restart("n001")
    cluster.run(20)
    assert shown(cluster, "access") == {(None, ())}


def test_a_node_with_a_slow_clock_can_write_a_key_whose_tombstone_it_never_saw() -> None:
    cluster = together(3, running=2)
    forget_deletes(cluster)
    cluster.hosts["n002"].skew = -3_600_000
    cluster.start("n002", apart=10)
    cluster.partition(["n002"], reset=True)
    cluster.run(5)
    cluster.write("n002", "access", b"2")
    cluster.heal()
    cluster.run(60)
    assert cluster.visible("access", b"2")


def test_deletes_on_both_sides_of_partition_apply_after_tombstones_are_discarded() -> None:
    cluster = together(3)
    cluster.partition(["n002"], reset=True)
    forget_deletes(cluster, wait=False)
    for key in "stays", *(f"session {number}" for number in range(30)):
        cluster.write("n002", key, None)
        cluster.run(0.1)
    cluster.run(2 * GRACE)
    assert cluster.get("n000", "access") is cluster.get("n002", "stays") is None
    cluster.heal()
    cluster.run(60)
    assert shown(cluster, "access") == shown(cluster, "stays") == {(None, ())}
    assert cluster.equal()


@pytest.mark.parametrize("lifetime", [None, 20_000])
def test_node_owned_key_stays_deleted_after_tombstone_cleanup_while_owner_is_down(
    lifetime: int | None,
) -> None:
    admission = {"admission": rules(Admission.REQUIRE, KEY)}
    cluster = Cluster(1, 3, settings=SETTINGS | admission)
    for host in cluster.hosts.values():
        host.disk.sync_status = SyncStatus()
    cluster.start(apart=1.0)
    owner = cluster.hosts["n001"]
    key = f"@{bound_id(bytes.fromhex(owner.node.overview(owner.clock()).me.node_key))}/status"
    cluster.write("n001", key, b"1")
    cluster.run(10)
    cluster.kill("n002")
    cluster.write("n001", key, b"2" if lifetime else None, lifetime=lifetime)
    cluster.run(30)
    forget_deletes(cluster)
    assert cluster.get("n000", key) is None
    cluster.run(1)
    cluster.kill("n001")
    cluster.kill("n000")
    cluster.start("n000", "n002")
    cluster.run(40)
    assert [value(host, key) for host in cluster.up] == [None] * 2
    assert cluster.equal()


def test_a_node_that_returns_with_many_deleted_keys_does_not_fill_the_quota() -> None:
    day = 86_400_000
    cluster = Cluster(1, 2, settings={"max_state_bytes": 2_000_000})
    stayed, away = cluster.hosts.values()
    stayed.disk.sync_status = SyncStatus(floor=EPOCH - 3 * day, contact=EPOCH, inherited=0)
    away.disk.sync_status = SyncStatus(contact=EPOCH - WEEK, inherited=0)
    for number in range(3_500):
        stayed.disk.upsert(Entry(f"live/{number}", EPOCH - day, b"1"))
    for number in range(3_900):
        stayed.disk.dropped.append(Entry(f"old/{number}", EPOCH - 6 * day + number, None))
        away.disk.upsert(Entry(f"old/{number}", EPOCH - WEEK, b"1"))
    cluster.start(apart=5.0)
    cluster.run(90)
    for name in cluster.hosts:
        cluster.write(name, f"new at {name}", b"1")
    cluster.run(1)
    assert not cluster.world.ledger.refused
    assert not [it for it in away.node.entries() if it.key.startswith("old/") and it.raw]
