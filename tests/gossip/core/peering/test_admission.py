"""Admission: which nodes may join, and which may not."""

import pytest

from gossip.core.fields import to_json
from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.machine.events import Fetched, RulesChanged
from gossip.core.peering.dial_failures import SAME_KEY
from gossip.core.replica.entries import Entry
from gossip.core.trust import rejections
from gossip.core.trust.admission_rules import Admission, Rules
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
from tests.support.core.core_harness import closed, dials, kinds, notices, sent, strict_json
from tests.support.core.frames import endpoint, entry, exchange, join, legacy_join, sync

OFF, ACCEPT, REQUIRE = Admission.OFF, Admission.ACCEPT, Admission.REQUIRE
NOBODY = Rules()


# Admitted nodes


@pytest.mark.parametrize("dialing", [ACCEPT, REQUIRE])
@pytest.mark.parametrize("accepting", [ACCEPT, REQUIRE])
def test_nodes_with_same_cluster_key_join(dialing: Admission, accepting: Admission) -> None:
    meeting = Meeting(rules(dialing), rules(accepting))
    assert meeting.together
    said = [kind for _, frame in meeting.frames for kind in [frame[:80]]]
    assert any(b'"challenge"' in kind for kind in said)
    assert meeting.acceptor.node.overview(meeting.acceptor.now).reasons == ()


@pytest.mark.parametrize("modes", [(ACCEPT, OFF), (OFF, ACCEPT), (OFF, OFF)])
def test_nodes_without_keys_join_if_authentication_is_optional(
    modes: tuple[Admission, Admission],
) -> None:
    dialing, accepting = (NOBODY if mode is OFF else rules(mode) for mode in modes)
    assert Meeting(dialing, accepting).together


def test_health_reports_unauthenticated_peers() -> None:
    meeting = Meeting(NOBODY, rules(ACCEPT))
    [reason] = meeting.acceptor.reasons()
    assert reason.startswith("admission: dialer.example:3001 joined without authenticating")


def test_any_shared_cluster_key_allows_join() -> None:
    assert Meeting(rules(REQUIRE, KEY, OTHER_KEY), rules(REQUIRE, OTHER_KEY)).together
    assert Meeting(rules(REQUIRE, OTHER_KEY), rules(REQUIRE, KEY, OTHER_KEY)).together


def test_nodes_listed_in_members_file_can_join_without_cluster_key() -> None:
    listed = frozenset((name, key_of(name).public) for name in (DIALER, ACCEPTOR))
    both = Rules(mode=REQUIRE, members=listed)
    assert Meeting(both, both).together


# Unauthenticated peers


def test_unauthenticated_peer_receives_nothing_and_cannot_write() -> None:
    subject = node(ACCEPTOR, rules())
    subject.accept(LINK)
    for frame in (
        exchange("x", "ping"),
        exchange("x", "sketch-req"),
        sync("x", Entry("k", 1, b"1")),
    ):
        assert sent(subject.receive(LINK, frame)) == []
    effects = subject.receive(LINK, join("x"))
    assert sent(effects) == []
    assert closed(effects) == {LINK: CloseCode.NOT_ADMITTED}
    assert (subject.statuses(), subject.value("k")) == ({}, None)


def test_legacy_node_is_refused_if_authentication_is_required() -> None:
    subject = node(ACCEPTOR, rules())
    effects = subject.legacy(LINK, "x")
    assert closed(effects) == {LINK: CloseCode.NOT_ADMITTED}
    assert subject.statuses() == {}
    subject.reach(2, endpoint("x"))
    assert closed(subject.receive(2, legacy_join("x"))) == {2: CloseCode.NOT_ADMITTED}


def test_incoming_connection_closes_after_five_seconds_without_authentication() -> None:
    subject = node(ACCEPTOR, rules())
    subject.accept(LINK)
    assert closed(subject.wait(4.0)) == {}
    assert closed(subject.wait(2.5)) == {LINK: CloseCode.TOO_MANY}


def test_silent_outgoing_connection_times_out_without_logging_refusal() -> None:
    subject = node(ACCEPTOR, rules())
    subject.reach(LINK, endpoint("x"))
    assert closed(subject.wait(8.0)) == {}
    effects = subject.wait(3.0)
    assert (closed(effects), notices(effects)) == ({LINK: CloseCode.SILENT}, [])


