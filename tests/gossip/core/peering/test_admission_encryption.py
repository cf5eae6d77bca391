"""Connections between authenticated nodes are encrypted, even if an attacker interferes."""

from base64 import b64encode
from copy import copy

import msgspec
import pytest

from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Send
from gossip.core.machine.events import LinkId, LinkOpened, RulesChanged
from gossip.core.trust import rejections
from gossip.core.trust.admission_rules import DIALER as AS_DIALER
from gossip.core.trust.admission_rules import Admission, Handshake, Rules
from gossip.core.wire.ciphers import TAG_SIZE, KeyPair
from gossip.core.wire.decoding import decode
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Challenge
from tests.support.core.core_handshake import (
    ACCEPTOR,
    DIALER,
    KEY,
    LINK,
    OTHER_KEY,
    URL,
    Meeting,
    key_of,
    node,
    rules,
)
from tests.support.core.core_harness import Subject, closed, sent, strict_json
from tests.support.core.frames import exchange, join, legacy_join

ACCEPT, REQUIRE = Admission.ACCEPT, Admission.REQUIRE
REFUSED = {LINK: CloseCode.NOT_ADMITTED}
CHALLENGE, DIALERS_PROOF, ACCEPTORS_PROOF, FIRST_ENCRYPTED = 1, 2, 3, 4
"""The positions of these frames in `Meeting.frames`."""
LISTED = frozenset((name, key_of(name).public) for name in (DIALER, ACCEPTOR))
BY_FILE = Rules(mode=REQUIRE, members=LISTED)


def changing(*numbers: int, **fields: object):
    """Return a man in the middle that overwrites `fields` in the frames at these positions."""

    def between(number: int, frame: bytes) -> list[bytes]:
        if number not in numbers:
            return [frame]
        message = strict_json(frame)
        message["data"] |= fields
        return [msgspec.json.encode(message)]

    return between


def frames_of(effects) -> list[bytes]:
    return [effect.frame for effect in effects if isinstance(effect, Send)]


@pytest.mark.parametrize(
    "both",
    [(rules(), rules()), (rules(ACCEPT), rules()), (rules(), rules(ACCEPT)), (BY_FILE, BY_FILE)],
)
def test_all_frames_after_authentication_are_encrypted(both: tuple[Rules, Rules]) -> None:
    meeting = Meeting(*both)
    for name in DIALER, ACCEPTOR:
        meeting.carry(meeting.node(name).write(f"of {name}", b'"hidden"'), name)
    meeting.wait(1)
    assert meeting.dialer.value("of acceptor") == meeting.acceptor.value("of dialer") == b'"hidden"'
    assert meeting.encryption == ["keys", "keys"]
    for _, frame in meeting.frames[FIRST_ENCRYPTED:]:
        assert b"hidden" not in frame
        assert b'"type"' not in frame


def test_unauthenticated_connection_is_not_reported_as_encrypted() -> None:
    meeting = Meeting(rules(ACCEPT), rules(ACCEPT, OTHER_KEY))
    assert (meeting.together, meeting.encryption) == (True, ["none", "none"])


def test_node_not_in_members_file_can_join_if_authentication_is_optional() -> None:
    meeting = Meeting(rules(), rules(ACCEPT, members=frozenset()))
    assert (meeting.together, meeting.encryption) == (True, ["keys", "none"])


@pytest.mark.parametrize("sender", [DIALER, ACCEPTOR])
@pytest.mark.parametrize("fault", ["changed", "cut", "dropped", "repeated", "reflected", "clear"])
def test_frame_that_fails_decryption_closes_connection(sender: str, fault: str) -> None:
    meeting = Meeting(rules(), rules())
    source, target = meeting.node(sender), meeting.node(DIALER if sender == ACCEPTOR else ACCEPTOR)
    first, second = (frames_of(source.write(key, b"1") + source.wait(1))[0] for key in "ab")
    arrives = {
        "changed": bytes([first[0] ^ 1]) + first[1:],
        "cut": first[:3],
        "dropped": second,
        "repeated": [frame for name, frame in meeting.frames if name == sender][-1],
        "reflected": frames_of(target.write("c", b"1") + target.wait(1))[0],
        "clear": msgspec.json.encode(exchange("", "ping")).decode(),
    }
    assert closed(target.receive(LINK, arrives[fault])) == {LINK: CloseCode.FAULTS}
    target.receive(LINK, first)
    assert (target.refused["decryption"], target.value("a"), target.value("b")) == (1, None, None)


def test_each_connection_and_direction_has_unique_encryption_key() -> None:
    meetings = [Meeting(rules(), rules(), seed=seed) for seed in range(2)]
    links = [
        each.node(end).node._context.links.get(LINK)
        for each in meetings
        for end in (DIALER, ACCEPTOR)
    ]
    ciphers = [copy(link.send_cipher) for link in links]
    for cipher in ciphers:
        cipher._count = 0
    assert len({cipher.encrypt(b"the same") for cipher in ciphers}) == 4


@pytest.mark.parametrize(("beyond", "refused"), [(0, 0), (1, 1)])
def test_frame_size_limit_includes_authentication_tag(beyond: int, refused: int) -> None:
    subject = Meeting(rules(), rules()).acceptor
    size = subject.config.limits.frame_accepted - TAG_SIZE + beyond
    frame = msgspec.json.encode(exchange("", "ping")).ljust(size)
    subject.receive(LINK, subject.as_from_peer(LINK, frame))
    assert subject.refused["size"] == refused


# Downgrades


