"""Tests of how a node validates incoming frames, and treats peers that haven't joined."""

from typing import Any

import msgspec
import pytest

from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import (
    Subject,
    closed,
    kinds,
    mesh,
    notices,
    pushed,
    pushes,
    sent,
    stored,
)
from tests.support.core.frames import (
    MOVED,
    WALL,
    Frame,
    endpoint,
    entry,
    exchange,
    heartbeat,
    join,
    legacy_join,
    message,
    names,
    root,
    sync,
)

# Validation of incoming frames


def test_oversized_frame_is_rejected() -> None:
    subject = Subject(limits=Limits(frame_accepted=4_000, frame_accepted_plain=8_000))
    subject.accept(1)
    fits = join("a") | {"filler": "x" * 2_500}
    subject.receive(1, fits)
    assert subject.statuses() == {"a": "active"}
    subject.receive(1, exchange("a", "ping") | {"filler": "x" * 4_000})
    assert subject.refused["size"] == 1


@pytest.mark.parametrize(("characters", "refused"), [(1_900, 0), (2_001, 1)])
@pytest.mark.parametrize("ascii_only", [True, False])
def test_frame_size_is_counted_in_bytes(characters: int, refused: int, ascii_only: bool) -> None:
    subject = Subject(limits=Limits(frame_accepted=2_000))
    subject.accept(1)
    wide = 0 if ascii_only else characters // 4
    subject.receive(1, "\U0001f600" * wide + "x" * (characters - 4 * wide))
    assert subject.refused["size"] == refused


def test_legacy_peers_have_larger_frame_size_limit() -> None:
    subject = Subject(limits=Limits(frame_accepted=2_000, frame_accepted_plain=4_000))
    subject.legacy(1, "p")
    subject.reach(2, "ws://q.example/ws")
    for link in (1, 2):
        subject.receive(link, heartbeat("p", ttl=1) | {"filler": "x" * 3_000})
        assert subject.refused["size"] == 0
        subject.receive(link, heartbeat("p", ttl=1) | {"filler": "x" * 4_000})
        assert subject.refused.pop("size") == 1


def test_json_in_a_binary_frame_is_accepted() -> None:
    subject = Subject()
    subject.accept(1)
    subject.receive(1, msgspec.json.encode(join("a")).decode())
    subject.accept(2)
    subject.receive(2, msgspec.json.encode(join("b")))
    assert subject.statuses() == {"a": "active", "b": "active"}


def test_own_frame_echoed_by_peer_counts_as_duplicate() -> None:
    subject = mesh()
    [frame] = pushes(subject.write("k", b"1"))
    assert subject.receive(1, frame) == []
    assert subject.node.stats.duplicates == 1


@pytest.mark.parametrize(
    "frame",
    [
        join("b", incarnation=WALL + 1, gossip_endpoint=MOVED),
        legacy_join("b", gossipEndpoint=MOVED),
        legacy_join("x", ttl=0),
        heartbeat("x"),
        message("leave", "b", {"reason": "x"}, 0),
        message("leave", "x", {"reason": "x"}, 3),
    ],
    ids=["join", "legacy join", "stranger", "heartbeat", "leave", "relayed leave"],
)
def test_non_legacy_peer_cannot_join_or_leave_on_behalf_of_another_node(frame: Frame) -> None:
    """A native peer can report on other members only through entries that those members signed."""
    subject = mesh()
    subject.receive(1, frame)
    assert subject.statuses() == {"a": "active", "b": "active"}
    assert subject.record("b").gossip_endpoint == endpoint("b")


def test_entries_relayed_from_other_senders_are_accepted() -> None:
    subject = mesh()
    subject.receive(1, sync("x", Entry("k", 1, b"1")))
    subject.receive(1, message("gossip", "x", {"key": "l", "version": 1, "value": 1}, 5))
    assert [entry.key for entry in subject.node.entries()] == ["k", "l"]


