"""A peer with an invalid proof must not join, read data or write data.

A real node gives up when it sees that it doesn't have the right cluster key. The peer in these
tests sends its proof anyway, and then continues as if the node had admitted it.
"""

import pytest
from msgspec.structs import replace

from gossip.core.fields import to_json
from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Effect, Notice, NoticeKind, Send
from gossip.core.machine.events import RulesChanged
from gossip.core.members.record import bound_id
from gossip.core.trust import admission_rules, rejections
from gossip.core.trust.admission_rules import Admission, Handshake, Rules
from gossip.core.wire.ciphers import KeyPair
from gossip.core.wire.decoding import decode
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Challenge, Greeting, Proof
from tests.support.core.core_handshake import KEY, LINK, OTHER_KEY, rules
from tests.support.core.core_harness import ME, Subject, closed, kinds, notices, sent
from tests.support.core.frames import (
    endpoint,
    entry,
    exchange,
    join,
    key_of,
    legacy_join,
    parts,
    record,
    row,
    rows,
    sync,
    wire,
)

PEER = "peer"
SECRET_VALUE = b'"confidential"'
LISTED = frozenset({(PEER, key_of(PEER).public)})
OTHER_ID = frozenset({("other", key_of(PEER).public)})
OTHER_NODE_KEY = frozenset({(PEER, key_of("other").public)})
RULES = {
    "require": rules(),
    "require, listed": rules(members=LISTED),
    "require, unlisted ID": rules(members=OTHER_ID),
    "require, unlisted node key": rules(members=OTHER_NODE_KEY),
    "members file, listed": Rules(mode=Admission.REQUIRE, members=LISTED),
    "members file, unlisted ID": Rules(mode=Admission.REQUIRE, members=OTHER_ID),
    "accept": rules(Admission.ACCEPT),
    "accept, unlisted ID": rules(Admission.ACCEPT, members=OTHER_ID),
    "off": Rules(),
}
PROOFS = {
    "valid": lambda sign: sign(KEY),
    "empty": lambda _: Proof(),
    "no key": lambda sign: sign(None),
    "unknown key": lambda sign: sign(OTHER_KEY),
    "wrong secret": lambda sign: replace(sign(OTHER_KEY), key=KEY.name),
    "no MAC": lambda sign: replace(sign(None), key=KEY.name),
    "no signature": lambda sign: replace(sign(KEY), signature=b""),
    "wrong signature": lambda sign: sign(KEY, key_of("other")),
    "wrong signature, no key": lambda sign: sign(None, key_of("other")),
}

both_directions = pytest.mark.parametrize("direction", ["incoming", "outgoing"])


def node(admission):
    subject = Subject(admission=admission)
    subject.hold(entry("ours", value=SECRET_VALUE))
    return subject


def frames_of(effects):
    return [effect.frame for effect in effects if isinstance(effect, Send)]


def assert_refused(effects, reason, link=LINK):
    assert closed(effects) == {link: CloseCode.NOT_ADMITTED}
    logged = [effect for effect in effects if isinstance(effect, Notice)]
    [detail] = [notice.detail for notice in logged if notice.kind is NoticeKind.NOT_ADMITTED]
    assert detail.partition(" because ")[2] == reason


