"""A member that we can't reach is suspected if its witness, the node in contact with it, fails."""

import pytest

from gossip.core.effects import NoticeKind
from gossip.core.events import DialFailed
from tests.support.core import Subject, notices
from tests.support.frames import endpoint, record, row
from tests.support.members import (
    SUSPECTED,
    deliver_rows,
    later,
    listening,
    pushed_rows,
    suspicion,
    verdict,
)


def without_witness(named: str = "w") -> Subject:
    """A node that lists "x" behind NAT, and has just heard that "w" is suspected."""
    subject = listening()
    deliver_rows(subject, row("w"), row(record("x", gossip_endpoint=None, witness=named)))
    deliver_rows(subject, suspicion("w"))
    return subject


def test_member_is_suspected_after_witness_fails_and_shown_after_grace_period() -> None:
    subject = without_witness()
    assert "x" not in pushed_rows(subject.wait(10))
    effects = subject.wait(6)
    assert verdict(pushed_rows(effects)["x"])[1] == SUSPECTED
    assert notices(effects + subject.wait(8)) == []
    assert notices(subject.wait(3)) == [(NoticeKind.PEER_SUSPECTED, "x")]


def test_refutation_with_new_witness_clears_suspicion_without_notice() -> None:
    subject = without_witness()
    effects = subject.wait(20)
    deliver_rows(subject, row(later("x", gossip_endpoint=None, witness="teller")))
    afterwards = subject.wait(30)
    assert (notices(effects + afterwards), pushed_rows(afterwards)) == ([], {})


def test_witness_that_returns_quickly_causes_no_suspicion() -> None:
    subject = without_witness()
    subject.wait(10)
    deliver_rows(subject, row(later("w")))
    assert "x" not in pushed_rows(subject.wait(60))


def test_member_of_older_release_without_witness_is_not_suspected() -> None:
    assert "x" not in pushed_rows(without_witness(named="").wait(60))


def test_local_pause_does_not_count_towards_witness_timeout() -> None:
    subject = without_witness()
    subject.monotonic += 30
    assert "x" not in pushed_rows(subject.wait(4))


@pytest.mark.parametrize("refused", [False, True])
def test_failed_dial_to_unreachable_member_does_not_end_grace_period(
    refused: bool,
) -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    subject.handle(DialFailed(endpoint("x"), refused=True))
    deliver_rows(subject, row(later("x")))
    said = suspicion(later("x"))
    subject.wait(3)
    deliver_rows(subject, said)
    for _ in range(2):
        subject.handle(DialFailed(endpoint("x"), refused=refused))
    assert subject.statuses()["x"] == "active"