def test_unknown_control_message_is_counted_as_refused_without_closing_link() -> None:
    """A newer release may send kinds of exchange that this release doesn't know."""
    subject = mesh(limits=Limits(faults=1))
    assert subject.receive(1, exchange("a", "tomorrow")) == []
    assert subject.refused["exchange"] == 1


# Invalid frames


def test_too_many_invalid_frames_close_a_link() -> None:
    subject = mesh(limits=Limits(faults=3))
    for _ in range(2):
        assert closed(subject.receive(1, b"{")) == {}
    effects = subject.receive(1, b"{")
    assert closed(effects) == {1: 4400}
    assert notices(effects) == [("link_faulted", "a")]
    assert subject.receive(1, join("a")) == []
    assert subject.refused["json"] == 3


def test_invalid_envelopes_close_only_links_to_non_legacy_peers() -> None:
    subject = mesh(limits=Limits(faults=3))
    subject.legacy(3, "p")
    # A legacy node sends no `join` on a connection that it has accepted.
    subject.reach(4, endpoint("q"))
    bad: tuple[object, ...] = (
        message("no such type", "a", {}),
        {"type": "join"},
        [],
        legacy_join("x", gossipEndpoint=5),
    )
    for _ in range(5):
        for frame in bad:
            for link in (3, 4):
                assert closed(subject.receive(link, msgspec.json.encode(frame))) == {}
    assert closed(subject.receive(1, msgspec.json.encode(bad[0]))) == {}
    assert closed(subject.receive(1, msgspec.json.encode(bad[1]))) == {}
    assert closed(subject.receive(1, msgspec.json.encode(bad[2]))) == {1: 4400}


@pytest.mark.parametrize(
    "relayed", [join("x"), join("0xme"), legacy_join("0xme"), heartbeat("x"), names("x", ["y"])]
)
def test_legacy_peer_is_not_disconnected_for_relaying_messages(relayed: Frame) -> None:
    subject = Subject(limits=Limits(faults=3))
    subject.legacy(1, "p")
    for number in range(10):
        assert closed(subject.receive(1, relayed | {"messageId": str(number)})) == {}
    assert subject.statuses() == {"p": "active"}


def test_invalid_entries_are_dropped_and_rest_of_frame_is_applied() -> None:
    subject = mesh(limits=Limits(faults=2))
    frame = sync("a", Entry("before", 1, b"1"), Entry("after", 1, b"1"))
    too_deep: list[Any] = []
    for _ in range(40):
        too_deep = [too_deep]
    frame["data"][1:1] = [
        5,
        {},
        {"key": "k", "version": True, "value": 1},
        {"key": "k", "version": 2**53, "value": 1},
        {"key": "k", "version": 1, "value": "x" * 200_000},
        {"key": "k", "version": 1, "value": too_deep},
        {"key": "x" * 600, "version": 1, "value": 1},
        {"key": "k", "version": 1, "value": 1, "deleted": True},
    ]
    assert closed(subject.receive(1, frame)) == {}
    assert [entry.key for entry in subject.node.entries()] == ["after", "before"]
    reasons = ("entry", "version", "value-size", "depth", "key", "deleted-value")
    assert [subject.refused[reason] for reason in reasons] == [2, 2, 1, 1, 1, 1]


# Links that have not joined


def test_peer_that_has_not_joined_can_push_entries_but_receives_nothing() -> None:
    subject = mesh()
    subject.accept(3)
    effects = subject.receive(3, sync("x", Entry("k", 1, b"1")))
    effects += subject.receive(3, message("gossip", "x", {"key": "l", "version": 1, "value": 1}))
    effects += subject.write("m", b"1") + subject.wait(12.0)
    assert [entry.key for entry in stored(effects)] == ["k", "l"]
    assert sent(effects, 3) == []
    assert pushed(effects, 1) == ["k", "l", "m"]
    assert subject.statuses().keys() == {"a", "b"}


