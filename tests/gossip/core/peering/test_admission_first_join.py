"""The first `join` is unencrypted, so only its authenticated fields are trusted."""

import pytest

from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Notice
from gossip.core.trust.admission_rules import Admission
from tests.support.core.core_handshake import (
    ACCEPTOR,
    DIALER,
    LINK,
    Meeting,
    node,
    rules,
)
from tests.support.core.frames import (
    endpoint,
    entry,
    exchange,
    join,
    wire,
)

ACCEPT, REQUIRE = Admission.ACCEPT, Admission.REQUIRE


@pytest.mark.parametrize("dialing", [ACCEPT, REQUIRE])
@pytest.mark.parametrize("accepting", [ACCEPT, REQUIRE])
def test_connecting_node_becomes_member_only_after_resending_join_over_encrypted_link(
    dialing: Admission, accepting: Admission
) -> None:
    until_then = Meeting(
        rules(dialing), rules(accepting), between=lambda number, frame: [frame] * (number < 4)
    )
    assert until_then.acceptor.statuses() == {}
    assert Meeting(rules(dialing), rules(accepting)).together


def test_nonce_of_first_join_cannot_be_altered() -> None:
    def between(_: int, frame: bytes) -> list[bytes]:
        return [frame.replace(b'"nonce":"', b'"nonce":"0') if b'"join"' in frame else frame]

    meeting = Meeting(rules(ACCEPT), rules(ACCEPT), between=between)
    assert (meeting.acceptor.statuses(), meeting.codes) == ({}, {ACCEPTOR: CloseCode.NOT_ADMITTED})


def test_unauthenticated_frame_cannot_mark_message_id_as_seen() -> None:
    subject = Meeting(rules(), rules()).acceptor
    subject.accept(2)
    subject.receive(2, exchange("", "proof") | {"from": "x", "messageId": "next"})
    frame = {"type": "sync", "from": DIALER, "data": [wire(entry())], "messageId": "next"}
    subject.receive(LINK, frame)
    assert subject.value("k") == b"1"


def test_refusal_log_ignores_forged_address_in_unauthenticated_join_message() -> None:
    def between(number: int, frame: bytes) -> list[bytes]:
        return [frame if number else frame.replace(b"dialer.example", b"forged.example")]

    subject = Meeting(rules(), rules(), between=between).acceptor
    effects = subject.lose(LINK, CloseCode.NOT_ADMITTED)
    [detail] = [effect.detail for effect in effects if isinstance(effect, Notice)]
    assert detail.startswith("dialer.example:3001 rejected this node")
    assert "forged" not in detail


def test_duplicate_challenge_is_refused() -> None:
    def between(number: int, frame: bytes) -> list[bytes]:
        return [frame, frame] if number == 1 else [frame]

    assert Meeting(rules(), rules(), between=between).dialer.refused["admission"] == 1


def test_dialer_logs_that_bootstrap_peer_failed_authentication() -> None:
    subject = node(DIALER, rules(), bootstrap=(endpoint("x"),))
    subject.reach(LINK, endpoint("x"))
    effects = subject.receive(LINK, join("x")) + subject.lose(LINK, CloseCode.NOT_ADMITTED)
    details = [effect.detail for effect in effects if isinstance(effect, Notice)]
    rejection, failure = details
    assert rejection.startswith(
        "Rejected x.example:3001 because it has no cluster key. Set GOSSIP_CLUSTER_KEYS_FILE there"
    )
    assert "(this node rejected it)" in failure