class Peer:
    """Connects to a node, and runs the handshake up to the point where the peer's proof is due."""

    def __init__(self, subject, direction, name=PEER, *, link=LINK, **challenge):
        """Other keyword arguments override the fields of the challenge that the peer sends."""
        self.subject, self.link, self.name, self.key = subject, link, name, key_of(name)
        self.effects: list[Effect] = []
        self._pair = KeyPair(b"e" * 32)
        self._send_cipher = self._receive_cipher = None
        if direction == "incoming":
            self._dial()
        else:
            self._accept(challenge)

    def _dial(self):
        greeting, hello = Greeting("", self.key.public, "again-1"), join(self.name)
        hello["data"] |= {"nodeKey": greeting.node_key, "nonce": greeting.nonce}
        self.subject.accept(self.link)
        challenge = frames_of(self.send(hello))[0]
        self.role = admission_rules.DIALER
        self.handshake = Handshake(
            dialer=self.name, greeting=greeting, challenge=challenge, share=self._pair.share
        )
        # In `off` mode, the node responds with a `join`, which has no share.
        self._node_share = getattr(self._decode(challenge), "share", b"")

    def _accept(self, changes):
        self.effects += self.subject.reach(self.link, endpoint(PEER))
        [hello] = frames_of(self.effects)
        usual = Challenge(
            self.name, self.key.public, b"n", "", (endpoint(PEER),), (KEY.name,), self._pair.share
        )
        challenge = framed(replace(usual, **changes))
        answers = frames_of(self.send(challenge))
        self._node_proof = self._decode(answers[0]) if answers else Proof()
        self._node_share = self._node_proof.share
        self.role = admission_rules.ACCEPTOR
        self.handshake = Handshake(
            dialer=ME,
            greeting=self._decode(hello).greeting,
            challenge=challenge,
            share=self._node_share,
        )

    def _decode(self, frame):
        return decode(frame, self.subject.config.limits).body

    def send(self, frame):
        """Send a frame, encrypted if the peer has sent its proof. Return the node's effects."""
        frame = to_json(frame) if isinstance(frame, dict) else frame
        if self._send_cipher:
            frame = self._send_cipher.encrypt(frame)
        return self.read(self.subject.receive(self.link, frame))

    def read(self, effects):
        """Record and return the node's effects, with the frames for this peer decrypted."""
        effects = [self._decrypt(effect) for effect in effects]
        self.effects += effects
        return effects

    def _decrypt(self, effect):
        if not (isinstance(effect, Send) and effect.encrypted and self.link in effect.links):
            return effect
        frame = self._receive_cipher.decrypt(effect.frame)
        assert frame is not None
        return Send(effect.links, frame)

    def prove(self, kind):
        """Send a proof, and encrypt from then on if both ends have sent a share."""

        def sign(cluster_key, node_key=self.key):
            return self.handshake.prove(self.role, node_key, cluster_key)

        proof, dialed = PROOFS[kind](sign), self.role == admission_rules.DIALER
        dialer_proof = proof if dialed else self._node_proof
        if self._send_cipher or not (self._node_share and dialer_proof.signature):
            return self.send(framed(proof))
        cluster_key = KEY if dialer_proof.key else None
        ciphers = self.handshake.agree(self._pair, self._node_share, cluster_key)
        send_cipher, self._receive_cipher = ciphers if dialed else reversed(ciphers)
        effects = self.send(framed(proof))
        self._send_cipher = send_cipher
        return effects

    def act_as_member(self):
        """Join, write a key and request all the data. Return the node's effects."""
        return [
            *self.send(join(self.name)),
            *self.send(sync(self.name, entry("theirs"))),
            *self.send(exchange(self.name, "page-req", ranges=parts())),
        ]


def assert_has_access(peer):
    effects = peer.act_as_member()
    assert closed(peer.effects) == {}
    assert peer.subject.statuses() == {PEER: "active"}
    assert peer.subject.value("theirs") == b"1"
    assert any(SECRET_VALUE in frame for frame in frames_of(effects))


def assert_has_no_access(peer):
    subject = peer.subject
    effects = peer.act_as_member() + subject.write("later", SECRET_VALUE) + subject.wait(0.2)
    assert frames_of(effects) == []
    assert not any(SECRET_VALUE in frame for frame in frames_of(peer.effects))
    assert subject.statuses() == {}
    assert subject.value("theirs") is None


# Proofs


@both_directions
@pytest.mark.parametrize(
    ("mode", "proof", "reason"),
    [
        ("require", "empty", "OTHER_KEY"),
        ("require", "no key", "OTHER_KEY"),
        ("require", "unknown key", "OTHER_KEY"),
        ("require", "wrong secret", "BAD_MAC"),
        ("require", "no MAC", "BAD_MAC"),
        ("require", "wrong signature", "BAD_SIGNATURE"),
        ("require, listed", "no key", "OTHER_KEY"),
        ("require, listed", "unknown key", "OTHER_KEY"),
        ("require, listed", "wrong secret", "BAD_MAC"),
        ("require, unlisted ID", "valid", "UNLISTED"),
        ("require, unlisted node key", "valid", "UNLISTED"),
        ("members file, listed", "empty", "BAD_SIGNATURE"),
        ("members file, listed", "unknown key", "OTHER_KEY"),
        ("members file, listed", "wrong signature, no key", "BAD_SIGNATURE"),
        ("members file, unlisted ID", "no key", "UNLISTED"),
        ("accept", "unknown key", "OTHER_KEY"),
        ("accept", "wrong secret", "BAD_MAC"),
        ("accept", "no MAC", "BAD_MAC"),
        ("accept", "wrong signature", "BAD_SIGNATURE"),
    ],
)
def test_peer_with_invalid_proof_is_refused(direction, mode, proof, reason):
    peer = Peer(node(RULES[mode]), direction)
    assert frames_of(peer.prove(proof)) == []
    assert_refused(peer.effects, getattr(rejections, reason))
    assert_has_no_access(peer)


