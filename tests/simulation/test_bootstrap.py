"""A new node bootstraps a cluster only when that is safe, and reports when data may be missing."""

from math import inf
from random import Random

import pytest
from msgspec.structs import replace

from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import KeyWrite
from gossip.core.replica.conditions import Absent
from gossip.core.trust.admission_rules import Admission, Rules
from gossip.sim.cluster import Cluster, url_of
from gossip.sim.conditions import Conditions
from tests.simulation.observations import denied, value, words
from tests.support.core.core_handshake import KEY, OTHER_KEY, rules


def running(size: int = 3, **settings) -> Cluster:
    """Return a cluster that stores `setting`, and in which every node is a bootstrap peer."""
    cluster = Cluster(1, size, bootstraps=size, settings=settings)
    cluster.start()
    cluster.wait_for(lambda: all(host.node.ready for host in cluster.up), within=1.5)
    cluster.write("n000", "setting", b'"chosen"')
    cluster.run(5)
    return cluster


def replaced(cluster: Cluster, name: str, /, **changes):
    host = cluster.hosts[name]
    cluster.kill(name)
    host.config = replace(host.config, **changes)
    cluster.restart(name, keep_disk=False)
    return host


@pytest.mark.parametrize(
    "changes",
    [
        {"admission": rules(Admission.REQUIRE, OTHER_KEY)},
        {"admission": Rules()},
        {"admission": replace(rules(Admission.REQUIRE, KEY), cluster="another")},
        {"node_id": "n000", "bootstrap": (url_of("n000"),)},
    ],
    ids=["key", "no key", "cluster", "id"],
)
def test_new_node_rejected_by_peer_stays_unready_after_peer_dies(changes) -> None:
    cluster = running(2, admission=rules(Admission.REQUIRE, KEY))
    new = replaced(cluster, "n001", **changes)
    cluster.run(10)
    cluster.kill("n000")
    cluster.run(200)
    assert (new.node.ready, denied(new, ["setting"]), words(new)[0]) == (False, [], "refused")


def test_rejection_log_includes_name_and_address_of_new_node() -> None:
    cluster = running(2, admission=rules(Admission.REQUIRE, KEY))
    replaced(cluster, "n001", admission=rules(Admission.REQUIRE, OTHER_KEY), name="shop-2")
    cluster.run(30)
    refusals = [it.notice for it in cluster.notices(NoticeKind.NOT_ADMITTED) if it.host == "n000"]
    assert any(it.name == "shop-2" and url_of("n001") in it.detail for it in refusals)


def test_new_node_stays_unready_if_its_bootstrap_peer_was_refused_by_the_cluster() -> None:
    cluster = running(admission=rules(Admission.REQUIRE, KEY))
    wrong = rules(Admission.REQUIRE, OTHER_KEY)
    replaced(cluster, "n001", admission=wrong, bootstrap=(url_of("n000"),))
    last = replaced(cluster, "n002", admission=wrong, bootstrap=(url_of("n001"),))
    cluster.run(200)
    assert (last.node.ready, words(last)[0]) == (False, "refused")


def all_down_and_one_empty(**changes):
    cluster = running()
    cluster.kill("n000")
    cluster.kill("n001")
    return cluster, replaced(cluster, "n002", **changes)


def test_new_node_waiting_for_peers_reports_stale_data_and_rejects_conditional_writes() -> None:
    """Unconditional writes are accepted, and replicate when the peers return."""
    cluster, new = all_down_and_one_empty()
    cluster.run(2.5)
    new.write("own", b"1")
    new.write("setting", b'"default"', only_if=Absent())
    cluster.run(50)
    assert (new.node.ready, new.node.stale, words(new)[0]) == (False, "provisional", "provisional")
    assert (denied(new, ["own", "setting"]), cluster.world.ledger.refused) == (
        ["setting"],
        {"behind": 1},
    )
    cluster.restart("n000")
    cluster.restart("n001")
    cluster.run(10)
    assert cluster.visible("setting", b'"chosen"')
    assert cluster.visible("own", b"1")
    assert [(host.node.ready, host.node.stale) for host in cluster.up] == [(True, None)] * 3


def test_new_node_keeps_waiting_for_unreachable_bootstrap_peers_by_default() -> None:
    cluster, new = all_down_and_one_empty()
    cluster.run(600)
    new.write("setting", b'"default"', only_if=Absent())
    assert (new.node.ready, words(new)[0]) == (False, "provisional")
    cluster.restart("n000")
    cluster.wait_for(lambda: new.node.ready, within=15)
    assert value(new, "setting") == b'"chosen"'


def test_local_write_and_restart_do_not_make_new_node_ready_while_peers_are_down() -> None:
    cluster, new = all_down_and_one_empty(found_after_is_set=True)
    cluster.run(30)
    new.write("own", b"1")
    cluster.run(1)
    cluster.kill("n002")
    cluster.restart("n002")
    cluster.run(55)
    assert (new.node.ready, value(new, "own")) == (False, b"1")
    cluster.run(10)
    assert (new.node.ready, new.node.stale) == (True, None)