def test_outgoing_connection_to_legacy_node_is_refused_at_first_frame() -> None:
    subject = node(ACCEPTOR, rules())
    subject.reach(LINK, endpoint("x"))
    assert closed(subject.receive(LINK, sync("x", entry()))) == {LINK: CloseCode.NOT_ADMITTED}


def test_unauthenticated_peer_is_disconnected_for_oversized_frame() -> None:
    subject = node(ACCEPTOR, rules())
    subject.accept(LINK)
    long = join("x", public_key="k" * subject.config.limits.frame_of_stranger)
    assert closed(subject.receive(LINK, long)) == {LINK: CloseCode.NOT_ADMITTED}


def test_log_messages_about_refused_peers_are_rate_limited() -> None:
    subject = node(ACCEPTOR, rules())
    reported = []
    for link in range(1, 100):
        reported += notices(subject.accept(link) + subject.receive(link, join(f"x{link}")))
    assert reported == [(NoticeKind.NOT_ADMITTED, "x1")]
    assert subject.refused["admission"] == 99


@pytest.mark.parametrize(
    ("dialing", "accepting"),
    [
        (rules(REQUIRE, OTHER_KEY), rules()),
        (NOBODY, rules()),
        (rules(), NOBODY),
        (rules(), rules(ACCEPT, OTHER_KEY)),
        (rules(cluster="a"), rules(cluster="b")),
        (rules(), rules(cluster="b")),
        (rules(ACCEPT, cluster="a"), rules(ACCEPT, cluster="b")),
        (Rules(cluster="a"), Rules(cluster="b")),
        (rules(), rules(members=frozenset())),
        (rules(members=frozenset()), rules()),
    ],
    ids=str,
)
def test_nodes_with_incompatible_admission_rules_do_not_join(
    dialing: Rules, accepting: Rules
) -> None:
    meeting = Meeting(dialing, accepting)
    assert (meeting.dialer.statuses(), meeting.acceptor.statuses()) == ({}, {})
    assert set(meeting.codes.values()) == {CloseCode.NOT_ADMITTED}


def test_cluster_key_mismatch_is_logged_by_both_nodes() -> None:
    meeting = Meeting(rules(REQUIRE, OTHER_KEY), rules())
    reported = [
        *(effect for effect in meeting.effects[DIALER] if isinstance(effect, Notice)),
        *meeting.acceptor.lose(LINK, CloseCode.NOT_ADMITTED),
    ]
    assert [
        (notice.subject, notice.detail) for notice in reported if isinstance(notice, Notice)
    ] == [
        (ACCEPTOR, f"Rejected acceptor.example:3001 because {rejections.OTHER_KEY}"),
        (DIALER, f"dialer.example:3001 rejected this node, and its log says why. {SAME_KEY}"),
    ]


def test_repeated_rejection_is_logged_as_repetition() -> None:
    subject, effects = node(ACCEPTOR, rules()), []
    for link in (1, 2):
        effects += subject.joined(link, "x") + subject.wait(11.0)
    logged = [effect for effect in effects if isinstance(effect, Notice)]
    assert [notice.caused_by for notice in logged] == [None, "not_admitted"]


def test_nodes_with_and_without_cluster_name_can_join_if_authentication_is_off() -> None:
    assert Meeting(Rules(cluster="a"), NOBODY).together
    assert Meeting(NOBODY, Rules(cluster="a")).together


# Attacks


def test_replayed_handshake_is_refused() -> None:
    meeting = Meeting(rules(), rules())
    hello, _, proof, *_ = [frame for _, frame in meeting.frames]
    subject = meeting.acceptor
    subject.accept(2)
    assert kinds(subject.receive(2, hello), 2) == ["challenge"]
    assert closed(subject.receive(2, proof)) == {2: CloseCode.NOT_ADMITTED}


def test_node_refuses_its_own_authentication_proof_when_peer_echoes_it() -> None:
    meeting = Meeting(rules(), rules())
    hello, _, proof, *_ = [frame for _, frame in meeting.frames]
    subject = node(DIALER, rules())
    effects = subject.reach(LINK, "ws://acceptor.example:3001/ws")
    [ours] = [effect.frame for effect in effects if hasattr(effect, "frame")]
    assert ours.startswith(hello[:20])
    challenge = next(frame for sender, frame in meeting.frames if b'"challenge"' in frame)
    subject.receive(LINK, challenge)
    assert closed(subject.receive(LINK, proof)) == {LINK: CloseCode.NOT_ADMITTED}


