"""Members that leave, and members that an operator forgets."""

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import ForgetRequested
from tests.support.core.core_harness import dials, forgotten, notices
from tests.support.core.frames import WALL, record, row
from tests.support.core.member_table import (
    DAY,
    GONE,
    SENDER_LINK,
    death,
    deliver_rows,
    later,
    listening,
    pushed_rows,
    suspicion,
    table,
    verdict,
)

# Leaving


def test_departed_member_is_inactive_for_one_minute_and_not_redialed() -> None:
    subject = listening()
    subject.joined(2, "x")
    effects = deliver_rows(subject, row(later("x", left=WALL + GONE)), link=2)
    effects += subject.lose(2, 1000)
    assert (NoticeKind.PEER_LEFT, "x") in notices(effects)
    assert subject.statuses()["x"] == "inactive"
    effects = subject.wait(59.0)
    assert subject.statuses()["x"] == "inactive"
    effects += subject.wait(2.0)
    assert subject.statuses() == {"teller": "active"}
    assert dials(effects) == []
    assert forgotten(effects) == ["x"]


def test_member_that_rejoins_right_after_leaving_stays_active() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", left=WALL + GONE)))
    subject.joined(2, "x", incarnation=WALL + 1)
    subject.wait(70.0)
    assert subject.statuses()["x"] == "active"


@pytest.mark.parametrize("known", [True, False])
def test_outdated_gossip_does_not_restore_departed_member(known: bool) -> None:
    """Such a row can come from a node that was suspended or cut off when the member left."""
    subject = listening()
    if known:
        deliver_rows(subject, row(later("x", left=WALL + GONE)))
        subject.wait(62.0)
    else:
        # The member left long ago, so a new node stores its row but never lists it.
        deliver_rows(subject, row(later("x", left=WALL + 2 * DAY)))
    for older in (row("x"), suspicion("x"), death("x", WALL + 3 * DAY)):
        deliver_rows(subject, older)
        assert subject.statuses() == {"teller": "active"}
    deliver_rows(subject, row(later("x", 2)))
    assert subject.statuses()["x"] == "active"


def test_member_removed_by_operator_learns_of_removal_on_rejoin_and_can_become_active() -> None:
    subject = listening()
    deliver_rows(subject, death("x", WALL + 3 * DAY))
    subject.handle(ForgetRequested("x"))
    subject.wait(62.0)
    assert subject.statuses() == {"teller": "active"}
    effects = subject.joined(2, "x") + subject.wait(1.0)
    assert verdict(pushed_rows(effects, 2)["x"]) == (WALL, 3)
    deliver_rows(subject, row(later("x")), link=2)
    assert subject.statuses()["x"] == "active"


def test_number_of_remembered_departed_members_is_limited() -> None:
    subject = listening(limits=Limits(gone=3))
    for number in range(5):
        deliver_rows(subject, row(record(f"x{number}", left=WALL + GONE + number)))
    subject.wait(64.0)
    assert table(subject).keys() == {"0xme", "teller", "x2", "x3", "x4"}
    deliver_rows(subject, row(record("x1", left=WALL + GONE + 1)))
    assert "x1" not in table(subject)


def test_departed_members_with_equal_expiry_are_evicted_deterministically() -> None:
    subject = listening(limits=Limits(gone=3))
    left = [row(record(f"x{number}", left=WALL + GONE)) for number in range(5)]
    deliver_rows(subject, *left)
    subject.wait(64.0)
    assert table(subject).keys() == {"0xme", "teller", "x2", "x3", "x4"}
    deliver_rows(subject, *left[:2])
    assert table(subject).keys() == {"0xme", "teller", "x2", "x3", "x4"}


def test_lost_member_is_evicted_from_full_table_for_live_member() -> None:
    subject = listening(limits=Limits(members=3))
    deliver_rows(subject, death("a", WALL + 3 * DAY), death("b", WALL + 3 * DAY))
    subject.joined(2, "x")
    assert subject.statuses()["x"] == "active"
    assert len(subject.statuses()) == 3


def test_membership_entry_of_departed_member_expires() -> None:
    subject = listening()
    deliver_rows(subject, row(later("x", left=WALL + GONE)))
    subject.wait(62.0)
    subject.skew += 3 * DAY
    subject.wait(2.0)
    assert "x" not in table(subject)


# Forgetting by the operator


def test_forgetting_lost_member_is_gossiped_and_clears_health_warning() -> None:
    subject = listening()
    deliver_rows(subject, death("x", WALL + 3 * DAY))
    assert subject.reasons()
    effects = subject.handle(ForgetRequested("x")) + subject.wait(0.1)
    assert (subject.statuses()["x"], subject.reasons()) == ("inactive", ())
    assert pushed_rows(effects, SENDER_LINK)["x"]["expiresAt"] == WALL + GONE
    subject.wait(62.0)
    assert subject.statuses() == {"teller": "active"}
    deliver_rows(subject, death("x", WALL + 3 * DAY))
    assert subject.reasons() == ()


def test_forgetting_departed_member_twice_is_gossiped_only_once() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", left=WALL + DAY)))
    assert "x" in pushed_rows(subject.handle(ForgetRequested("x")) + subject.wait(0.1))
    assert "x" not in pushed_rows(subject.handle(ForgetRequested("x")) + subject.wait(0.1))


def test_connected_member_cannot_be_forgotten() -> None:
    subject = listening()
    for node_id in ("teller", "nobody", "0xme"):
        assert subject.handle(ForgetRequested(node_id)) == []
    assert subject.statuses() == {"teller": "active"}


def test_forgotten_member_becomes_active_after_announcing_higher_incarnation() -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    subject.handle(ForgetRequested("x"))
    assert subject.statuses()["x"] == "inactive"
    deliver_rows(subject, row(later("x")))
    assert subject.statuses()["x"] == "active"
