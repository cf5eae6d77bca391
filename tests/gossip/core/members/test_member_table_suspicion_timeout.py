"""`GOSSIP_SUSPICION_TIMEOUT` delays only the suspicion of members that are still active."""

from gossip.core.machine.events import DialFailed
from tests.support.core.core_harness import dials
from tests.support.core.frames import endpoint
from tests.support.core.member_table import death, deliver_rows, listening


def dials_to_lost_member(*, timeout_is_set):
    subject = listening(suspicion_timeout_is_set=timeout_is_set)
    deliver_rows(subject, death("x"))
    count = 0
    for _ in range(200):
        effects = subject.wait(1.0)
        while endpoint("x") in dials(effects):
            count += 1
            effects = subject.handle(DialFailed(endpoint("x"), refused=False))
    assert subject.statuses()["x"] == "lost"
    return count


def test_suspicion_timeout_causes_no_additional_dials_to_lost_member():
    usual = dials_to_lost_member(timeout_is_set=False)
    assert usual >= 2
    assert dials_to_lost_member(timeout_is_set=True) == usual