def test_node_redials_peer_at_its_public_url_instead_of_authenticating_at_alias_url() -> None:
    """An attacker at that URL could relay a member's challenge, and pass our proof back to it."""
    meeting = Meeting(rules(), rules(), url="ws://old.example:3001/ws")
    assert not any(b'"proof"' in frame for _, frame in meeting.frames)
    assert meeting.codes == {DIALER: CloseCode.ELSEWHERE}
    effects = meeting.dialer.lose(LINK, CloseCode.ELSEWHERE)
    assert dials(effects) == ["ws://acceptor.example:3001/ws"]


def test_join_with_different_id_than_authenticated_is_refused() -> None:
    dialer, subject = node(DIALER, rules()), node(ACCEPTOR, rules())
    subject.accept(LINK)
    [hello] = sent(dialer.reach(LINK, URL))
    [challenge] = sent(subject.receive(LINK, hello))
    [proof] = sent(dialer.receive(LINK, challenge))
    assert kinds(subject.receive(LINK, proof)) == ["proof"]
    assert closed(subject.receive(LINK, join("x"))) == {LINK: CloseCode.NOT_ADMITTED}


def test_legacy_join_with_different_id_than_authenticated_is_refused() -> None:
    dialer, subject = node(DIALER, rules()), node(ACCEPTOR, rules())
    subject.accept(LINK)
    [hello] = sent(dialer.reach(LINK, URL))
    [challenge] = sent(subject.receive(LINK, hello))
    [proof] = sent(dialer.receive(LINK, challenge))
    subject.receive(LINK, proof)
    assert closed(subject.receive(LINK, legacy_join("x"))) == {LINK: CloseCode.NOT_ADMITTED}
    assert subject.statuses() == {}


def test_node_does_not_prove_its_identity_to_unauthenticated_incoming_peer() -> None:
    """An attacker could relay a real proof to the dialer, and pose as the acceptor."""
    dialer, subject = node(DIALER, rules(ACCEPT)), node(ACCEPTOR, rules(ACCEPT))
    subject.accept(LINK)
    [hello] = sent(dialer.reach(LINK, "ws://old.example:3001/ws"))
    [challenge] = sent(subject.receive(LINK, hello))
    dialer.receive(LINK, challenge)
    [proof] = sent(subject.receive(LINK, exchange("x", "proof", key=KEY.name)))
    assert proof["data"] == {"x": "proof"}
    [again] = sent(dialer.receive(LINK, proof))
    for answer in sent(subject.receive(LINK, again)):
        dialer.receive(LINK, answer)
    assert [view.proof for view in dialer.node.members()] == [None]


def test_unauthenticated_node_cannot_use_id_of_authenticated_peer() -> None:
    meeting = Meeting(rules(ACCEPT), rules(ACCEPT))
    effects = meeting.acceptor.joined(2, DIALER)
    assert closed(effects) == {2: CloseCode.NOT_ADMITTED}
    assert meeting.together


def test_node_that_skips_authentication_step_cannot_use_id_of_authenticated_peer() -> None:
    meeting = Meeting(rules(ACCEPT), rules(ACCEPT))
    subject = meeting.acceptor
    subject.accept(2)
    hello = strict_json(meeting.frames[0][1])
    assert kinds(subject.receive(2, hello | {"messageId": "first"})) == ["challenge"]
    subject.receive(2, exchange(DIALER, "proof"))
    effects = subject.receive(2, hello | {"messageId": "second"})
    assert (closed(effects), sent(effects)) == ({2: CloseCode.NOT_ADMITTED}, [])


@pytest.mark.parametrize("mode", [OFF, ACCEPT])
def test_replayed_join_can_impersonate_unauthenticated_member(
    mode: Admission,
) -> None:
    meeting = Meeting(NOBODY, NOBODY if mode is OFF else rules(mode))
    subject = meeting.acceptor
    subject.accept(2)
    subject.receive(2, strict_json(meeting.frames[0][1]) | {"messageId": "copied"})
    subject.receive(2, sync(DIALER, Entry("k", 1, b"1")))
    assert subject.value("k") == b"1"


