"""Clusters whose nodes must prove that they have a cluster key."""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import RulesChanged
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.trust.admission_rules import Admission, Rules
from gossip.sim.cluster import Cluster, url_of
from gossip.sim.conditions import Conditions
from tests.support.core.core_handshake import KEY, OTHER_KEY, rules

SUSPECTED = NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED


def change(cluster: Cluster, name: str, wanted: Rules) -> None:
    """Change one node's admission rules, as if an operator had edited its key or members file."""
    process = cluster.hosts[name].process
    assert process is not None
    process.feed(RulesChanged(wanted))


@pytest.mark.parametrize("mode", [Admission.ACCEPT, Admission.REQUIRE])
@pytest.mark.parametrize("loss", [0.0, 0.1])
def test_nodes_with_same_cluster_key_authenticate_and_form_cluster(
    mode: Admission, loss: float
) -> None:
    conditions = Conditions(latency=0.05, loss=loss, resend=0.2)
    settings = {"admission": rules(mode, KEY)}
    cluster = Cluster(1, 12, settings=settings, bootstraps=2, conditions=conditions)
    cluster.start()
    cluster.wait_for(cluster.complete, within=10)
    cluster.write("n003", "k", b"1")
    cluster.wait_for(lambda: cluster.visible("k", b"1"), within=10)
    cluster.run(30)
    assert cluster.notices(NoticeKind.NOT_ADMITTED) == []
    proofs = {
        link.proven is not None for host in cluster.up for link in host.node._context.links.native()
    }
    assert proofs == {True}


def test_cluster_key_rotation_during_writes_causes_no_suspicions() -> None:
    old, both, turned, new = (
        rules(Admission.REQUIRE, *keys)
        for keys in ((KEY,), (KEY, OTHER_KEY), (OTHER_KEY, KEY), (OTHER_KEY,))
    )
    cluster = Cluster(1, 8, settings={"admission": old}, bootstraps=2)
    cluster.start()
    cluster.wait_for(cluster.complete, within=10)
    for number, step in enumerate((both, turned, new)):
        for name in cluster.hosts:
            change(cluster, name, step)
            cluster.write(name, f"{name}/{number}", b"1")
            cluster.run(2.0)
    cluster.run(60)
    used = {
        link.proven.cluster_key
        for host in cluster.up
        for link in host.node._context.links.native()
        if link.proven is not None
    }
    assert used == {OTHER_KEY.name}
    assert cluster.notices(*SUSPECTED) == []
    cluster.verify()


@pytest.mark.parametrize("apart", [0.1, 1.0, 12.0])
def test_member_without_new_cluster_key_is_removed(apart: float) -> None:
    """No node suspects the other members, which change their keys at different times."""
    cluster = Cluster(1, 6, settings={"admission": rules(Admission.REQUIRE, KEY)})
    cluster.start()
    cluster.wait_for(cluster.complete, within=10)
    expelled, *others = reversed(cluster.hosts)
    for step in ((KEY, OTHER_KEY), (OTHER_KEY, KEY), (OTHER_KEY,)):
        for name in others:
            change(cluster, name, rules(Admission.REQUIRE, *step))
            cluster.run(apart)
    cluster.wait_for(
        lambda: all(expelled not in cluster.statuses(name) for name in others), within=120
    )
    assert {
        noticed.notice.subject for noticed in cluster.notices(*SUSPECTED) if noticed.host in others
    } == {expelled}
    cluster.write(expelled, "late", b"1")
    cluster.run(30)
    assert all(cluster.get(name, "late") is None for name in others)


@pytest.mark.parametrize("keys", [(), (KEY,)])
def test_two_clusters_with_different_names_never_merge(keys: tuple) -> None:
    """The bootstrap peers of all nodes are the first node of each cluster."""
    cluster = Cluster(1, 8, settings={"bootstrap": (url_of("n000"), url_of("n001"))})
    mode = Admission.REQUIRE if keys else Admission.OFF
    names = {name: "ab"[number % 2] for number, name in enumerate(cluster.hosts)}
    for name, host in cluster.hosts.items():
        # Mark the data as complete. A new node wouldn't bootstrap a cluster while one of its
        # bootstrap peers rejects it.
        host.disk.sync_status = SyncStatus()
        cluster.start(name)
        change(cluster, name, Rules(cluster=names[name], mode=mode, keys=keys))
    cluster.run(60)
    for name, host in cluster.hosts.items():
        same = {other for other in cluster.hosts if names[other] == names[name]} - {name}
        assert cluster.statuses(name) == dict.fromkeys(same, "active")
        assert host.node.overview(host.clock()).reasons == ()
    details = [each.notice.detail for each in cluster.notices(NoticeKind.NOT_ADMITTED)]
    assert any("because it belongs to the cluster" in detail for detail in details)
