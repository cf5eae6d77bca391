"""Tests for writes that wait for copies, first on the writing node and then on its peers."""

from collections.abc import Iterable
from typing import Any

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect, Reply
from gossip.core.machine.events import (
    Copies,
    KeyWrite,
    LinkBlocked,
    LinkId,
    LinkWritable,
    Started,
    StopRequested,
)
from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW
from gossip.core.roster.member import Verdict
from tests.gossip.core.replication.confirmed_writes import (
    answer,
    ask,
    cluster,
    kept_keys,
    requests,
    said,
    write,
)
from tests.support.core.core_harness import Subject, bootstrapped, commits, pushed, replies, sent
from tests.support.core.frames import WALL, Frame, entry, exchange, record, row, rows, sync, wire


def outcome(answers: list[Reply]) -> tuple[int, bool]:
    [reply] = answers
    assert reply.refused is None
    return reply.copies, reply.confirmed


def refusal(subject: Subject, copies: Copies, *writes: KeyWrite | Entry) -> tuple[str | None, str]:
    effects = ask(subject, copies, *writes)
    assert not requests(effects)
    [reply] = replies(effects)
    return reply.refused, reply.detail


# The node that accepts the write


def test_write_gets_exactly_one_reply_when_enough_peers_have_confirmed() -> None:
    subject = cluster(3)
    asked = write(subject, 3)
    assert subject.value("k") == b"1"
    assert not replies(asked)
    assert not answer(subject, 1, asked)
    assert not answer(subject, 1, asked), "one peer is one copy"
    [reply] = answer(subject, 3, asked)
    assert (reply.entries, reply.copies, reply.confirmed) == ((subject.node.get("k"),), 3, True)
    assert not answer(subject, 2, asked)
    assert not replies(subject.wait(6.0))


def test_write_requiring_copies_is_sent_to_each_peer_only_once() -> None:
    subject = cluster(1)
    subject.legacy(2, "legacy")
    effects = write(subject, 2) + subject.wait(0.5)
    got = [(kept_keys(effects, link), pushed(effects, link)) for link in (1, 2)]
    assert got == [(["k"], []), ([], ["k"])]


def test_write_with_one_copy_requests_no_confirmation() -> None:
    effects = write(cluster(), 1)
    assert outcome(replies(effects)) == (1, True)
    assert (kept_keys(effects, 1), pushed(effects, 1)) == ([], ["k"])


def test_legacy_peers_do_not_count_towards_copies() -> None:
    subject = cluster(1)
    subject.legacy(4, "legacy")
    reason, detail = refusal(subject, 3)
    assert reason == "copies"
    assert "3 copies were asked for, but only 2 can be confirmed" in detail
    assert subject.value("k") is None


def test_suspected_peer_does_not_count_towards_copies() -> None:
    subject = cluster(1, probe_interval=1.0)
    while subject.statuses()["a"] == "active":
        subject.wait(0.1)
    assert subject.open == {1}
    assert refusal(subject, 2)[0] == "copies"


def test_each_write_has_separate_five_second_timeout() -> None:
    subject = cluster()
    answer(subject, 1, write(subject, 3))
    subject.wait(2.0)
    write(subject, 3)
    assert not replies(subject.wait(2.9))
    [first] = replies(subject.wait(0.2))
    assert (len(first.entries), first.copies, first.confirmed) == (1, 2, False)
    assert "was saved and will replicate, but has only 2 of 3 copies" in first.detail
    assert not replies(subject.wait(1.8))
    assert outcome(replies(subject.wait(0.2))) == (1, False)


def test_write_returns_immediately_when_no_remaining_peer_can_confirm() -> None:
    subject = cluster(3)
    asked = write(subject, 3)
    assert not answer(subject, 1, asked, stored=False)
    assert not answer(subject, 2, asked)
    [reply] = replies(subject.lose(3))
    assert (reply.copies, reply.confirmed) == (2, False)
    assert "a.example:3001 could not store it" in reply.detail


def test_writes_requiring_copies_return_unconfirmed_during_shutdown() -> None:
    subject = cluster()
    write(subject, 2)
    [late] = requests(ask(subject, 2))
    assert outcome(replies(subject.handle(StopRequested()))) == (1, False)
    assert outcome(replies(subject.commit(late))) == (1, False)