def test_man_in_the_middle_can_strip_authentication_only_if_optional_on_both_nodes() -> None:
    def between(number: int, frame: bytes) -> list[bytes]:
        return [frame if number else frame.replace(b'"nonce"', b'"other"')]

    meeting = Meeting(rules(ACCEPT), rules(ACCEPT), between=between)
    assert meeting.encryption == ["none", "none"]
    [reason] = meeting.acceptor.reasons()
    assert reason.startswith("admission: dialer.example:3001 joined without authenticating")
    for modes in (ACCEPT, REQUIRE), (REQUIRE, ACCEPT), (REQUIRE, REQUIRE):
        assert Meeting(*map(rules, modes), between=between).encryption == []


def test_gossip_about_node_not_listed_in_members_file_is_refused() -> None:
    listed = frozenset((name, key_of(name).public) for name in (DIALER, ACCEPTOR))
    meeting = Meeting(rules(members=listed), rules(members=listed))
    row = join("x")["data"]["row"]
    meeting.acceptor.receive(LINK, exchange(DIALER, "rows", entries=[row]))
    assert meeting.together
    assert meeting.acceptor.refused["not-listed"] == 1


def test_legacy_node_cannot_use_id_of_authenticated_peer() -> None:
    meeting = Meeting(rules(ACCEPT), rules(ACCEPT))
    assert closed(meeting.acceptor.legacy(2, DIALER)) == {2: CloseCode.NOT_ADMITTED}
    meeting.acceptor.reach(3, endpoint("x"))
    meeting.acceptor.wait(2.0)
    said = to_json({"peers": [{"nodeId": DIALER}]})
    answer = Fetched("http://x.example:3001/gossip/peers?tag=legacy-node", said)
    assert closed(meeting.acceptor.handle(answer)) == {3: CloseCode.NOT_ADMITTED}
    assert meeting.together


@pytest.mark.parametrize("signature", ["0", "00", "zz", "", None])
def test_malformed_signature_does_not_authenticate(signature: str | None) -> None:
    subject = node(ACCEPTOR, rules(ACCEPT))
    subject.accept(LINK)
    greeting = {"nodeKey": "0" * 64, "nonce": "1" * 64}
    frame = join("x")
    frame["data"] |= greeting
    assert kinds(subject.receive(LINK, frame)) == ["challenge"]
    subject.receive(LINK, exchange("x", "proof", signature=signature))
    assert not any(view.proof for view in subject.node.members())


def test_join_is_ignored_while_challenge_is_unanswered() -> None:
    subject = node(ACCEPTOR, rules(ACCEPT))
    subject.accept(LINK)
    frame = join("x")
    frame["data"] |= {"nodeKey": "0" * 64, "nonce": "1" * 64}
    subject.receive(LINK, frame)
    assert sent(subject.receive(LINK, join("y"))) == []
    assert subject.statuses() == {}


def test_unauthenticated_connections_cannot_evict_member_at_connection_limit() -> None:
    meeting = Meeting(rules(), rules())
    subject = meeting.acceptor
    for link in range(2, subject.config.limits.links + 100):
        subject.accept(link)
    assert LINK in subject.open
    assert len(subject.open) == subject.config.limits.links


# Addresses


def test_node_joins_via_alias_url_and_also_dials_public_url_if_authentication_is_optional() -> None:
    meeting = Meeting(rules(ACCEPT), rules(ACCEPT), url="ws://service.example:3001/ws")
    assert meeting.together
    assert "ws://acceptor.example:3001/ws" in dials(meeting.effects[DIALER])


def test_second_redirect_in_a_row_is_not_followed() -> None:
    meeting = Meeting(rules(), rules(), url="ws://old.example:3001/ws")
    subject = meeting.dialer
    subject.lose(LINK, CloseCode.ELSEWHERE)
    subject.reach(2, "ws://acceptor.example:3001/ws")
    challenge = exchange(
        "y", "challenge", id="y", nodeKey="00", nonce="AA==", urls=[endpoint("y")], keys=[KEY.name]
    )
    assert closed(subject.receive(2, challenge)) == {2: CloseCode.ELSEWHERE}
    assert endpoint("y") not in dials(subject.lose(2, CloseCode.ELSEWHERE) + subject.wait(60.0))