@both_directions
@pytest.mark.parametrize(
    ("mode", "proof", "key_name"),
    [
        ("require", "valid", KEY.name),
        ("require, listed", "valid", KEY.name),
        ("members file, listed", "no key", "node-key"),
        ("accept", "valid", KEY.name),
    ],
)
def test_peer_with_valid_proof_joins_as_authenticated(direction, mode, proof, key_name):
    peer = Peer(node(RULES[mode]), direction)
    peer.prove(proof)
    assert_has_access(peer)
    assert [view.proof for view in peer.subject.node.members()] == [key_name]
    assert [view.encryption for view in peer.subject.node.members()] == ["keys"]
    assert peer.subject.reasons() == ()


@both_directions
@pytest.mark.parametrize(
    ("mode", "proof"),
    [
        ("accept", "empty"),
        ("accept", "no key"),
        ("accept", "no signature"),
        ("accept, unlisted ID", "valid"),
    ],
)
def test_accept_mode_admits_peer_without_credentials_as_unauthenticated(direction, mode, proof):
    peer = Peer(node(RULES[mode]), direction)
    peer.prove(proof)
    assert_has_access(peer)
    assert [view.proof for view in peer.subject.node.members()] == [None]
    [reason] = peer.subject.reasons()
    assert reason.startswith("admission: peer.example:3001 joined without authenticating")


@both_directions
@pytest.mark.parametrize("proof", ["valid", "no key", "unknown key", "wrong secret"])
def test_off_mode_ignores_proof_and_admits_peer_as_unauthenticated(direction, proof):
    peer = Peer(node(RULES["off"]), direction)
    assert frames_of(peer.prove(proof)) == []
    assert_has_access(peer)
    assert not {"challenge", "proof"} & set(kinds(peer.effects))
    assert [view.proof for view in peer.subject.node.members()] == [None]


@both_directions
def test_proof_without_signature_is_refused(direction):
    peer = Peer(node(rules()), direction)
    if direction == "incoming":
        # The node ignores the share of an unsigned proof, so the MAC is valid only without it.
        peer.handshake.share = b""
    assert_refused(peer.prove("no signature"), rejections.BAD_SIGNATURE)
    assert_has_no_access(peer)


@pytest.mark.parametrize("mode", ["require", "accept"])
def test_valid_proof_without_share_is_refused(mode):
    peer = Peer(node(RULES[mode]), "incoming")
    peer.handshake.share = b""
    assert_refused(peer.prove("valid"), rejections.BAD_SHARE)
    assert_has_no_access(peer)


@both_directions
def test_peer_that_skips_proof_has_no_access(direction):
    assert_has_no_access(Peer(node(rules()), direction))


def test_proof_without_challenge_is_ignored():
    subject = node(rules())
    subject.accept(LINK)
    assert frames_of(subject.receive(LINK, framed(Proof(b"signature", KEY.name)))) == []
    assert subject.refused == {"admission": 1}


@both_directions
def test_repeated_proof_is_ignored(direction):
    peer = Peer(node(rules()), direction)
    peer.prove("valid")
    assert frames_of(peer.prove("valid")) == []
    assert peer.subject.refused == {"admission": 1}
    assert_has_access(peer)


# Challenges