def test_node_with_infinite_bootstrap_timeout_bootstraps_only_once_all_peers_respond() -> None:
    cluster, new = all_down_and_one_empty(found_after=inf)
    cluster.run(3_600)
    assert (new.node.ready, words(new)[0]) == (False, "provisional")
    for name in "n000", "n001":
        cluster.hosts[name].config = replace(cluster.hosts[name].config, found_after=inf)
        cluster.restart(name, keep_disk=False)
    cluster.wait_for(lambda: all(host.node.ready for host in cluster.up), within=2)


def test_time_spent_stalled_does_not_count_towards_bootstrap_timeout() -> None:
    cluster, new = all_down_and_one_empty(found_after_is_set=True)
    cluster.stall("n002", 100)
    cluster.run(110)
    assert not new.node.ready


def test_unresponsive_bootstrap_peer_of_one_node_delays_bootstrap_of_all_nodes() -> None:
    cluster = Cluster(1, 4, settings={"found_after_is_set": True})
    for before, name in ("n001", "n002"), ("n002", "n003"):
        host = cluster.hosts[name]
        host.config = replace(host.config, bootstrap=(url_of(before),))
    cluster.start("n001", "n002", "n003", apart=1.0)
    cluster.run(50)
    assert [host.node.stale for host in cluster.up] == ["provisional"] * 3
    cluster.run(10)
    assert all(host.node.ready for host in cluster.up)


SHARED = "ws://cluster.example/ws"
with_and_without_key = pytest.mark.parametrize(
    "admission", [Rules(), rules(Admission.REQUIRE, KEY)], ids=["no key", "key"]
)


@with_and_without_key
@pytest.mark.parametrize("outage", [0, 200])
def test_new_nodes_bootstrap_one_minute_after_shared_url_starts_answering(admission, outage):
    """The URL may also lead to a node that has data. With a key, it answers with a redirect."""
    cluster = Cluster(1, 3, settings={"bootstrap": (SHARED,), "admission": admission})
    if outage:
        cluster.start()
        cluster.run(outage)
    cluster.world.network.register(SHARED, "n000")
    if not outage:
        cluster.start()
    cluster.run(55)
    for host in cluster.up:
        assert host.node.stale == "provisional"
        assert "within 60 seconds" in host.node.overview(host.clock()).reasons[0]
    all_get_ready(cluster)


def test_new_node_keeps_waiting_if_shared_url_leads_only_to_itself() -> None:
    cluster = Cluster(1, 2, settings={"bootstrap": (SHARED,)})
    cluster.world.network.register(SHARED, "n000")
    cluster.start("n000")
    cluster.run(200)
    assert not cluster.hosts["n000"].node.ready


@with_and_without_key
def test_new_node_behind_shared_url_keeps_waiting_for_bootstrap_peer_of_its_peer(admission):
    cluster = Cluster(1, 3, settings={"admission": admission})
    cluster.world.network.register(SHARED, "n001")
    last = cluster.hosts["n002"]
    last.config = replace(last.config, bootstrap=(SHARED,))
    cluster.start("n001", "n002")
    cluster.run(200)
    assert [host.node.stale for host in cluster.up] == ["provisional"] * 2
    assert "keeps waiting" in last.node.overview(last.clock()).reasons[0]


def test_a_restarted_node_lists_all_members_as_soon_as_it_is_ready() -> None:
    cluster = running(5)
    cluster.world.network.conditions = Conditions(latency=0.05)
    cluster.stop("n000")
    cluster.run(3)
    cluster.restart("n000")
    assert cluster.wait_for(lambda: cluster.hosts["n000"].node.ready, within=2) < 1
    assert list(cluster.statuses("n000").values()) == ["active"] * 4


def test_a_restarted_node_waits_two_seconds_for_silent_members() -> None:
    cluster = running()
    cluster.kill("n000")
    cluster.partition(["n000"])
    cluster.restart("n000")
    node = cluster.hosts["n000"].node
    assert cluster.wait_for(lambda: node.ready, within=2.3) > 1.9
    assert node.stale == "minority"


def test_node_reports_minority_after_recently_losing_half_of_cluster() -> None:
    cluster = running(4)
    node = cluster.hosts["n000"].node
    cluster.kill("n003")
    cluster.run(10)
    assert node.stale is None
    cluster.kill("n002")
    cluster.run(600)
    assert node.stale == "minority"
    cluster.run(70)
    assert node.stale is None
    cluster.kill("n001")
    cluster.run(1_000)
    assert node.stale == "minority"


def test_graceful_leaves_do_not_make_remaining_node_stale() -> None:
    cluster = running()
    cluster.stop("n001")
    cluster.stop("n002")
    cluster.run(5)
    assert cluster.hosts["n000"].node.stale is None


