"""Tests of suspecting a member behind NAT when its contact peer fails.

The contact peer (`witness`) is a node that the member advertises as being in contact with it.
"""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import DialFailed
from tests.support.core.core_harness import Subject, notices
from tests.support.core.frames import endpoint, record, row
from tests.support.core.member_table import (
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


def test_member_behind_nat_is_suspected_after_its_contact_peer_fails() -> None:
    subject = without_witness()
    assert "x" not in pushed_rows(subject.wait(10))
    effects = subject.wait(6)
    assert verdict(pushed_rows(effects)["x"])[1] == SUSPECTED
    assert notices(effects + subject.wait(8)) == []
    assert notices(subject.wait(3)) == [(NoticeKind.PEER_SUSPECTED, "x")]


def test_member_behind_nat_is_not_reported_as_suspected_after_replacing_failed_contact_peer() -> (
    None
):
    subject = without_witness()
    effects = subject.wait(20)
    deliver_rows(subject, row(later("x", gossip_endpoint=None, witness="teller")))
    afterwards = subject.wait(30)
    assert (notices(effects + afterwards), pushed_rows(afterwards)) == ([], {})


def test_member_behind_nat_is_not_suspected_if_its_contact_peer_recovers_quickly() -> None:
    subject = without_witness()
    subject.wait(10)
    deliver_rows(subject, row(later("w")))
    assert "x" not in pushed_rows(subject.wait(60))


def test_member_behind_nat_that_advertises_no_contact_peer_is_not_suspected() -> None:
    assert "x" not in pushed_rows(without_witness(named="").wait(60))


def test_pause_of_local_node_does_not_hasten_suspicion_of_member_behind_nat() -> None:
    subject = without_witness()
    subject.monotonic += 30
    assert "x" not in pushed_rows(subject.wait(4))


@pytest.mark.parametrize("refused", [False, True])
def test_failed_dial_does_not_confirm_suspicion_of_member_that_was_already_unreachable(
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