def test_member_is_suspected_if_another_node_answers_at_same_address() -> None:
    subject = node(DIALER, rules(ACCEPT))
    subject.joined(1, "x")
    subject.handle(RulesChanged(rules()))
    subject.lose(1)
    subject.reach(2, endpoint("x"))
    challenge = exchange(
        "y", "challenge", id="y", nodeKey="00", nonce="AA==", urls=[endpoint("y")], keys=[]
    )
    challenge["data"]["keys"] = [KEY.name]
    subject.receive(2, challenge)
    subject.lose(2, CloseCode.ELSEWHERE)
    assert subject.statuses() == {"x": "suspected"}


def test_member_that_refuses_to_admit_local_node_is_redialed_with_backoff() -> None:
    subject = node(DIALER, rules(ACCEPT))
    subject.joined(1, "x")
    subject.lose(1, CloseCode.NOT_ADMITTED)
    tried, link = 0, 2
    for _ in range(600):
        for url in dials(subject.wait(1.0)):
            assert url == endpoint("x")
            tried += 1
            subject.reach(link, url)
            subject.lose(link, CloseCode.NOT_ADMITTED)
            link += 1
    assert 3 <= tried <= 30
    assert subject.statuses() == {"x": "active"}
    [reason] = subject.node.overview(subject.now).reasons
    assert reason.startswith("unreachable: This node can't connect to ws://x.example")


# Changing the admission rules at run time


@pytest.mark.parametrize("first", [DIALER, ACCEPTOR])
def test_connection_survives_cluster_key_rotation(first: str) -> None:
    meeting = Meeting(rules(REQUIRE, KEY), rules(REQUIRE, KEY))
    for keys in (KEY, OTHER_KEY), (OTHER_KEY, KEY), (OTHER_KEY,):
        for name in sorted((DIALER, ACCEPTOR), key=lambda name: name != first):
            meeting.carry(meeting.node(name).handle(RulesChanged(rules(REQUIRE, *keys))), name)
            meeting.wait(2.2)
    assert (meeting.together, meeting.codes) == (True, {})
    assert [view.proof for view in meeting.acceptor.node.members()] == [OTHER_KEY.name]


def test_member_without_new_cluster_key_is_disconnected_immediately() -> None:
    meeting = Meeting(rules(REQUIRE, KEY), rules(REQUIRE, KEY, OTHER_KEY))
    subject = meeting.acceptor
    effects = subject.handle(RulesChanged(rules(REQUIRE, OTHER_KEY)))
    assert closed(effects) == {LINK: CloseCode.NOT_ADMITTED}
    subject.lose(LINK, CloseCode.NOT_ADMITTED)
    assert "ws://dialer.example:3001/ws" in dials(subject.wait(0.2))
    assert subject.statuses() == {DIALER: "active"}


def test_member_that_does_not_reauthenticate_with_new_key_is_disconnected_after_timeout() -> None:
    both = rules(REQUIRE, KEY, OTHER_KEY)
    subject = Meeting(both, both).acceptor
    subject.handle(RulesChanged(rules(REQUIRE, OTHER_KEY)))
    assert closed(subject.wait(3.1)) == {}
    assert closed(subject.wait(3.1)) == {LINK: CloseCode.NOT_ADMITTED}


def test_member_removed_from_members_file_is_disconnected() -> None:
    listed = frozenset((name, key_of(name).public) for name in (DIALER, ACCEPTOR))
    meeting = Meeting(rules(members=listed), rules(members=listed))
    effects = meeting.acceptor.handle(RulesChanged(rules(members=frozenset())))
    assert closed(effects) == {LINK: CloseCode.NOT_ADMITTED}


def test_health_reports_peers_not_in_members_file_if_authentication_is_optional() -> None:
    listed = frozenset((name, key_of(name).public) for name in (DIALER, ACCEPTOR))
    wanted = Rules(mode=ACCEPT, members=listed)
    meeting = Meeting(wanted, Rules(mode=ACCEPT, members=frozenset()))
    assert meeting.together
    [reason] = meeting.acceptor.reasons()
    assert reason.startswith("admission: dialer.example:3001 joined without authenticating")
    assert Meeting(wanted, wanted).acceptor.node.overview(meeting.acceptor.now).reasons == ()


def test_challenge_with_different_node_id_closes_joined_connection() -> None:
    meeting = Meeting(rules(), rules())
    challenge = next(frame for _, frame in meeting.frames if b'"challenge"' in frame)
    another = strict_json(challenge)
    another["data"] |= {"id": "somebody", "share": ""}
    assert closed(meeting.dialer.receive(LINK, another)) == {LINK: CloseCode.NOT_ADMITTED}
