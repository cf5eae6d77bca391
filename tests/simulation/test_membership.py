"""Membership: how nodes find each other, fail, leave and come back."""

from collections.abc import Collection

import msgspec
import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.node import Node
from gossip.sim.cluster import Cluster, url_of
from gossip.sim.conditions import Conditions
from gossip.sim.host import Host
from tests.simulation.clusters import SPARSE, formed, meshed, suspected_by_all

DETECTED = NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED


def unlisted_by_all(cluster: Cluster, name: str) -> bool:
    return all(name not in cluster.statuses(host.name) for host in cluster.up)


def test_three_nodes_find_each_other_through_one_bootstrap_peer() -> None:
    cluster = Cluster(1, 3)
    cluster.start()
    assert cluster.wait_for(cluster.complete, within=5) < 5


def test_each_pair_of_nodes_keeps_exactly_one_link() -> None:
    cluster = Cluster(1, 6)
    cluster.start()
    cluster.wait_for(lambda: meshed(cluster), within=10)
    cluster.run(30)
    assert meshed(cluster)
    assert cluster.notices(*DETECTED) == []


@pytest.mark.parametrize("seed", range(5))
def test_simultaneous_connects_leave_one_connection(seed: int) -> None:
    cluster = Cluster(seed, 2, bootstraps=2)
    cluster.start()
    cluster.run(0.02)
    cluster.wait_for(lambda: meshed(cluster), within=5)
    cluster.run(30)
    assert cluster.links() == {("n000", "n001"): 1}
    assert cluster.notices(*DETECTED) == []


def test_node_that_connects_to_itself_disconnects_and_rarely_retries() -> None:
    cluster = Cluster(1, 2, settings={"bootstrap": (url_of("n000"),)})
    cluster.start()
    cluster.wait_for(cluster.complete, within=5)
    host = cluster.hosts["n000"]
    # Count from the end of the initial sync. Until then, the node keeps trying its own URL in case
    # other nodes share it.
    cluster.wait_for(lambda: not host.node.catching_up, within=5)
    searching = host.node.overview(host.clock()).stats.dials
    cluster.run(30)
    own = host.node.overview(host.clock())
    # The first node may list its own public URL, so that is no reason for advice.
    assert not list(cluster.notices(NoticeKind.OWN_URL))
    assert own.links == 1
    assert own.stats.dials - searching <= 6
    assert "n000" not in cluster.statuses("n000")


def test_a_bootstrap_peer_that_starts_late_is_found_within_five_seconds() -> None:
    cluster = Cluster(1, 2)
    cluster.start("n001")
    cluster.run(60)
    cluster.start("n000")
    assert cluster.wait_for(cluster.complete, within=5.1) <= 5.1


def test_killed_process_is_suspected_within_half_second() -> None:
    cluster = formed(5)
    cluster.kill("n004")
    assert cluster.wait_for(lambda: suspected_by_all(cluster, "n004"), within=0.5) <= 0.5


def test_half_open_connections_to_powered_off_host_close_after_timeout() -> None:
    cluster = formed(3)
    cluster.kill("n002", dark=True)
    cluster.wait_for(lambda: suspected_by_all(cluster, "n002"), within=4)
    assert cluster.links()["n000", "n002"] + cluster.links()["n001", "n002"] == 2
    cluster.run(15)
    assert cluster.links()["n000", "n002"] + cluster.links()["n001", "n002"] == 2
    cluster.wait_for(lambda: cluster.links() == {("n000", "n001"): 1}, within=22)


def test_stopped_node_is_removed_from_member_lists_without_suspicion() -> None:
    cluster = formed(5)
    cluster.stop("n004")
    cluster.wait_for(
        lambda: all(cluster.statuses(h.name).get("n004") != "active" for h in cluster.up),
        within=0.2,
    )
    left = {noticed.host for noticed in cluster.notices(NoticeKind.PEER_LEFT)}
    assert left == {"n000", "n001", "n002", "n003"}
    cluster.run(120)
    assert cluster.notices(*DETECTED) == []
    assert unlisted_by_all(cluster, "n004")


@pytest.mark.parametrize("written", [True, False])
def test_two_nodes_recover_from_lost_join_response(written: bool) -> None:
    steady = Conditions(latency=0.01, jitter=0.0)
    cluster = Cluster(1, 2, conditions=steady)
    cluster.start()
    # The connection opens at 0.02 s, and the `join` is answered at 0.03 s. Drop that answer.
    cluster.run(0.025)
    cluster.world.network.conditions = Conditions(latency=0.01, jitter=0.0, loss=1.0)
    cluster.run(0.01)
    cluster.world.network.conditions = steady
    assert cluster.world.network.traffic.lost > 0
    if written:
        cluster.write("n000", "key", b"1")
    cluster.wait_for(lambda: cluster.complete() and meshed(cluster), within=20)
    cluster.run(20)
    members = [member for host in cluster.up for member in host.node.members()]
    assert [member.record.native for member in members] == [True, True]


