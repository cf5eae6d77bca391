"""Longer probe timeouts keep suspicions rare on a network that loses 40% of its packets."""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.peering import failure_detector
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions

pytestmark = pytest.mark.full

LOSSY = Conditions(latency=0.05, jitter=0.0, loss=0.4, resend=0.2)
"""Heavy loss. TCP retransmits after 0.2 s, then after 0.4 s and so on, delaying later packets."""


def suspicions() -> int:
    """Return the total number of suspicions in an idle ten-node cluster over 30 seconds."""
    cluster = Cluster(1, 10, conditions=LOSSY, keep_notices=(NoticeKind.PEER_SUSPECTED,))
    cluster.start(apart=0.02)
    cluster.run(30)
    before = len(cluster.world.notices)
    cluster.run(30)
    assert {len(cluster.statuses(host.name)) for host in cluster.up} == {9}
    return len(cluster.world.notices) - before


def test_longer_probe_timeout_after_late_ack_halves_false_suspicions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    usual = suspicions()
    monkeypatch.setattr(failure_detector, "LOSSY_FOR", 0.0)
    assert usual < suspicions() / 2