@pytest.mark.parametrize(
    ("admission", "changes", "reason"),
    [
        (rules(), {"keys": ()}, rejections.OTHER_KEY),
        (rules(), {"keys": (OTHER_KEY.name,)}, rejections.OTHER_KEY),
        (rules(members=OTHER_ID), {}, rejections.UNLISTED),
        (rules(), {"urls": ()}, rejections.NO_PUBLIC_URL),
        (rules(), {"urls": ("not a URL",)}, rejections.NO_PUBLIC_URL),
        (rules(), {"share": bytes(32)}, rejections.BAD_SHARE),
        (rules(), {"share": b""}, rejections.BAD_SHARE),
        (rules(cluster="a"), {"cluster": "b"}, rejections.other_cluster("b", "a")),
        (rules(cluster="a"), {}, rejections.other_cluster("", "a")),
    ],
    ids=[
        "no key",
        "other key",
        "unlisted",
        "no URL",
        "bad URL",
        "bad share",
        "no share",
        "cluster",
        "no cluster",
    ],
)
def test_unacceptable_challenge_is_refused_without_sending_proof(admission, changes, reason):
    peer = Peer(node(admission), "outgoing", **changes)
    assert_refused(peer.effects, reason)
    assert kinds(peer.effects) == ["join"]
    assert_has_no_access(peer)


def test_accept_mode_answers_challenge_without_url_with_empty_proof():
    peer = Peer(node(RULES["accept"]), "outgoing", urls=())
    assert sent(peer.effects)[-1]["data"] == {"x": "proof"}
    peer.prove("empty")
    assert_has_access(peer)


@both_directions
def test_challenge_is_ignored_while_proof_is_due(direction):
    peer = Peer(node(rules()), direction)
    assert frames_of(peer.send(peer.handshake.challenge)) == []
    assert peer.subject.refused == {"admission": 1}
    peer.prove("valid")
    assert_has_access(peer)


@pytest.mark.parametrize(("loopback", "urls"), [(True, ["ws://localhost:3001/ws"]), (False, [])])
def test_challenge_includes_localhost_url_only_for_peer_on_same_machine(loopback, urls):
    subject = Subject(admission=rules(), gossip_endpoint="ws://localhost:3001/ws")
    subject.accept(LINK, loopback=loopback)
    [challenge] = sent(subject.receive(LINK, legacy_join(PEER, nonce="again-1")))
    assert challenge["data"].get("urls", []) == urls


def test_second_challenge_is_refused_if_peer_joined_with_other_id():
    peer = Peer(node(RULES["accept"]), "outgoing")
    peer.prove("empty")
    peer.send(join("other"))
    effects = peer.send(peer.handshake.challenge)
    assert_refused(effects, rejections.OTHER_CHALLENGER)
    assert frames_of(effects) == []


def test_key_rotation_sends_only_one_challenge_until_peer_answers():
    peer = Peer(node(rules(Admission.REQUIRE, KEY, OTHER_KEY)), "incoming")
    peer.prove("valid")
    peer.send(join(PEER, cluster_keys=(OTHER_KEY.name, KEY.name)))
    assert kinds(peer.read(peer.subject.wait(4.0))).count("challenge") == 1


@pytest.mark.parametrize(("code", "logged"), [(CloseCode.NOT_ADMITTED, True), (None, False)])
def test_close_during_handshake_is_logged_only_if_peer_refused_node(code, logged):
    effects = Peer(node(rules()), "incoming").subject.lose(LINK, code)
    assert ((NoticeKind.NOT_ADMITTED, PEER) in notices(effects)) is logged


def test_refusal_is_counted_once_when_peer_echoes_close_code():
    peer = Peer(node(rules()), "incoming")
    peer.prove("wrong secret")
    peer.subject.lose(LINK, CloseCode.NOT_ADMITTED)
    assert peer.subject.refused == {"admission": 1}


def test_handshake_is_discarded_when_connection_closes():
    subject = Peer(node(rules()), "incoming").subject
    subject.lose(LINK)
    assert subject.node._admission._handshakes == {}


# Joins


@pytest.mark.parametrize(
    ("hello", "reason"),
    [(join, rejections.NO_KEY), (legacy_join, rejections.UNAUTHENTICATED)],
    ids=["native", "legacy"],
)
def test_join_without_nonce_is_refused(hello, reason):
    subject = node(rules())
    subject.accept(LINK)
    effects = subject.receive(LINK, hello(PEER))
    assert_refused(effects, reason)
    assert frames_of(effects) == []


