"""Tests for when probes begin and end."""

from gossip.core.peering.failure_detector import ProbeSchedule
from tests.support.core.core_harness import kinds, sent
from tests.support.core.failure_detection import idle, probing, spoken
from tests.support.core.frames import exchange
from tests.support.core.member_table import deliver_rows, suspicion


def test_recent_frame_does_not_bring_forward_probe_planned_for_later_period():
    subject = idle("a")
    schedule = ProbeSchedule(subject.node._context)
    schedule.plan(5)
    assert not schedule.advance()
    assert schedule.due > subject.monotonic + 4


def test_due_probe_is_not_postponed_if_peer_was_silent_for_whole_period():
    subject = idle("a")
    schedule = ProbeSchedule(subject.node._context)
    schedule.plan(1)
    subject.wait(2.0)
    subject.receive(1, exchange("a", "ack"))
    subject.wait(1.0001)
    # The core reads the clock only when it handles an event.
    subject.accept(2)
    assert schedule.advance()


def test_received_suspicion_waits_for_timeout_of_ping_that_was_just_relayed():
    subject = idle("a", "b")
    subject.receive(2, exchange("b", "ping", target="a"))
    deliver_rows(subject, suspicion("a"), link=2)
    subject.wait(0.4)
    assert subject.statuses()["a"] == "active"
    subject.wait(0.2)
    assert subject.statuses()["a"] == "suspected"


def test_relayed_ack_restarts_configured_suspicion_timeout():
    subject = probing("a", "b", suspicion_timeout=10.0, suspicion_timeout_is_set=True)
    for _ in range(40):
        for frame in sent(spoken(subject, 0.2, b=2), 2):
            if frame["data"] == {"x": "ping", "target": "a"}:
                subject.receive(2, exchange("b", "ack", target="a"))
    spoken(subject, 6.0, b=2)
    assert subject.statuses()["a"] == "active"
    spoken(subject, 7.0, b=2)
    assert subject.statuses()["a"] == "suspected"


def test_peer_that_has_announced_large_frame_is_not_awaited_without_announcement():
    subject = idle("a")
    subject.receive(1, exchange("a", "ack", follows=100_000))
    differing = exchange("a", "root", root={"n": 5, "sum": "1"}, answer=True)
    assert kinds(subject.receive(1, differing), 1) == ["sketch-req"]
    assert "ack" not in kinds(subject.wait(2.0), 1)


def test_indirect_ping_is_not_relayed_to_member_that_failed_our_own_probe():
    subject = probing("a", "b")
    spoken(subject, 8.0, b=2)
    assert subject.statuses()["a"] == "suspected"
    assert sent(subject.receive(2, exchange("b", "ping", target="a")), 1) == []


def test_unanswered_probe_is_counted_once_while_member_stays_suspected():
    subject = probing("a", "b")
    spoken(subject, 12.0, b=2)
    assert subject.node.stats.probes_failed == 1
