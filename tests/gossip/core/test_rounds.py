"""The timing of gossip rounds."""

from tests.support.core.core_harness import Subject
from tests.support.core.frames import join


def test_node_runs_one_round_per_interval():
    subject = Subject(interval=0.1)
    subject.accept(1)
    subject.receive(1, join("peer"))
    subject.wait(0.15)
    before = subject.node.overview(subject.now).stats.gossip_rounds
    subject.wait(1.0)
    assert subject.node.overview(subject.now).stats.gossip_rounds - before == 10
