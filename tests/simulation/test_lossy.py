"""What keeps suspicions rare in a cluster whose network loses four packets in ten."""

import pytest

from gossip.core.effects import NoticeKind
from gossip.core.members import failure_detector
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions

pytestmark = pytest.mark.full

LOSSY = Conditions(latency=0.05, jitter=0.0, loss=0.4, resend=0.2)
"""TCP sends a lost packet again after 0.2 s, after 0.4 s more, and so on; later packets wait."""


def suspicions() -> int:
    """Return the number of suspicions, over all lists of ten nodes, in half a minute at rest."""
    cluster = Cluster(1, 10, conditions=LOSSY, keep_notices=(NoticeKind.PEER_SUSPECTED,))
    cluster.start(apart=0.02)
    cluster.run(30)
    before = len(cluster.world.notices)
    cluster.run(30)
    assert {len(cluster.statuses(host.name)) for host in cluster.up} == {9}
    return len(cluster.world.notices) - before


def test_nodes_that_wait_longer_after_a_late_answer_suspect_fewer_members(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    usual = suspicions()
    monkeypatch.setattr(failure_detector, "LOSSY_FOR", 0.0)
    assert usual < suspicions() / 2
