"""Tests of whether a replaced member counts towards a network partition."""

import pytest

from gossip.core.health import Mark
from gossip.core.machine.events import DialFailed
from tests.support.core.frames import endpoint
from tests.support.core.member_table import deliver_rows, listening, suspicion


@pytest.mark.parametrize(("legacy", "minority"), [(False, False), (True, True)])
def test_only_non_legacy_member_is_replaced_by_newer_node_at_same_url(legacy, minority):
    subject = listening()
    if legacy:
        subject.legacy(2, "old")
        subject.lose(2)
        subject.wait(1.0)
        subject.handle(DialFailed(endpoint("old"), refused=True))
    else:
        deliver_rows(subject, suspicion("old"))
    deliver_rows(subject, suspicion("x"), suspicion("y"))
    subject.joined(3, "new", gossip_endpoint=endpoint("old"), started=subject.wall)
    assert subject.statuses()["old"] == "suspected"
    assert (subject.node.stale is Mark.MINORITY) == minority
