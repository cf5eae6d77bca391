"""Tests for the cluster name and the authentication fields of a `join`."""

import pytest

from gossip.core.trust.admission_rules import Admission
from tests.support.core.core_handshake import ACCEPTOR, URL, Meeting, node, rules
from tests.support.core.core_harness import sent


@pytest.mark.parametrize("mode", list(Admission))
def test_nodes_with_same_cluster_name_admit_each_other(mode):
    assert Meeting(rules(mode, cluster="shop"), rules(mode, cluster="shop")).together


def test_reply_to_unauthenticated_join_does_not_offer_authentication():
    subject = node(ACCEPTOR, rules(Admission.ACCEPT))
    reply = sent(subject.joined(1, "a"), 1)[0]
    assert reply["type"] == "join"
    assert "nonce" not in reply["data"]


@pytest.mark.parametrize(("mode", "offered"), [(Admission.OFF, False), (Admission.ACCEPT, True)])
def test_outgoing_join_offers_authentication_unless_admission_is_off(mode, offered):
    [first] = sent(node("dialer", rules(mode)).reach(1, URL), 1)
    assert ("nonce" in first["data"]) == offered
