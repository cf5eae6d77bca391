"""The checks of a received frame, faults, and links that have not joined."""

from typing import Any

import msgspec
import pytest

from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from tests.support.core import Subject, closed, kinds, mesh, notices, pushed, pushes, sent, stored
from tests.support.frames import (
    MOVED,
    WALL,
    Frame,
    endpoint,
    exchange,
    heartbeat,
    join,
    legacy_join,
    message,
    names,
    root,
    sync,
)

# Order of checks


def test_a_frame_over_the_size_limit_is_refused_unparsed() -> None:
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


def test_a_legacy_node_may_send_its_whole_state_in_one_frame() -> None:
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


def test_our_own_frame_counts_as_a_duplicate_when_it_returns() -> None:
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
def test_a_native_peer_cannot_join_or_leave_for_another_node(frame: Frame) -> None:
    """It reports other members in rows, which those members signed."""
    subject = mesh()
    subject.receive(1, frame)
    assert subject.statuses() == {"a": "active", "b": "active"}
    assert subject.record("b").gossip_endpoint == endpoint("b")


def test_a_peer_may_pass_on_entries_of_other_senders() -> None:
    subject = mesh()
    subject.receive(1, sync("x", Entry("k", 1, b"1")))
    subject.receive(1, message("gossip", "x", {"key": "l", "version": 1, "value": 1}, 5))
    assert [entry.key for entry in subject.node.entries()] == ["k", "l"]


def test_an_unknown_exchange_is_counted_but_is_no_fault() -> None:
    """A later version may send it."""
    subject = mesh(limits=Limits(faults=1))
    assert subject.receive(1, exchange("a", "tomorrow")) == []
    assert subject.refused["exchange"] == 1


# Faults


def test_too_many_invalid_frames_close_a_link() -> None:
    subject = mesh(limits=Limits(faults=3))
    for _ in range(2):
        assert closed(subject.receive(1, b"{")) == {}
    effects = subject.receive(1, b"{")
    assert closed(effects) == {1: 4400}
    assert notices(effects) == [("link_faulted", "a")]
    assert subject.receive(1, join("a")) == []
    assert subject.refused["json"] == 3


def test_a_bad_envelope_is_a_fault_only_from_a_native_peer() -> None:
    subject = mesh(limits=Limits(faults=3))
    subject.legacy(3, "p")
    subject.accept(4)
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
def test_a_legacy_peer_that_relays_messages_is_not_disconnected(relayed: Frame) -> None:
    subject = Subject(limits=Limits(faults=3))
    subject.legacy(1, "p")
    for number in range(10):
        assert closed(subject.receive(1, relayed | {"messageId": str(number)})) == {}
    assert subject.statuses() == {"p": "active"}


def test_only_the_bad_entries_of_a_frame_are_dropped() -> None:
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


def test_a_link_that_has_not_joined_may_bring_entries_but_gets_nothing() -> None:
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
def test_only_native_members_get_answers_to_exchanges(x: str) -> None:
    subject = Subject()
    subject.hold(Entry("k", 1, b"1"))
    subject.accept(1)
    subject.legacy(2, "p")
    for link, sender in ((1, "x"), (2, "p")):
        assert sent(subject.receive(link, exchange(sender, x, root=root(5)))) == []
    assert subject.refused["not-joined"] == 2


def test_beyond_the_link_limit_the_oldest_link_that_has_not_joined_closes() -> None:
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
def test_a_silent_member_is_asked_before_its_link_is_closed(longest: float) -> None:
    """However short the longest silence is compared with the heartbeat interval."""
    subject = Subject(heartbeat_interval=10.0, suspicion_timeout=longest)
    subject.joined(1, "a")
    for _ in range(60):
        effects = subject.wait(1.0)
        assert closed(effects) == {}
        if "ping" in kinds(effects, 1):
            subject.receive(1, exchange("a", "ack"))
    assert closed(subject.wait(12.0)) == {1: 4408}


def test_a_stolen_message_id_does_not_make_a_member_seem_silent() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.joined(2, "evil")
    for _ in range(8):
        beat = heartbeat("a", timestamp=subject.wall)
        subject.receive(2, message("leave", "stranger", {}) | {"messageId": beat["messageId"]})
        subject.receive(1, beat)
        subject.wait(5.0)
    assert subject.statuses()["a"] == "active"
