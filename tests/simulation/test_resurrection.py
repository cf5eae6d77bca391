"""A node returns after the others have forgotten deletes that it never saw."""

import pytest
from msgspec.structs import replace

from gossip.core.effects import NoticeKind
from gossip.core.limits import Limits
from gossip.core.members.admission_rules import Admission
from gossip.core.members.record import bound_id
from gossip.core.replica.sync_status import SyncStatus
from gossip.sim.cluster import Cluster, url_of
from gossip.sim.conditions import Conditions
from tests.simulation.asking import denied, reasons, value, words
from tests.support.meeting import KEY, rules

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
    """Delete `access`, and so many keys after it that its tombstone is dropped."""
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
        # They meet each other first.
        cluster.partition(away, reset=True)
        cluster.run(90)
    cluster.heal()
    cluster.run(60)
    return cluster


@pytest.mark.parametrize("how", ["stopped", "killed", "cut off", "restored"])
def test_a_node_that_missed_a_forgotten_delete_keeps_the_key_to_itself(how: str) -> None:
    cluster = returned(how)
    assert [value(host, "access") for host in cluster.up] == [None, None, b"1"]
    assert cluster.visible("stays", b"1")
    assert [words(host) for host in cluster.up] == [[], [], ["withheld"]]
    assert reasons(cluster.up[2])[0].startswith("withheld: 'access': ")
    [told] = cluster.notices(NoticeKind.KEYS_WITHHELD)
    assert told.notice.detail == "'access'"


def test_two_nodes_that_were_away_do_not_vouch_for_each_other() -> None:
    cluster = returned(away=("n002", "n003"))
    assert [value(host, "access") for host in cluster.up] == [None, None, b"1", b"1"]


def test_a_first_node_that_was_cut_off_until_it_forgot_its_members_revives_nothing() -> None:
    cluster = Cluster(1, 3, settings=SETTINGS | {"lost_for": 100.0})
    cluster.start(apart=1.0)
    cluster.write("n000", "access", b"1")
    cluster.run(10)
    cluster.partition(["n000"], reset=True)
    forget_deletes(cluster, at="n001")
    cluster.wait_for(lambda: not cluster.hosts["n000"].node.members(), within=600, every=10)
    cluster.run(2 * GRACE)
    cluster.heal()
    cluster.run(60)
    assert [value(host, "access") for host in cluster.up] == [b"1", None, None]


def test_a_key_stays_withheld_after_a_restart() -> None:
    cluster = returned()
    cluster.kill("n002")
    cluster.restart("n002")
    cluster.run(60)
    assert [value(host, "access") for host in cluster.up] == [None, None, b"1"]
    assert words(cluster.up[2]) == ["withheld"]


@pytest.mark.parametrize("written", [b"2", None])
def test_a_write_ends_the_withholding_for_good(written: bytes | None) -> None:
    cluster = returned()
    cluster.write("n002", "access", written)
    cluster.run(0.1)
    cluster.kill("n002")
    cluster.restart("n002")
    cluster.run(20)
    assert [(value(host, "access"), words(host)) for host in cluster.up] == [(written, [])] * 3


def test_a_newcomer_withholds_nothing() -> None:
    cluster = together(3, running=2)
    forget_deletes(cluster)
    cluster.start("n002")
    cluster.write("n002", "own", b"1")
    cluster.run(20)
    assert [(denied(host, ["own", "stays"]), words(host)) for host in cluster.up] == [([], [])] * 3


def test_a_cluster_that_was_off_for_a_week_withholds_nothing() -> None:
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


def test_a_node_that_stood_still_beyond_the_grace_revives_nothing() -> None:
    cluster = together(3)
    cluster.run(700)
    cluster.stall("n002", 2 * GRACE)
    cluster.partition(["n002"])
    forget_deletes(cluster)
    cluster.run(GRACE)
    cluster.heal()
    cluster.run(60)
    assert [value(host, "access") for host in cluster.up] == [None, None, b"1"]
    assert words(cluster.up[2]) == ["withheld"]


@pytest.mark.parametrize("founds", [False, True])
def test_no_deleted_key_returns_through_an_empty_node(founds: bool) -> None:
    cluster = together(3, running=2)
    away, new = cluster.hosts["n001"], cluster.hosts["n002"]
    cluster.kill("n001")
    cluster.start("n002")
    forget_deletes(cluster)
    # The third node loses its disk, and meets only the one that was away.
    cluster.kill("n002")
    new.config = replace(new.config, bootstrap=() if founds else (url_of("n001"),))
    away.config = replace(away.config, bootstrap=(url_of("n000"), url_of("n002")))
    cluster.partition(["n000"], reset=True)
    cluster.restart("n002", keep_disk=False)
    cluster.restart("n001")
    cluster.run(1_000)
    assert value(new, "stays") == b"1"
    cluster.heal()
    cluster.run(90)
    assert value(cluster.up[0], "access") is None
    assert [words(host) for host in cluster.up] == [[], ["withheld"], ["withheld"]]


def test_a_delete_at_a_node_that_is_cut_off_reaches_all_nodes() -> None:
    cluster = together(4)
    cluster.partition(["n003"], reset=True)
    cluster.write("n003", "stays", None)
    forget_deletes(cluster)
    # This node is away when the late delete arrives, and for half of a grace.
    cluster.kill("n002")
    cluster.heal()
    cluster.run(GRACE / 2)
    cluster.restart("n002")
    cluster.run(2 * GRACE)
    assert [value(host, "stays") for host in cluster.up] == [None] * 4