def test_off_mode_refuses_peer_that_requires_authentication():
    subject, hello = node(RULES["off"]), legacy_join(PEER, nonce="again-1")
    subject.accept(LINK)
    assert_refused(subject.receive(LINK, hello), rejections.WANTS_AUTHENTICATION)


@both_directions
@pytest.mark.parametrize(
    "wrong_row",
    [
        wire(row(record(PEER, node_key=key_of("other").public), key=key_of("other"))),
        wire(row(PEER, key=key_of("other"))),
    ],
    ids=["other node key", "invalid signature"],
)
def test_join_must_have_node_key_that_authenticated(direction, wrong_row):
    peer, hello = Peer(node(rules()), direction), join(PEER)
    peer.prove("valid")
    hello["data"]["row"] = wrong_row
    assert_refused(peer.send(hello), rejections.OTHER_IDENTITY)
    assert_has_no_access(peer)


# Frames before authentication


@pytest.mark.parametrize("mode", ["require", "members file, listed"])
def test_first_frame_may_have_8_kib(mode):
    subject = node(RULES[mode])
    subject.accept(LINK)
    hello = to_json(legacy_join(PEER, nonce="again-1")).ljust(8_192)
    assert kinds(subject.receive(LINK, hello)) == ["challenge"]


@both_directions
def test_frame_above_8_kib_is_refused_before_authentication(direction):
    peer = Peer(node(rules()), direction)
    valid = peer.handshake.prove(peer.role, peer.key, KEY)
    reason = rejections.invalid_frame("the frame has 8,193 bytes, and the limit is 8,192")
    assert_refused(peer.send(framed(valid).ljust(8_193)), reason)
    assert_has_no_access(peer)


@both_directions
def test_frame_above_8_kib_is_accepted_after_authentication(direction):
    peer = Peer(node(rules()), direction)
    peer.prove("valid")
    peer.send(to_json(join(PEER)).ljust(8_193))
    assert peer.subject.statuses() == {PEER: "active"}


def test_relayed_join_is_ignored_before_authentication():
    subject = node(rules())
    subject.accept(LINK)
    assert frames_of(subject.receive(LINK, legacy_join(PEER, ttl=1))) == []
    assert subject.refused == {"not-admitted": 1}
    assert subject.statuses() == {}


def test_unauthenticated_peer_cannot_suppress_message_by_using_its_id_first():
    member, update = Peer(node(rules()), "incoming"), sync(PEER, entry("k"))
    member.prove("valid")
    member.act_as_member()
    member.subject.accept(2)
    member.subject.receive(2, join("other") | {"messageId": update["messageId"]})
    member.send(update)
    assert member.subject.value("k") == b"1"


# Peers that are already connected


@both_directions
def test_unauthenticated_member_is_disconnected_when_authentication_becomes_required(direction):
    peer = Peer(node(RULES["accept"]), direction)
    peer.prove("empty")
    peer.act_as_member()
    assert_refused(peer.subject.handle(RulesChanged(rules())), rejections.UNAUTHENTICATED)
    assert frames_of(peer.subject.write("later", SECRET_VALUE)) == []


OWNER = key_of("owner")
DERIVED_ID = bound_id(bytes.fromhex(OWNER.public))


def announce_owner(subject):
    """Have a member on link 2 tell the node about the owner of `DERIVED_ID`."""
    member = Peer(subject, "incoming", "member", link=2)
    member.prove("valid")
    member.act_as_member()
    member.send(rows(row(record(DERIVED_ID, node_key=OWNER.public), key=OWNER)))


@both_directions
def test_proof_for_id_derived_from_other_node_key_is_refused(direction):
    subject = node(rules())
    announce_owner(subject)
    assert_refused(Peer(subject, direction, DERIVED_ID).prove("valid"), rejections.ID_TAKEN)


@both_directions
def test_authenticated_peer_is_disconnected_when_owner_of_derived_id_appears(direction):
    subject = node(rules())
    assert closed(Peer(subject, direction, DERIVED_ID).prove("valid")) == {}
    announce_owner(subject)
    assert_refused(subject.wait(1.5), rejections.ID_TAKEN)
    assert subject.record(DERIVED_ID).node_key == OWNER.public
