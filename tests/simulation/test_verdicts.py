"""Outdated or false membership entries from one peer don't corrupt other nodes' member lists."""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import FrameReceived
from gossip.core.replica.entries import Entry
from gossip.core.roster.member import Verdict
from gossip.core.wire.encoding import encode_entry, rows
from gossip.sim.cluster import Cluster
from tests.simulation.clusters import crowd

pytestmark = pytest.mark.full

NAMED, SENDER = "n020", "n007"


def listing(cluster: Cluster) -> set[str]:
    """Return the nodes, except `SENDER`, that list `NAMED` with any status other than `lost`."""
    return {host.name for host in cluster.up if NAMED in cluster.statuses(host.name)} - {SENDER}


def row_of(cluster: Cluster, name: str) -> Entry:
    """Return the membership entry that n001 has for this member."""
    row = cluster.hosts["n001"].node._table.broadcaster.state.get(name)  # type: ignore[attr-defined]
    assert isinstance(row, Entry)
    return row


def send_row(cluster: Cluster, row: Entry) -> None:
    """Deliver this membership entry to all peers of `SENDER`, as if `SENDER` had sent it."""
    (frame,) = rows([encode_entry(row)], 5, cluster.hosts[SENDER].config.limits)
    for host in cluster.up:
        for link in host.node._context.links.best():  # type: ignore[attr-defined]
            if link.peer == SENDER and host.process is not None:
                host.process.feed(FrameReceived(link.id, frame))


def test_stalled_node_with_outdated_member_list_does_not_revive_dead_member() -> None:
    cluster = crowd()
    cluster.stall(SENDER, 130)
    cluster.kill(NAMED)
    cluster.wait_for(lambda: not listing(cluster), within=120, every=1.0)
    assert cluster.statuses(SENDER)[NAMED] == "active"
    for _ in range(120):
        cluster.run(1)
        assert listing(cluster) == set()
    assert NAMED not in cluster.statuses(SENDER)
    assert cluster.complete()


def test_replayed_old_membership_entry_does_not_revive_dead_member() -> None:
    cluster = crowd()
    old = row_of(cluster, NAMED)
    cluster.kill(NAMED)
    cluster.wait_for(lambda: not listing(cluster), within=120, every=1.0)
    for _ in range(60):
        send_row(cluster, old)
        cluster.run(1)
        assert listing(cluster) == set()
    cluster.restart(NAMED)
    cluster.wait_for(cluster.complete, within=5, every=0.1)


def test_member_falsely_reported_suspected_or_dead_refutes_and_stays_active() -> None:
    cluster = crowd()
    for verdict in Verdict.SUSPECTED, Verdict.DEAD:
        # The false suspicions must not remove the member. Only a claim that it is dead does so,
        # until the member refutes it.
        assert cluster.notices(NoticeKind.PEER_REMOVED) == []
        for _ in range(15):
            row = row_of(cluster, NAMED)
            wall = cluster.hosts[SENDER].clock().wall
            version = row.version // 4 * 4 + verdict
            send_row(cluster, Entry(NAMED, version, row.raw, wall + 60_000, wall, SENDER))
            cluster.run(2)
        cluster.wait_for(cluster.complete, within=3, every=0.1)