def test_large_batch_is_split_into_frames_that_each_need_confirmation() -> None:
    subject = cluster(1)
    writes = [KeyWrite(f"k{n}", b'"%b"' % (b"x" * 1_000)) for n in range(1_000)]
    asked = write(subject, 2, *writes)
    assert kept_keys(asked, 1) == [each.key for each in writes]
    *first, last = (exchange("", "kept", n=it["n"], stored=True) for it in said(asked, 1, "keep"))
    assert len(first) > 3
    for frame in first * 2:
        assert not replies(subject.receive(1, frame))
    assert outcome(replies(subject.receive(1, last))) == (2, True)


def test_copy_request_is_sent_when_blocked_connection_becomes_writable() -> None:
    subject = cluster(1)
    subject.handle(LinkBlocked(LinkId(1)))
    waiting = write(subject, 2)
    assert not sent(waiting, 1)
    assert not replies(waiting)
    asked = subject.handle(LinkWritable(LinkId(1)))
    assert (kept_keys(asked, 1), pushed(asked, 1)) == (["k"], [])
    assert outcome(answer(subject, 1, asked)) == (2, True)


def test_peer_with_blocked_connection_later_receives_write_that_other_peer_confirmed() -> None:
    subject = cluster(2)
    subject.handle(LinkBlocked(LinkId(1)))
    assert outcome(answer(subject, 2, write(subject, 2))) == (2, True)
    assert pushed(subject.handle(LinkWritable(LinkId(1))), 1) == ["k"]


def test_copy_request_is_resent_on_replacement_connection() -> None:
    subject = cluster(1)
    write(subject, 2)
    subject.joined(2, "a", anew=True)
    assert outcome(answer(subject, 2, subject.lose(1))) == (2, True)


def test_confirmation_from_peer_that_was_not_asked_is_ignored() -> None:
    subject = cluster(1)
    [keep] = said(write(subject, 2), 1, "keep")
    subject.joined(2, "newcomer")
    assert not replies(subject.receive(2, exchange("", "kept", n=keep["n"], stored=True)))


def test_memory_for_writes_awaiting_copies_is_limited_and_released_when_writes_finish() -> None:
    subject = cluster(1, limits=Limits(copies_bytes=2_500))
    [failing] = requests(ask(subject, 2))
    asked = write(subject, 2)
    assert refusal(subject, 2)[0] == "overloaded"
    assert outcome(replies(write(subject, 1))) == (1, True)
    assert [reply.refused for reply in replies(subject.fail(failing))] == ["journal"]
    answer(subject, 1, asked)
    assert requests(ask(subject, 2))
    assert requests(ask(subject, 2))


# Writes that change nothing


@pytest.mark.parametrize(
    ("held", "unchanged"),
    [(entry("k", 5), entry("k", 4)), (entry("k", 5, None), KeyWrite.delete("k", Absent()))],
)
def test_write_that_changes_nothing_still_makes_requested_copies_of_existing_entry(
    held: Entry, unchanged: Entry | KeyWrite
) -> None:
    subject = cluster(1)
    subject.receive(1, sync("a", held))
    begun = ask(subject, 2, unchanged)
    assert (commits(begun), replies(begun)) == ([held], [])
    asked = subject.commit(*requests(begun))
    assert [each["version"] for each in said(asked, 1, "keep")[0]["entries"]] == [5]
    [reply] = answer(subject, 1, asked)
    assert (reply.entries, reply.copies, reply.confirmed) == ((), 2, True)


def test_delete_requiring_copies_is_confirmed_even_if_key_does_not_exist() -> None:
    subject = cluster(1)
    asked = write(subject, 2, KeyWrite.delete("k", Absent()))
    assert outcome(answer(subject, 1, asked)) == (2, True)


# Writes with `copies="all"`


def test_copies_all_waits_for_every_non_legacy_member() -> None:
    subject = cluster(2)
    subject.legacy(3, "legacy")
    asked = write(subject, "all")
    assert not answer(subject, 1, asked)
    assert outcome(answer(subject, 2, asked)) == (3, True)


def cluster_with_member_down(verdict: Verdict) -> Subject:
    """Return a node that is connected to `a`, and lists the member `down` with this verdict."""
    subject = cluster(1)
    down = record("down")
    subject.receive(1, rows(row(down, verdict, WALL + 60_000)))
    return subject


