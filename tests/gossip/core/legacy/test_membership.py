"""Legacy nodes that join with the id of a native member."""

import pytest

from gossip.core.fields import to_json
from gossip.core.machine.context import CloseCode
from gossip.core.machine.events import DialFailed, Fetched
from tests.support.core.core_harness import Subject, closed, dials, kinds, pushed, sent
from tests.support.core.frames import MOVED, WALL, endpoint, exchange, join, row
from tests.support.core.member_table import (
    GONE,
    SENDER_LINK,
    deliver_rows,
    later,
    listening,
    pushed_rows,
    suspicion,
)

MEMBER, CLAIMANT = 2, 3
REFUSED = {CLAIMANT: CloseCode.NOT_ADMITTED}


def linked() -> Subject:
    """A node with a link to the native member `x`."""
    subject = listening()
    subject.joined(MEMBER, "x")
    subject.wait(0.1)
    return subject


@pytest.mark.parametrize("address", [endpoint("x"), MOVED])
def test_legacy_join_with_id_of_responsive_non_legacy_member_is_rejected(address: str) -> None:
    subject = linked()
    effects = subject.legacy(CLAIMANT, "x", gossipEndpoint=address)
    assert kinds(effects, MEMBER) == ["ping"]
    effects += subject.write("k", b"1") + subject.wait(0.01)
    effects += subject.receive(MEMBER, exchange("x", "ack")) + subject.wait(1.0)
    assert closed(effects) == REFUSED
    assert sent(effects, CLAIMANT) == []
    assert pushed(effects, MEMBER) == ["k"]
    assert pushed_rows(effects, SENDER_LINK) == {}
    assert subject.record("x").native


def test_legacy_node_claiming_member_id_is_rejected_after_real_member_answers_dial() -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    assert dials(subject.legacy(CLAIMANT, "x")) == [endpoint("x")]
    subject.wait(0.01)
    subject.reach(MEMBER, endpoint("x"))
    subject.receive(MEMBER, join("x"))
    assert closed(subject.wait(1.0)) == REFUSED


def test_legacy_join_with_id_of_non_legacy_member_times_out_if_that_member_stays_active() -> None:
    subject = linked()
    subject.legacy(CLAIMANT, "x")
    assert closed(subject.wait(14.0)) == {}
    assert closed(subject.wait(2.0)) == REFUSED


def test_legacy_join_with_id_of_non_legacy_member_is_accepted_once_that_member_fails() -> None:
    subject = linked()
    subject.legacy(CLAIMANT, "x", gossipEndpoint=MOVED)
    subject.lose(MEMBER)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert "join" in kinds(subject.wait(1.0), CLAIMANT)
    assert (subject.statuses()["x"], subject.record("x").gossip_endpoint) == ("active", MOVED)


def test_legacy_node_can_join_immediately_using_id_of_departed_member() -> None:
    subject = linked()
    deliver_rows(subject, row(later("x", left=WALL + GONE)))
    assert "join" in kinds(subject.legacy(CLAIMANT, "x"), CLAIMANT)


def test_legacy_node_at_non_legacy_member_address_replaces_member() -> None:
    subject = linked()
    subject.lose(MEMBER)
    subject.wait(0.1)
    subject.reach(CLAIMANT, endpoint("x"))
    subject.wait(2.0)
    said = to_json({"peers": [{"nodeId": "x"}]})
    subject.handle(Fetched("http://x.example:3001/gossip/peers?tag=legacy-node", said))
    assert not subject.record("x").native


def test_suspected_non_legacy_member_reclaims_id_from_legacy_node_by_refuting() -> None:
    subject = listening()
    deliver_rows(subject, suspicion("x"))
    subject.legacy(CLAIMANT, "x", gossipEndpoint=MOVED)
    deliver_rows(subject, row(later("x")))
    assert closed(subject.wait(1.0)) == REFUSED
