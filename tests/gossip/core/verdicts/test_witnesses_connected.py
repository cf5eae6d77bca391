"""Tests for the contact peer (`witness`) of a connected node that is behind NAT."""

from gossip.core.machine.context import CloseCode
from tests.support.core.frames import row
from tests.support.core.member_table import deliver_rows, listening, pushed_rows, quiet, suspicion


def test_time_to_replace_failed_contact_peer_starts_when_member_disconnects():
    subject = listening()
    deliver_rows(subject, row("w"))
    subject.joined(2, "x", gossip_endpoint=None, witness="w")
    deliver_rows(subject, suspicion("w"))
    subject.wait(20)
    assert "x" not in pushed_rows(subject.lose(2, CloseCode.ENOUGH) + subject.wait(9))
    assert "x" in pushed_rows(subject.wait(7))


def test_node_behind_nat_keeps_its_contact_peer_when_other_peers_connect():
    subject = listening(gossip_endpoint=None)
    subject.wait(6)
    for link in range(2, 8):
        subject.joined(link, f"p{link}")
    for _ in range(3):
        subject.wait(5)
        assert subject.own().witness == "teller"


def test_node_behind_nat_does_not_choose_contact_peer_without_url():
    subject = quiet(gossip_endpoint=None)
    subject.joined(1, "hidden", gossip_endpoint=None)
    subject.wait(6)
    assert subject.own().witness == ""


def test_node_with_public_url_names_no_contact_peer():
    subject = listening()
    subject.wait(6)
    assert subject.own().witness == ""