def test_a_lone_node_keeps_its_deletes_for_a_partner_that_returns() -> None:
    cluster = Cluster(1, 2, settings=SETTINGS | {"lost_for": 100.0})
    cluster.start(apart=1.0)
    cluster.write("n000", "access", b"1")
    cluster.run(10)
    cluster.kill("n001")
    forget_deletes(cluster, wait=False)
    cluster.run(10 * GRACE)
    cluster.restart("n001")
    cluster.run(20)
    assert [(value(host, "access"), words(host)) for host in cluster.up] == [(None, [])] * 2


def test_a_lone_node_says_that_it_forgets_deletes_that_fill_its_quota() -> None:
    cluster = Cluster(1, 2, settings=SETTINGS | {"lost_for": 100.0, "max_state_bytes": 40_000})
    cluster.start(apart=1.0)
    cluster.write("n000", "access", b"1")
    cluster.run(10)
    cluster.kill("n001")
    cluster.run(60)
    forget_deletes(cluster)
    assert cluster.notices(NoticeKind.DELETES_FORGOTTEN)
    cluster.restart("n001")
    cluster.run(20)
    assert [value(host, "access") for host in cluster.up] == [None, b"1"]
    assert words(cluster.up[1]) == ["withheld"]


def test_a_newcomer_that_restarts_makes_the_only_full_node_withhold_nothing() -> None:
    cluster = together(3, running=2)
    cluster.kill("n001")
    forget_deletes(cluster, wait=False)
    kept = [f"kept {number}" for number in range(2_000)]
    for key in kept:
        cluster.write("n000", key, b"1")
    cluster.run(3 * GRACE)
    live, new = cluster.hosts["n000"], cluster.hosts["n002"]
    cluster.world.network.conditions = Conditions(latency=0.2)
    new.start()
    cluster.wait_for(lambda: len(new.disk.entries) > 1_000, within=10)
    cluster.kill("n002")
    cluster.restart("n002")
    for _ in range(300):
        cluster.run(0.1)
        assert live.node.ready
    assert [(denied(host, kept), words(host)) for host in cluster.up] == [([], ["lost"])] * 2


def test_a_stop_warns_that_no_peer_has_the_withheld_keys() -> None:
    cluster = returned("killed")
    cluster.stop("n002")
    cluster.run(2)
    assert [each.host for each in cluster.notices(NoticeKind.NOT_HANDED_OVER)] == ["n002"]


def test_a_newcomer_with_a_slow_clock_makes_nobody_withhold() -> None:
    cluster = together(3, running=2)
    forget_deletes(cluster)
    cluster.stop("n001")
    cluster.hosts["n002"].skew = -52 * WEEK
    cluster.start("n002", apart=10)
    cluster.write("n002", "own", b"1")
    for _ in range(100):
        cluster.run(0.2)
        assert all(host.node.ready for host in cluster.up)
    assert cluster.visible("own", b"1")


def test_a_node_that_had_to_forget_its_own_deletes_still_revives_nothing() -> None:
    cluster = Cluster(1, 3, settings=SETTINGS | {"max_state_bytes": 40_000, "lost_for": 100.0})
    cluster.start(apart=1.0)
    cluster.write("n000", "access", b"1")
    cluster.run(700)
    cluster.partition(["n002"], reset=True)
    cluster.run(60)
    forget_deletes(cluster, wait=False)
    cluster.run(20)
    for number in range(30):
        cluster.write("n002", f"session {number}", None)
        cluster.run(0.1)
    cluster.run(2 * GRACE)
    assert "n002" in {each.host for each in cluster.notices(NoticeKind.DELETES_FORGOTTEN)}
    cluster.heal()
    cluster.run(90)
    assert [value(host, "access") for host in cluster.up] == [None, None, b"1"]


def test_a_late_delete_of_an_owned_key_keeps_its_signature() -> None:
    cluster = Cluster(1, 3, settings={"admission": rules(Admission.REQUIRE, KEY)})
    for host in cluster.hosts.values():
        host.disk.sync_status = SyncStatus()
    cluster.start(apart=1.0)
    owner = cluster.hosts["n001"]
    key = f"@{bound_id(bytes.fromhex(owner.node.overview(owner.clock()).me.node_key))}/status"
    cluster.write("n001", key, b"1")
    cluster.run(10)
    assert cluster.visible(key, b"1")
    cluster.partition(["n001"], reset=True)
    cluster.write("n001", key, None)
    cluster.run(100)
    cluster.heal()
    cluster.wait_for(lambda: cluster.visible(key, None), within=30, every=1)


def test_a_stop_during_the_check_warns_that_keys_may_be_at_no_peer() -> None:
    cluster = together(3)
    cluster.partition(["n002"], reset=True)
    cluster.write("n002", "only here", b"1")
    forget_deletes(cluster)
    cluster.world.network.conditions = Conditions(latency=0.05)
    cluster.heal()
    cluster.wait_for(lambda: not cluster.hosts["n002"].node.ready, within=90)
    cluster.stop("n002")
    cluster.run(2)
    assert [each.host for each in cluster.notices(NoticeKind.NOT_HANDED_OVER)] == ["n002"]
