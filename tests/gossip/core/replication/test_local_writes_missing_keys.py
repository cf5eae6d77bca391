"""Tests for deleting a key that has no value on the node that receives the request."""

from string import ascii_letters

import pytest

from gossip.core.machine.effects import Effect, StoreEntry
from gossip.core.machine.events import KeyWrite, Started
from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW
from gossip.texts.http_errors import REASONS
from tests.gossip.core.replication.batch_writes import shown, written
from tests.gossip.core.replication.confirmed_writes import answer, ask, cluster, kept_keys, write
from tests.gossip.core.replication.owned_keys import KEY
from tests.support.core.core_handshake import Meeting, rules
from tests.support.core.core_harness import Subject, commits, mesh, pushed, replies
from tests.support.core.frames import WALL, entry, sync

QUOTA = 2_900
"""Eight tombstones with one-letter keys fit in 140 % of this quota."""


def deletes(keys: str) -> list[KeyWrite]:
    return [KeyWrite.delete(key) for key in keys]


def committed_keys(effects: list[Effect]) -> str:
    return "".join(each.key for each in commits(effects))


def refusals(effects: list[Effect]) -> list[tuple[str | None, str | None]]:
    assert commits(effects) == []
    return [(reply.refused, reply.key) for reply in replies(effects)]


@pytest.mark.parametrize(
    "held",
    [(), (entry("k", 5, None),), (Entry("k", 5, b"1", WALL - 1, 5),)],
    ids=["unknown", "deleted", "expired"],
)
def test_delete_of_missing_key_beats_earlier_write_that_arrives_later(held) -> None:
    subject = mesh()
    subject.hold(*held)
    effects = written(subject, KeyWrite.delete("k"))
    assert [(reply.refused, reply.entries) for reply in replies(effects)] == [(None, ())]
    assert shown(effects) == []
    assert pushed(effects, 1) == ["k"]
    subject.receive(1, sync("a", entry("k", subject.wall - 1)))
    assert subject.value("k") is None


def test_conditional_delete_writes_no_tombstone_for_missing_key() -> None:
    effects = written(Subject(), KeyWrite.delete("k", Absent()))
    assert [(reply.refused, reply.entries) for reply in replies(effects)] == [(None, ())]
    assert commits(effects) == []


def test_concurrent_deletes_of_missing_key_all_report_missing() -> None:
    subject = Subject()
    requests = [subject.begin_batch(delete)[0] for delete in deletes("kk")]
    assert [reply.entries for reply in replies(subject.commit(*requests))] == [(), ()]


def test_peer_tombstone_for_missing_key_is_stored_without_notifying_watchers() -> None:
    effects = mesh().receive(1, sync("a", entry("k", WALL, None)))
    assert [each.notified for each in effects if isinstance(each, StoreEntry)] == [True]
    assert shown(effects) == []


def test_peer_tombstone_for_missing_key_notifies_watchers_while_node_catches_up() -> None:
    subject = Subject(started=False, bootstrap=("ws://silent.example/ws",))
    subject.handle(Started(incarnation=WALL, sync_status=NEW))
    subject.joined(1, "a")
    effects = subject.receive(1, sync("a", entry("k", WALL, None)))
    # The host notifies watchers of a stored entry unless `notified` is set.
    assert [each.notified for each in effects if isinstance(each, StoreEntry)] == [False]


def test_delete_of_damaged_key_notifies_watchers() -> None:
    subject = Subject(started=False)
    subject.handle(Started(incarnation=WALL, damaged=("k",)))
    assert shown(written(subject, KeyWrite.delete("k"))) == [("k", None)]


def test_deletes_of_missing_keys_leave_a_tenth_of_quota_for_values() -> None:
    subject = Subject(max_state_bytes=10_100)
    assert len(committed_keys(written(subject, *deletes(ascii_letters[:28])))) == 28
    assert refusals(written(subject, *deletes("0"))) == [("quota", "0")]
    assert committed_keys(written(subject, KeyWrite("1", b"1"), KeyWrite("2", b"1"))) == "12"


def test_uncommitted_tombstones_reserve_quota_and_failed_commit_releases_it() -> None:
    subject = Subject(max_state_bytes=QUOTA)
    request, _ = subject.begin_batch(*deletes("abcdefg"))
    assert refusals(written(subject, *deletes("xy"))) == [("quota", "y")]
    subject.fail(request)
    assert committed_keys(written(subject, *deletes("yz"))) == "yz"


def test_known_keys_are_deleted_when_tombstone_limit_is_reached() -> None:
    subject = Subject(max_state_bytes=QUOTA)
    written(subject, *deletes("abcdefgh"))
    subject.hold(entry("v"))
    assert committed_keys(written(subject, *deletes("av"))) == "av"


def test_health_warns_before_deletes_of_missing_keys_are_refused() -> None:
    subject = Subject(max_state_bytes=10_100)
    written(subject, *deletes(ascii_letters[:24]))
    assert subject.node.overview(subject.now).reasons == ()
    written(subject, *deletes(ascii_letters[24:27]))
    reason = subject.node.overview(subject.now).reasons[-1]
    assert reason.startswith("tombstones: Deleted and expired keys take the data to 134% of")
    assert "wait until earlier deletes" in subject.node.overview(subject.now).reasons[0]
    assert committed_keys(written(subject, *deletes("0"))) == "0"


def test_delete_of_missing_key_is_copied_to_peer_but_reports_nothing_deleted() -> None:
    subject = cluster(1)
    effects = write(subject, 2, KeyWrite.delete("k"))
    assert kept_keys(effects, 1) == ["k"]
    [reply] = answer(subject, 1, effects)
    assert (reply.entries, reply.copies, reply.confirmed) == ((), 2, True)


@pytest.mark.parametrize("copies", [1, 2, "all"])
def test_whole_batch_is_refused_if_quota_has_no_room_for_its_tombstone(copies) -> None:
    subject = cluster(1, max_state_bytes=QUOTA)
    written(subject, *deletes("abcdefgh"))
    effects = ask(subject, copies, KeyWrite.delete("a"), KeyWrite.delete("x"))
    assert refusals(effects) == [("quota", "x")]


def test_delete_of_missing_key_owned_by_another_node_writes_no_tombstone() -> None:
    effects = written(Meeting(rules(), rules()).acceptor, KeyWrite.delete(KEY))
    assert [(reply.refused, reply.entries) for reply in replies(effects)] == [(None, ())]
    assert commits(effects) == []


def test_node_with_incomplete_data_refuses_delete_whose_tombstone_does_not_fit() -> None:
    subject = mesh(max_state_bytes=10_100)
    subject.receive(1, sync("a", *(entry(f"key-{number}") for number in range(40))))
    assert subject.node.get("key-39") is None
    assert committed_keys(written(subject, *deletes("abcdefgh"))) == "abcdefgh"
    effects = written(subject, KeyWrite.delete("key-39"))
    assert [(reply.refused, reply.key) for reply in replies(effects)] == [("quota", "key-39")]
    assert committed_keys(written(subject, KeyWrite.delete("key-0"))) == "key-0"


@pytest.mark.parametrize("write", [KeyWrite.delete("0"), KeyWrite("0", b"1" * 1_500)])
def test_refusal_includes_hour_until_next_scan_and_gives_advice_once(write) -> None:
    subject = Subject(max_state_bytes=10_100)
    written(subject, *deletes(ascii_letters[:28]))
    [reply] = replies(written(subject, write))
    text = f"{reply.detail} {REASONS['quota'].hint}"
    assert "earlier deletes are 25 h old" in text
    assert text.lower().count("raise") == 1
