"""Members that a node stored before a restart, and hasn't heard about since."""

import pytest
from msgspec.structs import replace

from gossip.core.machine.effects import Effect, ForgetPeer, StorePeer
from gossip.core.machine.events import DialFailed, ForgetRequested, Started
from gossip.core.members.record import PeerRecord
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.messages import MAX_MISSING_IDS
from tests.support.core.core_harness import Subject, dials, forgotten, kinds, sent
from tests.support.core.frames import WALL, exchange, message, record, row
from tests.support.core.member_table import DAY, pushed_rows, quiet


def restarted(*peers: PeerRecord, **changes: float) -> tuple[Subject, list[Effect]]:
    subject = quiet(started=False, **changes)
    return subject, subject.handle(Started(WALL, peers))


def many(count: int) -> list[PeerRecord]:
    return [record(f"n{number}") for number in range(count)]


@pytest.mark.slow
def test_restarted_node_dials_only_one_unresponsive_stored_member_per_second() -> None:
    subject, effects = restarted(*many(50))
    counts = []
    for _ in range(200):
        for url in dials(effects):
            subject.handle(DialFailed(url, refused=True))
        effects = subject.wait(1.0)
        counts.append(len(dials(effects)))
    assert set(counts[100:]) == {1}


def test_clock_jump_does_not_expire_member_stored_without_membership_entry() -> None:
    subject, _ = restarted(record("x"), lost_for=100.0)
    subject.joined(1, "a")
    subject.skew = 10**10
    subject.wait(98.0)
    assert subject.statuses()["x"] == "lost"
    assert forgotten(subject.wait(3.0)) == ["x"]
    assert "x" not in subject.statuses()


def test_operator_can_remove_member_stored_without_membership_entry() -> None:
    subject, _ = restarted(record("x"))
    assert forgotten(subject.handle(ForgetRequested("x"))) == ["x"]
    subject.wait(5.0)
    assert subject.statuses() == {}


def test_departed_legacy_node_is_removed_from_storage() -> None:
    subject = quiet()
    effects = subject.legacy(1, "p") + subject.receive(1, message("leave", "p", {}, 5))
    stores = [type(effect) for effect in effects if isinstance(effect, StorePeer | ForgetPeer)]
    assert stores == [StorePeer, ForgetPeer]


def test_questions_to_peers_about_missing_members_are_limited_in_rate_and_size() -> None:
    subject, _ = restarted(*many(MAX_MISSING_IDS + 1))
    subject.joined(1, "a")
    frames = [frame["data"] for frame in sent(subject.wait(60.0), 1)]
    asked = [len(data["ids"]) for data in frames if data.get("x") == "missing-req"]
    assert asked == [MAX_MISSING_IDS] * 2


def test_reply_to_missing_members_request_lists_missing_and_unknown_ids_separately() -> None:
    subject, _ = restarted(record("x"))
    subject.joined(1, "a")
    [answer] = sent(subject.receive(1, exchange("a", "missing-req", ids=["a", "x", "y"])), 1)
    assert answer["data"] == {"x": "missing", "missed": ["x"], "unknown": ["y"]}
    too_many = exchange("a", "missing-req", ids=["y"] * (MAX_MISSING_IDS + 1))
    assert kinds(subject.receive(1, too_many)) == []


@pytest.mark.parametrize(
    ("peer", "answer", "dropped"),
    [("former", "unknown", True), ("former", "missed", False), ("new", "unknown", False)],
)
def test_missing_member_is_forgotten_only_if_unknown_to_peer_from_before_restart(
    peer: str, answer: str, dropped: bool
) -> None:
    stored = [
        replace(record(name), row=encode_entry(row(name)).decode()) for name in ("former", "x")
    ]
    subject, _ = restarted(*stored)
    subject.joined(1, peer)
    subject.wait(5.0)
    lists = {"missed": [], "unknown": [], answer: ["x"]}
    assert ("x" in forgotten(subject.receive(1, exchange(peer, "missing", **lists)))) is dropped


def test_departed_legacy_node_is_inactive_for_one_minute() -> None:
    subject = quiet()
    subject.legacy(1, "p")
    subject.receive(1, message("leave", "p", {}, 5))
    subject.lose(1)
    subject.wait(58.0)
    assert subject.statuses() == {"p": "inactive"}
    subject.wait(4.0)
    assert subject.statuses() == {}


def test_missing_member_is_gossiped_again_if_clock_jump_expires_its_membership_entry() -> None:
    subject, _ = restarted(replace(record("x"), row=encode_entry(row("x")).decode()))
    subject.joined(1, "a")
    subject.receive(1, exchange("a", "missing", missed=["x"], unknown=[]))
    assert "x" in pushed_rows(subject.hear(40, a=1))
    subject.skew += 4 * DAY
    assert "x" in pushed_rows(subject.hear(90, a=1))
    assert subject.statuses()["x"] == "lost"
