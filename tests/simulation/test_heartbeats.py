"""The effect of heartbeats on a slow uplink, and on what nodes know about each other's clocks."""

from collections import defaultdict

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster
from gossip.sim.network import End, Network

RATE = 4_000
"""Bytes per second in each direction, which is 32 kbit/s."""
HEADERS = 60
"""Bytes of TCP and IP headers for each frame."""
LONGER_ID = 62
"""A real node ID has this many more bytes than the ID of a simulated node."""


def share_uplink(cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Make all connections of one host share a slow line.

    `Conditions.bandwidth` can't do this, because it applies to each connection separately.

    Returns:
        A list that collects the time in seconds that each frame spends on that line.
    """
    transmit, busy_until, delays = Network._transmit, defaultdict(float), []

    def transmit_slowly(network: Network, end: End, frame: bytes, late: float = 0.0) -> None:
        if name in (end.owner.name, end.peer.owner.name):
            outbound = end.owner.name == name
            size = len(frame) + HEADERS + (LONGER_ID if b'"from"' in frame else 0)
            busy_until[outbound] = max(busy_until[outbound], cluster.now) + size / RATE
            delays.append(busy_until[outbound] - cluster.now)
            late += delays[-1]
        transmit(network, end, frame, late)

    monkeypatch.setattr(Network, "_transmit", transmit_slowly)
    return delays


def test_idle_node_on_slow_uplink_is_not_suspected(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(1, 24, keep_notices=(NoticeKind.PEER_SUSPECTED,))
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=30, every=1.0)
    cluster.run(15)
    delays = share_uplink(cluster, "n023", monkeypatch)
    cluster.run(40)
    assert cluster.notices(NoticeKind.PEER_SUSPECTED) == []
    # A peer waits half a second for an ack before it asks other peers for help.
    assert max(delays) < 0.5
    assert min(view.heartbeat_count for view in cluster.hosts["n023"].node.members()) >= 5


def test_writes_are_accepted_one_heartbeat_interval_after_all_clocks_are_corrected() -> None:
    cluster = Cluster(1, 5, settings={"interval": 30.0, "fanout": 1})
    for host in cluster.hosts.values():
        host.skew = -3 * 86_400_000
    cluster.start(apart=0.2)
    cluster.run(15)
    for host in cluster.up:
        host.skew = 0
        cluster.run(0.5)
    cluster.run(10.1)
    for name in cluster.hosts:
        cluster.write(name, name, b"1")
    cluster.run(1)
    assert cluster.world.ledger.refused == {}
    assert all(cluster.visible(name, b"1") for name in cluster.hosts)
