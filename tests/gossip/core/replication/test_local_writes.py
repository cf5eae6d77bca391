"""Local writes: their versions, their commits and their conditions."""

import pytest

from gossip.core.limits import Limits
from gossip.core.replica.conditions import Absent, AtVersion, Condition, OneOf, Present
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from tests.support.core.core_harness import ME, Subject, commits, mesh, pushed, replies, sent
from tests.support.core.frames import WALL, entry, sync

# Versions


def test_the_version_of_a_write_is_the_time_in_milliseconds() -> None:
    subject = Subject()
    assert [each.version for each in commits(subject.begin("k", b"1")[1])] == [WALL]
    [written] = commits(subject.begin("l", None)[1])
    assert (written.deleted, written.timestamp, written.origin) == (True, WALL, ME)


def test_new_version_is_at_least_two_above_stored_or_pending_version() -> None:
    subject = Subject()
    subject.hold(entry("stored", WALL + 500))
    for key, versions in (("stored", (502, 504)), ("other", (0, 2))):
        for version in versions:
            [written] = commits(subject.begin(key, b"2")[1])
            assert written.version == WALL + version


def test_a_write_replaces_the_stored_value_although_the_clock_was_set_back() -> None:
    subject = Subject()
    subject.write("k", b"1")
    subject.skew = -10_000
    subject.write("k", b"2")
    assert subject.value("k") == b"2"


def test_received_future_version_does_not_affect_versions_of_other_keys() -> None:
    subject = mesh()
    subject.receive(1, sync("a", entry("poisoned", WALL + 80_000_000)))
    assert subject.node.get("poisoned") is not None
    [written] = commits(subject.begin("k", b"1")[1])
    assert written.version == subject.wall
    [written] = commits(subject.begin("poisoned", b"1")[1])
    assert written.version == WALL + 80_000_002


# Commit, then merge, push and acknowledge


def test_a_write_is_visible_and_pushed_only_after_its_commit() -> None:
    subject = mesh()
    request, effects = subject.begin("k", b"1")
    assert sent(effects) + replies(effects) == []
    assert subject.node.get("k") is None
    assert list(subject.node.entries()) == []
    assert subject.node.overview(subject.now).version == 0
    assert pushed(subject.wait(5.0)) == []
    effects = subject.commit(request)
    assert [(reply.request, *reply.entries) for reply in replies(effects)] == [
        (request, subject.node.get("k"))
    ]
    assert pushed(effects, 1) == pushed(effects, 2) == ["k"]
    assert subject.value("k") == b"1"


def test_writes_are_acknowledged_in_the_order_of_their_commits() -> None:
    subject = mesh()
    first, _ = subject.begin("k", b"1")
    second, _ = subject.begin("k", b"2")
    third, _ = subject.begin("l", b"3")
    effects = subject.commit(first, second)
    assert [reply.request for reply in replies(effects)] == [first, second]
    assert subject.value("k") == b"2"
    assert subject.value("l") is None
    assert [reply.request for reply in replies(subject.commit(third))] == [third]
    assert replies(subject.commit(third)) == []


def test_write_whose_commit_fails_is_neither_visible_nor_pushed() -> None:
    subject = mesh()
    lost, _ = subject.begin("k", b"1")
    kept, _ = subject.begin("k", b"2")
    effects = subject.fail(lost)
    assert [(reply.request, reply.refused) for reply in replies(effects)] == [(lost, "journal")]
    assert sent(effects) == []
    assert subject.node.get("k") is None
    subject.commit(kept)
    assert subject.value("k") == b"2"


def test_write_superseded_by_peer_before_commit_is_still_acknowledged() -> None:
    subject = mesh()
    request, _ = subject.begin("k", b"1")
    subject.receive(1, sync("a", entry(version=WALL + 5_000, value=b"2")))
    effects = subject.commit(request)
    assert [reply.refused for reply in replies(effects)] == [None]
    assert pushed(effects) == []
    assert subject.value("k") == b"2"


def test_a_write_is_refused_while_too_many_are_pending() -> None:
    subject = Subject(limits=Limits(pending_writes=2))
    first, _ = subject.begin("a", b"1")
    subject.begin("b", b"1")
    assert [reply.refused for reply in replies(subject.begin("c", b"1")[1])] == ["overloaded"]
    subject.commit(first)
    assert commits(subject.begin("c", b"1")[1])


def test_write_is_rejected_if_version_would_be_too_far_in_future() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.receive(1, sync("a", Entry("k", WALL + MAX_VERSION_LEAD, b"1")))
    _, effects = subject.begin("k", b"2")
    assert [reply.refused for reply in replies(effects)] == ["clock"]
    subject.wait(1.0)
    assert subject.value("k") == b"1"
    subject.write("k", b"2")
    assert subject.value("k") == b"2"


# Conditions


@pytest.mark.parametrize(
    ("only_if", "held", "taken"),
    [
        (AtVersion(5), entry(version=5), True),
        (AtVersion(5), entry(version=5, value=None), True),
        (AtVersion(5), entry(version=6), False),
        (AtVersion(5), None, False),
        (Absent(), None, True),
        (Absent(), entry(value=None), True),
        (Absent(), entry(), False),
        (Present(), entry(), True),
        (Present(), entry(value=None), False),
        (Present(), None, False),
        (OneOf(frozenset({"0-x", entry(version=5).tag})), entry(version=5), True),
        (OneOf(frozenset({entry(version=5).tag})), entry(version=5, value=b"2"), False),
        (OneOf(frozenset({entry(version=5).tag})), None, False),
        (OneOf(frozenset({entry(version=5, value=None).tag})), entry(version=5, value=None), False),
        (OneOf(frozenset()), entry(), False),
    ],
)
def test_a_write_happens_only_if_its_condition_holds(
    only_if: Condition, held: Entry | None, taken: bool
) -> None:
    subject = Subject()
    if held is not None:
        subject.hold(held)
    _, effects = subject.begin("k", b"2", only_if)
    assert bool(commits(effects)) is taken
    assert [reply.refused for reply in replies(effects)] == ([] if taken else ["condition"])
    assert subject.node.stats.writes_refused == (not taken)


def test_a_condition_is_checked_against_a_pending_write() -> None:
    subject = Subject()
    subject.hold(entry(version=5))
    first, _ = subject.begin("k", b"2", AtVersion(5))
    _, effects = subject.begin("k", b"3", AtVersion(5))
    assert [reply.refused for reply in replies(effects)] == ["condition"]
    subject.fail(first)
    _, effects = subject.begin("k", b"4", AtVersion(5))
    assert commits(effects)


def test_condition_uses_received_entry_if_newer_than_pending_write() -> None:
    subject = mesh(1)
    [pending] = commits(subject.begin("k", b"2")[1])
    greater = pending.version + 50
    subject.receive(1, sync("a", entry("k", greater)))
    assert not commits(subject.begin("k", b"4", AtVersion(pending.version))[1])
    assert commits(subject.begin("k", b"4", AtVersion(greater))[1])