@pytest.mark.parametrize("verdict", [Verdict.SUSPECTED, Verdict.DEAD])
def test_copies_all_reaches_other_members_and_then_names_member_that_is_down(
    verdict: Verdict,
) -> None:
    subject = cluster_with_member_down(verdict)
    assert subject.statuses()["down"] in {"suspected", "lost"}
    [reply] = answer(subject, 1, write(subject, "all"))
    assert outcome([reply]) == (2, False)
    assert "only 2 of 3 copies" in reply.detail
    assert reply.detail.endswith("not confirmed by down.example:3001")


def test_copies_all_ignores_forgotten_member() -> None:
    subject = cluster_with_member_down(Verdict.FORGOTTEN)
    assert outcome(answer(subject, 1, write(subject, "all"))) == (2, True)


def test_copies_all_on_single_node_succeeds_with_one_copy() -> None:
    assert outcome(replies(write(Subject(), "all"))) == (1, True)


def test_copies_all_is_rejected_if_node_is_stale_or_member_is_not_connected() -> None:
    doubtful = bootstrapped(started=False)
    doubtful.handle(Started(WALL, sync_status=NEW))
    sparse = cluster(1)
    sparse.receive(1, rows(row(record("far"))))
    assert doubtful.node.stale
    assert [refusal(subject, "all") for subject in (doubtful, sparse)] == [
        ("copies", f"this node may not know all members: {doubtful.node.stale}"),
        ("copies", "this node is not connected to all members: far.example:3001"),
    ]


@pytest.mark.parametrize("in_order", [True, False])
def test_write_to_all_members_is_confirmed_if_member_leaves_but_not_if_connection_drops(
    in_order: bool,
) -> None:
    subject = cluster(2)
    answer(subject, 1, write(subject, "all"))
    if in_order:
        left = record("b", incarnation=WALL + 1, left=WALL + 60_000)
        subject.receive(2, rows(row(left)))
    assert outcome(replies(subject.lose(2))) == (2, in_order)


# The peer that stores a copy


def keep(*entries: Entry, n: int = 7, **fields: Any) -> Frame:
    return exchange("", "keep", n=n, entries=[wire(each) for each in entries], **fields)


def kept(effects: Iterable[Effect]) -> list[tuple[int, bool]]:
    return [(each["n"], each["stored"]) for each in said(effects, 1, "kept")]


def test_peer_serves_entry_immediately_but_confirms_only_after_commit() -> None:
    subject = cluster(1)
    effects = subject.receive(1, keep(entry()))
    assert (subject.value("k"), commits(effects), kept(effects)) == (b"1", [entry()], [])
    done = subject.commit(*requests(effects))
    assert (kept(done), replies(done)) == ([(7, True)], [])


def test_peer_asked_to_copy_outdated_entry_commits_its_own_newer_version() -> None:
    subject = cluster(1)
    subject.receive(1, sync("a", entry(version=9)))
    assert commits(subject.receive(1, keep(entry()))) == [entry(version=9)]


def test_peer_reports_not_stored_when_commit_fails() -> None:
    subject = cluster(1)
    failed = subject.fail(*requests(subject.receive(1, keep(entry()))))
    assert (kept(failed), replies(failed)) == ([(7, False)], [])


@pytest.mark.parametrize(
    "second",
    [wire(entry("large", value=b'"%b"' % (b"x" * 5_000))), wire(entry("late", 2**53 - 1)), {}],
    ids=["quota", "version", "malformed"],
)
def test_peer_does_not_confirm_if_any_entry_is_rejected(second: Frame) -> None:
    subject = cluster(1, max_state_bytes=2_000)
    effects = subject.receive(1, exchange("", "keep", n=7, entries=[wire(entry()), second]))
    assert (kept(effects), commits(effects)) == ([(7, False)], [])


def test_peer_forwards_copied_entries_only_if_hops_remain() -> None:
    subject = cluster(2)
    effects = subject.receive(1, keep(entry("near"))) + subject.receive(
        1, keep(entry("far"), hops=2)
    )
    assert pushed(effects + subject.wait(0.1), 2) == ["far"]


def test_overloaded_peer_merges_entries_but_does_not_confirm() -> None:
    subject = cluster(1, limits=Limits(copies_bytes=1_300))
    first = subject.receive(1, keep(entry("first")))
    assert kept(subject.receive(1, keep(entry("second"), n=8))) == [(8, False)]
    assert kept(subject.receive(1, keep(n=9))) == [(9, False)]
    assert subject.value("second") == b"1"
    subject.commit(*requests(first))
    assert requests(subject.receive(1, keep(entry("third"))))
