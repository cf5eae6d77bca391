"""A member that we cannot reach must prove that it is alive once its witness has gone."""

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


def test_a_member_is_accused_a_while_after_its_witness_and_shown_later_still() -> None:
    subject = without_witness()
    assert "x" not in pushed_rows(subject.wait(10))
    effects = subject.wait(6)
    assert verdict(pushed_rows(effects)["x"])[1] == SUSPECTED
    assert notices(effects + subject.wait(8)) == []
    assert notices(subject.wait(3)) == [(NoticeKind.PEER_SUSPECTED, "x")]


def test_a_refutation_with_a_new_witness_ends_the_doubt_unseen() -> None:
    subject = without_witness()
    effects = subject.wait(20)
    deliver_rows(subject, row(later("x", gossip_endpoint=None, witness="teller")))
    afterwards = subject.wait(30)
    assert (notices(effects + afterwards), pushed_rows(afterwards)) == ([], {})


def test_a_witness_that_returns_soon_costs_no_row() -> None:
    subject = without_witness()
    subject.wait(10)
    deliver_rows(subject, row(later("w")))
    assert "x" not in pushed_rows(subject.wait(60))


def test_a_member_of_an_earlier_release_names_no_witness_and_is_not_accused() -> None:
    assert "x" not in pushed_rows(without_witness(named="").wait(60))


def test_our_own_pause_does_not_use_up_the_time_of_a_witness() -> None:
    subject = without_witness()
    subject.monotonic += 30
    assert "x" not in pushed_rows(subject.wait(4))


@pytest.mark.parametrize("refused", [False, True])
def test_a_failed_dial_to_an_unreachable_member_does_not_end_its_time_to_refute(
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