@pytest.mark.parametrize("both", [(rules(), rules()), (rules(), rules(ACCEPT)), (BY_FILE, BY_FILE)])
@pytest.mark.parametrize("numbers", [[CHALLENGE], [DIALERS_PROOF], [CHALLENGE, DIALERS_PROOF]])
@pytest.mark.parametrize("share", [b"", b"short", bytes(32), KeyPair(b"e" * 32).share], ids=len)
def test_tampering_with_key_share_fails_handshake(both, numbers, share: bytes) -> None:
    meeting = Meeting(*both, between=changing(*numbers, share=b64encode(share).decode()))
    assert meeting.encryption == []
    assert set(meeting.codes.values()) == {CloseCode.NOT_ADMITTED}


def test_incoming_peer_with_invalid_key_share_is_disconnected_without_reply() -> None:
    subject = node(ACCEPTOR, rules())
    subject.accept(LINK)
    [hello] = frames_of(node(DIALER, rules()).reach(LINK, URL))
    [challenge] = frames_of(subject.receive(LINK, hello))
    greeting = decode(hello, subject.config.limits).body.greeting
    signed = Handshake(dialer=DIALER, greeting=greeting, challenge=challenge, share=bytes(32))
    effects = subject.receive(LINK, framed(signed.prove(AS_DIALER, key_of(DIALER), KEY)))
    assert (closed(effects), sent(effects)) == (REFUSED, [])


@pytest.mark.parametrize("before", [DIALERS_PROOF, ACCEPTORS_PROOF])
def test_join_injected_before_authentication_closes_connection(before) -> None:
    forged = msgspec.json.encode(join("x") if before == ACCEPTORS_PROOF else legacy_join("x"))
    meeting = Meeting(
        rules(ACCEPT),
        rules(ACCEPT),
        between=lambda number, frame: [forged, frame] if number == before else [frame],
    )
    victim = DIALER if before == ACCEPTORS_PROOF else ACCEPTOR
    assert meeting.codes == {victim: CloseCode.NOT_ADMITTED}
    assert [view.encryption for view in meeting.node(victim).node.members()] == [None]


# A second challenge


def asked_again(meeting: Meeting, **changes: object):
    """Send the dialer its challenge again with these changes, and return the dialer's effects."""
    challenge = strict_json(meeting.frames[CHALLENGE][1])
    challenge["data"] |= {"share": ""} | changes
    return meeting.dialer.receive(LINK, challenge)


@pytest.mark.parametrize("changes", [{}, {"id": "third", "nodeKey": key_of("third").public}])
def test_second_challenge_before_join_closes_connection(changes) -> None:
    """A malicious member could relay the response to a third node, and impersonate the dialer."""
    meeting = Meeting(
        rules(), rules(), between=lambda number, frame: [frame] * (number < FIRST_ENCRYPTED)
    )
    effects = asked_again(meeting, **changes)
    assert (closed(effects), frames_of(effects)) == (REFUSED, [])


@pytest.mark.parametrize(
    "changes",
    [
        {"id": "third"},
        {"nodeKey": key_of("third").public},
        {"share": b64encode(b"s" * 32).decode()},
    ],
)
def test_second_challenge_with_other_identity_or_key_share_closes_connection(changes) -> None:
    effects = asked_again(Meeting(rules(), rules()), **changes)
    assert (closed(effects), frames_of(effects)) == (REFUSED, [])


def test_reauthentication_proof_is_invalid_on_another_connection() -> None:
    meeting = Meeting(rules(), rules())
    limits, keys = meeting.dialer.config.limits, meeting.acceptor.node._context.links.get(LINK)
    again = framed(Challenge(ACCEPTOR, key_of(ACCEPTOR).public, b"n", "", (URL,), (KEY.name,)))
    [answer] = frames_of(meeting.dialer.receive(LINK, keys.send_cipher.encrypt(again)))
    proof = decode(keys.receive_cipher.decrypt(answer), limits).body
    greeting = decode(meeting.frames[0][1], limits).body.greeting
    clear = Handshake(
        dialer=DIALER, greeting=greeting, challenge=again, node_key=key_of(DIALER).public
    )
    assert clear.find_fault(AS_DIALER, proof, KEY) == rejections.BAD_MAC


def test_connection_stays_encrypted_during_cluster_key_rotation() -> None:
    meeting = Meeting(rules(), rules())
    for keys in (KEY, OTHER_KEY), (OTHER_KEY,), (OTHER_KEY, KEY), (KEY,):
        for name in DIALER, ACCEPTOR:
            meeting.carry(meeting.node(name).handle(RulesChanged(rules(REQUIRE, *keys))), name)
        meeting.wait(2.2)
        assert [view.proof for view in meeting.dialer.node.members()] == [keys[0].name]
    assert (meeting.encryption, meeting.codes) == (["keys", "keys"], {})
    assert not any(b'"type"' in frame for _, frame in meeting.frames[FIRST_ENCRYPTED:])


# Health


def test_health_reports_unencrypted_connection_if_others_are_encrypted() -> None:
    subject = Meeting(rules(), rules(ACCEPT)).acceptor
    subject.joined(2, "keyless")
    assert [view.encryption for view in subject.node.members()] == ["keys", "none"]
    _admission, reason = subject.reasons()
    assert reason.startswith("unencrypted: Traffic to and from keyless.example:3001 isn't")
    subject.lose(2)
    assert [view.encryption for view in subject.node.members()] == ["keys", None]
    assert subject.reasons() == ()


def test_tls_counts_as_encryption() -> None:
    subject = Subject()
    subject.handle(LinkOpened(LinkId(1), tls=True))
    subject.receive(1, join("a"))
    subject.joined(2, "b")
    assert [view.encryption for view in subject.node.members()] == ["tls", "none"]
    [reason] = subject.reasons()
    assert reason.startswith("unencrypted: Traffic to and from b.example:3001 isn't encrypted.")