def test_an_idle_cluster_with_frame_loss_removes_no_member() -> None:
    cluster = formed(8)
    cluster.world.network.conditions = Conditions(loss=0.05)
    cluster.run(120)
    assert cluster.notices(NoticeKind.PEER_REMOVED) == []


def test_node_behind_nat_is_suspected_seconds_after_connections_break() -> None:
    cluster = Cluster(1, 3, unreachable={"n002"})
    cluster.start()
    cluster.wait_for(lambda: cluster.complete() and meshed(cluster), within=15)
    cluster.kill("n002")
    cluster.run(3.9)
    assert cluster.notices(*DETECTED) == []
    cluster.run(3.5)
    assert set(cluster.statuses("n000").values()) == {"active", "suspected"}


def test_nodes_behind_nat_list_each_other_through_shared_peer() -> None:
    cluster = Cluster(1, 5, unreachable={"n003", "n004"})
    cluster.start()
    cluster.wait_for(cluster.complete, within=15)
    cluster.run(120)
    assert cluster.complete()
    assert cluster.notices(*DETECTED) == []
    cluster.write("n003", "k", b"1")
    cluster.wait_for(lambda: cluster.visible("k", b"1"), within=1)
    cluster.stop("n004")
    cluster.wait_for(lambda: cluster.statuses("n003").get("n004") != "active", within=1)
    cluster.wait_for(cluster.complete, within=90, every=1.0)


def test_two_nodes_cut_off_from_each_other_stay_members_while_others_reach_both() -> None:
    cluster = formed(5)
    cluster.partition(["n003"], ["n004"], reset=True)
    cluster.run(300)
    assert cluster.complete()
    assert cluster.notices(NoticeKind.PEER_REMOVED) == []
    # Each of the two nodes suspected the other, and one refutation corrected that.
    assert len(cluster.notices(NoticeKind.PEER_SUSPECTED)) <= 4
    assert sum(_refutations(cluster, host.name) for host in cluster.up) <= 4
    cluster.kill("n004")
    cluster.wait_for(lambda: suspected_by_all(cluster, "n004"), within=1)
    cluster.wait_for(lambda: unlisted_by_all(cluster, "n004"), within=70, every=0.5)
    cluster.run(60)
    assert unlisted_by_all(cluster, "n004")


def test_node_refutes_suspicion_after_partition_and_all_nodes_learn_new_incarnation() -> None:
    cluster = formed(5)
    cluster.partition(["n004"])
    others = [name for name in cluster.hosts if name != "n004"]
    cluster.wait_for(
        lambda: all(cluster.statuses(name)["n004"] == "suspected" for name in others),
        within=40,
        every=0.5,
    )
    cluster.heal()
    cluster.wait_for(cluster.complete, within=15)
    cluster.run(5)
    assert _refutations(cluster, "n004") >= 1
    host = cluster.hosts["n004"]
    own = host.node.overview(host.clock()).me.incarnation
    known = [
        member.record.incarnation
        for other in cluster.up
        for member in other.node.members()
        if member.record.node_id == "n004"
    ]
    assert known == [own] * 4


def _refutations(cluster: Cluster, name: str) -> int:
    host = cluster.hosts[name]
    return host.node.overview(host.clock()).stats.refutations


def test_a_restarted_peer_does_not_bring_a_dead_member_back() -> None:
    cluster = Cluster(1, 4, unreachable={"n002", "n003"})
    cluster.start()
    cluster.wait_for(cluster.complete, within=15)
    cluster.run(20)
    cluster.kill("n003")
    cluster.kill("n000")
    cluster.run(1)
    cluster.restart("n000")
    cluster.wait_for(lambda: cluster.statuses("n002").get("n000") == "active", within=10)
    cluster.wait_for(lambda: unlisted_by_all(cluster, "n003"), within=100, every=1.0)
    assert cluster.complete()


def test_node_behind_nat_is_not_suspected_after_brief_disconnect() -> None:
    cluster = Cluster(1, 3, unreachable={"n001", "n002"})
    cluster.start()
    cluster.wait_for(cluster.complete, within=15)
    cluster.partition(["n000"], ["n001"], reset=True)
    cluster.run(0.5)
    cluster.heal()
    cluster.run(60)
    assert cluster.complete()
    # Only n001 may suspect others, because it has no peers until it has reconnected.
    assert {noticed.host for noticed in cluster.notices(*DETECTED)} <= {"n001"}


def test_isolated_node_behind_nat_is_listed_again_after_healing() -> None:
    cluster = Cluster(1, 3, unreachable={"n001", "n002"})
    cluster.start()
    cluster.wait_for(cluster.complete, within=15)
    cluster.partition(["n001"])
    cluster.run(200)
    cluster.heal()
    cluster.wait_for(cluster.complete, within=60, every=0.5)


