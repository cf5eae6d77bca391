"""Tests for atomic batches of writes and of imported entries."""

import pytest
from msgspec.structs import replace

from gossip.core.limits import Limits
from gossip.core.machine.events import KeyWrite
from gossip.core.replica.conditions import Absent, AtVersion
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from tests.gossip.core.replication.batch_writes import shown, written
from tests.gossip.core.replication.owned_keys import KEY, write
from tests.support.core.core_handshake import Meeting, rules
from tests.support.core.core_harness import Subject, commits, mesh, pushed, replies, stored
from tests.support.core.frames import WALL, entry


def sets(*keys: str) -> list[KeyWrite]:
    return [KeyWrite(key, b"1") for key in keys]


def delete(key: str) -> KeyWrite:
    return KeyWrite.delete(key)


def refusal(subject: Subject, *writes: KeyWrite | Entry) -> tuple[str | None, str | None]:
    _, effects = subject.begin_batch(*writes)
    assert commits(effects) == []
    [reply] = replies(effects)
    return reply.refused, reply.key


def test_batch_is_committed_and_becomes_visible_atomically() -> None:
    subject = mesh()
    subject.hold(entry("gone"))
    request, [commit] = subject.begin_batch(*sets("b", "a"), delete("gone"))
    assert [each.key for each in subject.node.entries()] == ["gone"]
    effects = subject.commit(request)
    assert [reply.entries for reply in replies(effects)] == [commit.entries]
    assert shown(effects) == [("b", b"1"), ("a", b"1"), ("gone", None)]
    assert pushed(effects, 1) == ["b", "a", "gone"]


def test_one_failed_condition_rejects_whole_batch() -> None:
    subject = Subject()
    subject.hold(entry("taken", 5))
    first = KeyWrite("free", b"1", Absent())
    assert refusal(subject, first, KeyWrite("taken", b"2", AtVersion(4))) == ("condition", "taken")
    assert len(commits(written(subject, first, KeyWrite("taken", b"2", AtVersion(5))))) == 2


def test_delete_of_missing_key_still_checks_condition() -> None:
    doomed = KeyWrite("k", None, AtVersion(4), skip_absent=True)
    assert refusal(Subject(), doomed) == ("condition", "k")
    assert refusal(Subject(), KeyWrite.delete("k", Absent())) == (None, None)


def test_write_conditions_take_pending_batch_into_account_but_not_failed_batch() -> None:
    subject = Subject()
    request, _ = subject.begin_batch(*sets("a", "b"))
    again = [KeyWrite(key, b"2", Absent()) for key in "cb"]
    assert refusal(subject, *again) == ("condition", "b")
    assert [reply.refused for reply in replies(subject.fail(request))] == ["journal"]
    assert list(subject.node.entries()) == []
    assert len(commits(written(subject, *again))) == 2


@pytest.mark.parametrize("waiting", [b"1", None])
def test_delete_takes_effect_when_earlier_pending_write_fails(waiting: bytes | None) -> None:
    subject = Subject()
    subject.hold(entry("k"))
    request, _ = subject.begin("k", waiting)
    later, _ = subject.begin_batch(delete("k"))
    subject.fail(request)
    subject.commit(later)
    assert subject.value("k") is None


def test_delete_removes_new_key_whose_write_is_still_pending() -> None:
    subject = Subject()
    request, _ = subject.begin("k", b"1")
    later, _ = subject.begin_batch(delete("k"))
    subject.commit(request, later)
    assert subject.value("k") is None


def test_watchers_receive_only_last_write_per_key_in_one_commit() -> None:
    subject = Subject()
    first, _ = subject.begin_batch(*sets("a", "b"))
    second, _ = subject.begin("a", b"2")
    assert shown(subject.commit(first, second)) == [("b", b"1"), ("a", b"2")]


def test_quota_counts_whole_batch_and_pending_batches() -> None:
    subject = Subject(max_state_bytes=2_000)
    assert refusal(subject, *sets(*"abcd")) == ("quota", "d")
    request, _ = subject.begin_batch(*sets(*"ab"))
    assert refusal(subject, *sets(*"cd")) == ("quota", "d")
    subject.fail(request)
    assert len(commits(written(subject, *sets(*"abc")))) == 3
    assert refusal(subject, entry("d")) == ("quota", "d")
    assert refusal(subject, Entry("d", WALL, None, None, WALL)) == ("quota", "d")
    assert len(commits(written(subject, *map(delete, "abc")))) == 3


def test_each_key_in_batch_counts_towards_pending_write_limit() -> None:
    subject = Subject(limits=Limits(pending_writes=3))
    request, _ = subject.begin_batch(*sets(*"ab"))
    assert refusal(subject, *sets(*"cd")) == ("overloaded", None)
    subject.commit(request)
    assert len(commits(written(subject, *sets(*"cde")))) == 3


def test_import_keeps_versions_and_skips_outdated_entries() -> None:
    subject = mesh()
    subject.hold(entry("same", 5), entry("newer here", 9), entry("deleted", 5))
    news = (Entry("new", 3, b"1", None, 3, "elsewhere"), Entry("deleted", 6, None, None, WALL))
    effects = written(subject, entry("same", 5), entry("newer here", 8), *news)
    assert [reply.entries for reply in replies(effects)] == [news]
    assert pushed(effects, 1) == ["new", "deleted"]
    assert stored(effects) == []
    assert subject.node.get("new") is news[0]


def test_import_takes_effect_when_newer_pending_write_fails() -> None:
    subject = Subject()
    request, _ = subject.begin("k", b"2")
    imported, _ = subject.begin_batch(entry("k", 5))
    subject.fail(request)
    subject.commit(imported)
    assert subject.node.get("k") == entry("k", 5)


def test_write_gets_higher_version_than_pending_import() -> None:
    subject = Subject()
    subject.begin_batch(entry("k", WALL + 500))
    assert [each.version for each in commits(subject.begin("k", b"2")[1])] == [WALL + 502]


def test_watchers_are_not_notified_of_expired_imported_value() -> None:
    subject = Subject()
    subject.hold(entry("held", 1))
    expired = [Entry(key, 5, b"2", WALL - 1, 5) for key in ("new", "held")]
    assert shown(written(subject, *expired)) == [("held", None)]


def test_import_rejects_version_too_far_in_future() -> None:
    assert refusal(Subject(), entry("a"), entry("b", WALL + MAX_VERSION_LEAD + 1)) == ("clock", "b")


def test_batch_with_key_owned_by_another_node_requires_owner_signature() -> None:
    signed = write(Meeting(rules(), rules()), b"1")
    other = Meeting(rules(), rules()).acceptor
    assert refusal(other, *sets("a", KEY)) == ("owner", KEY)
    assert refusal(other, entry("a"), replace(signed, signature=None)) == ("owner", KEY)
    assert commits(written(other, signed)) == [signed]