@pytest.mark.parametrize("x", ["root", "sketch-req"])
def test_sync_requests_from_legacy_or_unjoined_peers_are_rejected(x: str) -> None:
    subject = Subject()
    subject.hold(Entry("k", 1, b"1"))
    subject.accept(1)
    subject.legacy(2, "p")
    for link, sender in ((1, "x"), (2, "p")):
        assert sent(subject.receive(link, exchange(sender, x, root=root(5)))) == []
    assert subject.refused["not-joined"] == 2


def test_exceeding_link_limit_closes_oldest_unjoined_link() -> None:
    subject = Subject(limits=Limits(links=2))
    subject.joined(1, "a")
    assert closed(subject.accept(2)) == {}
    assert closed(subject.accept(3)) == {2: 4429}
    subject.lose(2)
    subject.receive(3, join("b"))
    assert closed(subject.accept(4)) == {4: 4429}
    subject.lose(4)
    assert closed(subject.reach(5, "ws://c.example:3001/ws")) == {}


def test_invalid_frames_do_not_keep_a_link_alive() -> None:
    subject = Subject()
    subject.accept(1)
    effects = []
    for _ in range(6):
        subject.receive(1, "no json")
        effects += subject.wait(6.0)
    assert closed(effects) == {1: 4408}


@pytest.mark.parametrize("longest", [1.2, 11.0])
def test_silent_peer_is_pinged_before_link_is_closed(longest: float) -> None:
    """This holds even if the idle timeout is shorter than the heartbeat interval."""
    subject = Subject(heartbeat_interval=10.0, suspicion_timeout=longest)
    subject.joined(1, "a")
    for _ in range(60):
        effects = subject.wait(1.0)
        assert closed(effects) == {}
        if "ping" in kinds(effects, 1):
            subject.receive(1, exchange("a", "ack"))
    assert closed(subject.wait(12.0)) == {1: 4408}


def test_heartbeat_keeps_member_active_even_if_attacker_used_same_message_id() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.joined(2, "evil")
    for _ in range(8):
        beat = heartbeat("a", timestamp=subject.wall)
        subject.receive(2, message("leave", "stranger", {}) | {"messageId": beat["messageId"]})
        subject.receive(1, beat)
        subject.wait(5.0)
    assert subject.statuses()["a"] == "active"


def test_invalid_envelopes_close_accepted_connection_without_join():
    subject = Subject(limits=Limits(faults=3))
    subject.accept(1)
    closes = [closed(subject.receive(1, b'{"type":"heartbeat"}')) for _ in range(3)]
    assert closes == [{}, {}, {1: 4400}]


def test_legacy_join_with_positive_ttl_is_logged_only_by_acceptor():
    frame = legacy_join("x")
    acceptor, initiator = Subject(), Subject()
    acceptor.accept(1)
    initiator.reach(1, endpoint("p"))
    assert notices(acceptor.receive(1, frame | {"ttl": 5})) == [("input_refused", "not joined")]
    assert notices(initiator.receive(1, frame | {"ttl": 5})) == []


def test_message_with_repeated_id_is_dropped_and_counted_as_duplicate():
    subject, first = mesh(), sync("a", entry("first"))
    stats = subject.node.stats
    before = stats.messages_received
    subject.receive(1, first)
    subject.receive(2, sync("b", entry("second"), messageId=first["messageId"]))
    assert subject.value("second") is None
    assert stats.duplicates == 1
    assert stats.messages_received == before + 1


@pytest.mark.parametrize(
    "frame", [heartbeat("a"), message("leave", "a", {})], ids=["heartbeat", "leave"]
)
def test_ignored_relay_does_not_make_original_message_a_duplicate(frame):
    subject = mesh()
    subject.receive(2, frame)
    subject.receive(1, frame)
    assert subject.node.stats.duplicates == 0
    subject.receive(2, frame)
    assert subject.node.stats.duplicates == 1