def test_node_behind_nat_reconnects_to_member_that_left_and_returned() -> None:
    cluster = Cluster(1, 3, unreachable={"n002"})
    cluster.start()
    cluster.wait_for(lambda: cluster.complete() and meshed(cluster), within=15)
    cluster.stop("n001")
    cluster.run(10)
    cluster.restart("n001")
    cluster.wait_for(lambda: cluster.complete() and meshed(cluster), within=15, every=0.5)


def with_twin(cluster: Cluster, name: str) -> str:
    """Start another node with the id of this one, as if its data directory had been copied."""
    twin = "twin"
    config = msgspec.structs.replace(cluster.hosts[name].config, gossip_endpoint=url_of(twin))
    cluster.hosts[twin] = Host(twin, config, cluster.world, Node)
    cluster.start(twin)
    cluster.run(5)
    return twin


def known_as(
    cluster: Cluster, name: str, *, but: Collection[str] = ()
) -> set[tuple[str | None, str]]:
    """Return the addresses and statuses with which the others, except `but`, list this node."""
    hosts = (host for host in cluster.up if host.name not in but)
    members = (member for host in hosts for member in host.node.members())
    return {
        (member.record.gossip_endpoint, member.status)
        for member in members
        if member.record.node_id == name
    }


@pytest.mark.parametrize(
    ("size", "end", "within"),
    [(3, "stop", 5), (3, "kill", 12), (3, "dark", 45), (20, "stop", 5), (20, "kill", 12)],
)
def test_member_lists_recover_after_node_with_duplicate_id_stops(
    size: int, end: str, within: float
) -> None:
    """The second node starts and stops while the first one is running.

    Depending on which of the two its peers were connected to, the first node finds out immediately
    or with its next heartbeat. Peers give up on a powered-off host after three heartbeats.
    """
    cluster = Cluster(2, size)
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=10)
    twin = with_twin(cluster, "n001")
    if end == "stop":
        cluster.stop(twin)
    else:
        cluster.kill(twin, dark=end == "dark")
    alone = {(url_of("n001"), "active")}
    cluster.wait_for(lambda: known_as(cluster, "n001") == alone, within=within)
    cluster.wait_for(cluster.complete, within=5)
    # A node that lost its connections reports that its ID is taken. In a larger cluster both nodes
    # with that ID may do so, but no other node may.
    notified = {noticed.host for noticed in cluster.notices(NoticeKind.ID_TAKEN)}
    assert {"n001"} <= notified <= {"n001", twin}


@pytest.mark.full
def test_member_address_is_restored_after_node_with_duplicate_id_stops() -> None:
    cluster = Cluster(4, 60, settings=SPARSE)
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=60, every=0.5)

    def unlinked() -> list[str]:
        links = cluster.links()
        return [name for name in sorted(cluster.hosts)[1:] if ("n000", name) not in links]

    cluster.wait_for(unlinked, within=600, every=5)
    first = unlinked()[0]
    twin = with_twin(cluster, first)
    # A node that was linked to the twin when it ended may keep the twin's address for a while.
    linked = {name for link in cluster.links() if twin in link for name in link}
    cluster.stop(twin)
    alone = {(url_of(first), "active")}
    cluster.wait_for(lambda: known_as(cluster, first, but=linked) == alone, within=5)


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_node_behind_nat_is_not_suspected_when_id_of_its_sole_peer_is_duplicated(end: str) -> None:
    hidden = "n003"
    cluster = Cluster(1, 4, unreachable=[hidden])
    entrance = (url_of("n001"),)
    host = cluster.hosts[hidden]
    host.config = msgspec.structs.replace(host.config, bootstrap=entrance)
    cluster.partition([hidden], ["n000", "n002", "twin"])
    cluster.start(apart=0.1)
    cluster.wait_for(lambda: cluster.complete(but=[hidden]), within=15)
    cluster.wait_for(lambda: known_as(cluster, hidden) == {(None, "active")}, within=60)
    cluster.run(60)
    begun = cluster.now
    twin = with_twin(cluster, "n001")
    if end == "stop":
        cluster.stop(twin)
    else:
        cluster.kill(twin)
    cluster.run(60)
    suspected = cluster.notices(NoticeKind.PEER_SUSPECTED)
    names = {noticed.notice.subject for noticed in suspected if noticed.time > begun}
    assert hidden not in names
    assert known_as(cluster, hidden) == {(None, "active")}


def test_a_simulation_records_only_the_selected_kinds_of_notices() -> None:
    cluster = Cluster(1, 3, keep_notices=(NoticeKind.PEER_SUSPECTED,))
    cluster.start()
    cluster.wait_for(cluster.complete, within=5)
    assert cluster.world.notices == []
    cluster.kill("n002")
    cluster.wait_for(lambda: suspected_by_all(cluster, "n002"), within=5)
    assert {noticed.host for noticed in cluster.world.notices} == {"n000", "n001"}
