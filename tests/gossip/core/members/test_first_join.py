"""The first `join` is unencrypted, so only its signed or authenticated fields are trusted."""

import msgspec
import pytest

from gossip.core.context import CloseCode
from gossip.core.effects import Notice, Send
from gossip.core.events import Started
from gossip.core.members.admission_rules import Admission
from gossip.core.replica.digests import PARTS
from gossip.core.replica.sync_status import NEW
from tests.support.core.core_handshake import (
    ACCEPTOR,
    DIALER,
    LINK,
    EarlierDialer,
    Meeting,
    node,
    rules,
)
from tests.support.core.core_harness import closed
from tests.support.core.frames import (
    MOVED,
    WALL,
    endpoint,
    entry,
    exchange,
    join,
    packed,
    record,
    root,
    row,
    wire,
)

ACCEPT, REQUIRE = Admission.ACCEPT, Admission.REQUIRE
DAY = 86_400_000
OLD = "old"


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


def test_handshake_fails_if_attacker_alters_nonce_to_imitate_older_release() -> None:
    def between(_: int, frame: bytes) -> list[bytes]:
        return [frame.replace(b'"nonce":"again-', b'"nonce":"')]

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
    assert "(it proved nothing that this node accepts)" in failure


# In `accept` mode, a dialer of release 0.3.0 or earlier sends only the first `join`.


def test_unsigned_fields_in_join_message_from_older_release_are_not_trusted() -> None:
    subject = node(ACCEPTOR, rules())
    hello = join(OLD)
    hello["data"] |= {"gossipEndpoint": MOVED, "capabilities": ["gx2", "mesh64"]}
    answers = EarlierDialer(subject, LINK, hello).answers
    assert subject.record(OLD) == msgspec.structs.replace(record(OLD), last_seen=WALL)
    assert [view.encryption for view in subject.node.members()] == ["keys"]
    asked = [frame["data"] for frame in answers if frame["data"].get("x") == "sketch-req"]
    assert asked == [{"x": "sketch-req"}, {"set": "members", "x": "sketch-req"}]


def test_new_node_keeps_catching_up_until_peer_on_older_release_sends_root_hash() -> None:
    subject = node(ACCEPTOR, rules(), bootstrap=(endpoint(OLD),), started=False)
    subject.handle(Started(WALL, sync_status=NEW))
    EarlierDialer(subject, LINK, join(OLD))
    subject.wait(1.0)
    assert subject.node.catching_up
    searching = root(0, 0) | {"stage": "searching"}
    subject.receive(LINK, exchange(OLD, "sketch", cells=packed([0] * PARTS), root=searching))
    subject.wait(1.0)
    assert not subject.node.catching_up


@pytest.mark.parametrize(
    "forged",
    [
        wire(row(OLD, 3, WALL + DAY)),
        wire(row(record(OLD, left=WALL + DAY))),
        wire(row("another")),
        wire(row(OLD)) | {"value": "unsigned"},
        wire(row(OLD)) | {"padding": "x" * 30_000},
    ],
    ids=["verdict", "left", "of another", "unsigned", "long"],
)
def test_join_from_older_release_with_forged_membership_entry_is_refused(forged) -> None:
    subject, hello = node(ACCEPTOR, rules(ACCEPT)), join(OLD)
    hello["data"]["row"] = forged
    effects = EarlierDialer(subject, LINK, hello).effects
    assert (closed(effects), subject.statuses()) == ({LINK: CloseCode.NOT_ADMITTED}, {})


@pytest.mark.parametrize("anew", [False, True])
@pytest.mark.parametrize("message_id", ["a", "z"])
def test_duplicate_connections_from_older_release_stay_open_and_newest_is_used(
    anew: bool, message_id: str
) -> None:
    subject = node(ACCEPTOR, rules())
    EarlierDialer(subject, 1, join(OLD) | {"messageId": "m"})
    EarlierDialer(subject, 2, join(OLD, anew=anew) | {"messageId": message_id})
    for link in 1, 2:
        assert closed(subject.receive(link, exchange(OLD, "ping"))) == {}
    # Writes use the newer connection, because the older one may be dead.
    assert {each.links for each in subject.write("k", b"1") if isinstance(each, Send)} == {(2,)}


def test_authenticated_connection_from_older_release_replaces_unauthenticated_one() -> None:
    subject = node(ACCEPTOR, rules(ACCEPT))
    subject.joined(1, OLD)
    EarlierDialer(subject, 2, join(OLD))
    assert closed(subject.receive(2, exchange(OLD, "ping"))) == {1: CloseCode.DUPLICATE}