def test_new_node_waiting_for_peers_warns_of_unreplicated_writes_at_shutdown() -> None:
    cluster, new = all_down_and_one_empty()
    new.write("own", b"1")
    cluster.run(5)
    cluster.stop("n002")
    cluster.run(2)
    assert [each.host for each in cluster.notices(NoticeKind.NOT_HANDED_OVER)] == ["n002"]


def test_starting_node_does_not_store_write_that_requires_copies_on_all_members() -> None:
    cluster = running(5)
    cluster.world.network.conditions = Conditions(latency=0.02, jitter=0.05)
    cluster.kill("n000")
    cluster.run(80)
    cluster.restart("n000")
    host = cluster.hosts["n000"]
    while host.node.starting:
        host.batch(KeyWrite("k", b"1"), copies="all")
        cluster.run(0.005)
    cluster.run(1)
    assert value(host, "k") is None


def test_node_that_never_reached_bootstrap_peer_warns_at_shutdown() -> None:
    cluster = running(2)
    cluster.stop("n000")
    cluster.run(2)
    cluster.write("n001", "own", b"1")
    cluster.run(1)
    cluster.kill("n001")
    cluster.restart("n001")
    cluster.run(5)
    cluster.stop("n001")
    cluster.run(2)
    assert [each.host for each in cluster.notices(NoticeKind.NOT_HANDED_OVER)] == ["n001"]


def in_a_row(seed: int, size: int = 6) -> Cluster:
    """Return a chain of hosts, each of which can reach only its neighbors.

    Each host's bootstrap peer is the previous host. The first host uses n001.
    """
    conditions = Conditions(latency=0.02, jitter=0.1)
    cluster = Cluster(seed, size, conditions=conditions)
    names = list(cluster.hosts)
    for at, host in enumerate(cluster.hosts.values()):
        host.config = replace(host.config, bootstrap=(url_of(names[abs(at - 1)]),))
        cluster.partition([host.name], names[at + 2 :])
    return cluster


def start_in_any_order(cluster: Cluster, seed: int, names: list[str]) -> None:
    rng = Random(seed)
    for name in rng.sample(names, len(names)):
        cluster.start(name, apart=rng.choice([0, 0.1, 3]))


def all_get_ready(cluster: Cluster) -> None:
    cluster.wait_for(lambda: all(host.node.ready for host in cluster.up), within=60, every=0.5)


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("hidden", [(), ("n002", "n003", "n004", "n005")], ids=["public", "NAT"])
def test_two_new_sites_joined_by_one_connection_bootstrap_cluster(seed: int, hidden) -> None:
    cluster = Cluster(seed, 6, bootstraps=2, unreachable=hidden)
    east, west = ["n000", "n002", "n003"], ["n001", "n004", "n005"]
    for gateway, *others in east, west:
        for host in map(cluster.hosts.get, others):
            host.config = replace(host.config, bootstrap=(url_of(gateway),))
    cluster.partition(east[1:], west)
    cluster.partition(east[:1], west[1:])
    cluster.start(*east[1:], *west, east[0], apart=0.2)
    all_get_ready(cluster)
    cluster.run(15)
    assert not any(each.record.founders for each in cluster.up[0].node.members())


@pytest.mark.parametrize("seed", range(5))
def test_no_node_bootstraps_while_distant_member_waits_for_bootstrap_peer(seed: int) -> None:
    cluster = in_a_row(seed)
    start_in_any_order(cluster, seed, list(cluster.hosts)[1:])
    cluster.run(90)
    assert [host.name for host in cluster.up if host.node.ready] == []
    cluster.start("n000")
    all_get_ready(cluster)


def test_node_behind_shared_url_keeps_waiting_for_bootstrap_peer_of_distant_member() -> None:
    cluster = in_a_row(1)
    cluster.world.network.register(SHARED, "n004")
    last = cluster.hosts["n005"]
    last.config = replace(last.config, bootstrap=(SHARED,))
    cluster.start(*list(cluster.hosts)[1:])
    cluster.run(130)
    assert [host.name for host in cluster.up if host.node.ready] == []


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("fate", ["runs", "crashes"])
def test_empty_nodes_do_not_bootstrap_while_indirectly_connected_member_has_data(
    seed: int, fate: str
) -> None:
    """The data can't replicate beyond n001, whose quota is too small to store it."""
    cluster = in_a_row(seed)
    holder, full, *others = cluster.hosts.values()
    holder.config = replace(holder.config, bootstrap=())
    full.config = replace(full.config, max_state_bytes=1)
    cluster.start("n000", apart=1.0)
    cluster.write("n000", "setting", b'"chosen"')
    start_in_any_order(cluster, seed, list(cluster.hosts)[1:])
    cluster.run(20)
    if fate == "crashes":
        cluster.kill("n000", dark=True)
    cluster.run(130)
    assert [host.name for host in others if host.node.ready] == []
