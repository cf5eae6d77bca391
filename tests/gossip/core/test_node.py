"""Tests of `Node`: startup, shutdown, time slicing of long tasks, and status queries."""

from pathlib import Path

import msgspec
import pytest

import gossip.core
from gossip.core.limits import Limits
from gossip.core.machine.events import (
    ForgetRequested,
    FrameReceived,
    LinkId,
    Resumed,
    Started,
    StopRequested,
    TimerFired,
)
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberFilter
from tests.support.core.core_harness import (
    ME,
    Subject,
    closed,
    dials,
    kinds,
    mesh,
    pushed,
    replies,
    sent,
)
from tests.support.core.frames import WALL, join, key_of, message, record, row, sync, wire
from tests.support.core.member_table import (
    GONE,
    death,
    deliver_rows,
    later,
    listening,
    suspicion,
    verdict,
)

# Start and stop


def test_starting_node_connects_to_bootstrap_peers() -> None:
    subject = Subject(started=False, bootstrap=("ws://a.example/ws", "ws://b.example/ws"))
    effects = subject.handle(Started(incarnation=WALL))
    assert sorted(dials(effects)) == ["ws://a.example/ws", "ws://b.example/ws"]
    assert {"round", "heartbeat", "tick"} <= subject.timers.keys()


def test_replaced_timer_is_ignored() -> None:
    subject = mesh()
    replaced = subject.timers["round"]
    subject.wait(6.0)
    assert subject.handle(TimerFired("round", replaced.generation)) == []


def test_stopping_node_pushes_last_writes_before_announcing_departure() -> None:
    subject = mesh()
    subject.write("before", b"1")
    subject.write("k", b"1")
    effects = subject.handle(StopRequested())
    assert pushed(effects, 1) == ["k"]
    assert kinds(effects, 1) == kinds(effects, 2) == ["gossip", "leave"]
    ours = sent(effects, 1)[-1]["data"]["row"]
    assert (ours["key"], ours["expiresAt"]) == (ME, subject.wall + GONE)
    assert verdict(ours) == (WALL + 1, 0)
    assert closed(effects) == {1: 1000, 2: 1000}


def test_node_announces_native_capability_and_heartbeat() -> None:
    own = Subject().own()
    assert own.capabilities == ("gx2",)
    assert own.heartbeat == 10_000


def test_leave_message_from_non_legacy_peer_is_ignored_without_valid_signature() -> None:
    subject = mesh()
    forged = row(later("b", left=WALL + GONE), key=key_of("a"))
    for data in {"reason": "shutdown"}, {"row": wire(forged)}:
        subject.receive(1, message("leave", "a", data, 0))
    assert subject.statuses() == {"a": "active", "b": "active"}
    subject.receive(1, message("leave", "a", {"row": wire(row(later("a", left=WALL + GONE)))}, 0))
    assert subject.statuses() == {"a": "inactive", "b": "active"}


def test_stopping_node_sends_leave_to_legacy_peers() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    leave = sent(subject.handle(StopRequested()), 1)[-1]
    assert (leave["type"], leave["ttl"], leave["data"]) == ("leave", 5, {"reason": "shutdown"})


def test_stopping_node_rejects_new_writes_and_completes_pending_writes() -> None:
    subject = mesh()
    waiting, _ = subject.begin("k", b"1")
    subject.handle(StopRequested())
    assert subject.receive(1, join("a")) == []
    assert subject.wait(60.0) == []
    late, effects = subject.begin("late", b"1")
    assert [(reply.request, reply.refused) for reply in replies(effects)] == [(late, "stopping")]
    answered = subject.commit(waiting)
    assert [reply.request for reply in replies(answered)] == [waiting]
    assert sent(answered) == []
    assert subject.value("k") == b"1"


def test_only_node_module_imports_legacy_package() -> None:
    core = Path(gossip.core.__file__).parent
    importing = {
        str(path.relative_to(core))
        for path in core.rglob("*.py")
        if "from gossip.core.legacy" in path.read_text()
    }
    assert {name for name in importing if not name.startswith("legacy")} == {"node.py"}


# Time slicing of long tasks


def test_large_frame_is_applied_in_chunks_without_blocking_other_peers() -> None:
    subject = mesh(limits=Limits(slice_entries=2))
    long = sync("a", *(Entry(f"long {number}", 1, b"1") for number in range(5)))
    subject.step(FrameReceived(LinkId(1), msgspec.json.encode(long)))
    assert len(list(subject.node.entries())) == 2
    subject.receive(2, sync("b", Entry("short", 1, b"1")))
    assert subject.value("short") == b"1"
    assert len(list(subject.node.entries())) == 3
    subject.handle(Resumed())
    assert len(list(subject.node.entries())) == 6


# Status queries


def test_overview_counts_entries_links_and_writes() -> None:
    subject = mesh()
    subject.write("k", b"1")
    subject.write("gone", None)
    subject.receive(1, sync("a", Entry("l", 1, b"1")))
    overview = subject.node.overview(subject.now)
    assert (overview.version, overview.live, overview.total, overview.links) == (3, 2, 3, 2)
    assert (overview.me.node_id, overview.me.incarnation) == ("0xme", WALL)
    assert overview.last_updated == subject.wall
    assert overview.reasons == ()
    assert overview.stats.writes == 2
    assert [view.record.node_id for view in subject.node.members()] == ["a", "b"]
    assert subject.node.listed == 2
    assert (subject.node.status_of("a"), subject.node.status_of("c")) == ("active", None)


@pytest.mark.parametrize(
    ("wanted", "ids"),
    [
        (MemberFilter(), ["a", "b", "c", "d", "teller"]),
        (MemberFilter(node_id="c"), ["c"]),
        (MemberFilter(node_id="nobody"), []),
        (MemberFilter(linked=True), ["teller"]),
        (MemberFilter(statuses=()), []),
        (MemberFilter(statuses=("suspected", "lost")), ["c", "d"]),
        (MemberFilter(statuses=("suspected", "lost"), limit=1), ["c"]),
        (MemberFilter(tags=(("role", None),)), ["a", "b", "c"]),
        (MemberFilter(tags=(("role", "web"),), statuses=("active",)), ["a"]),
    ],
)
def test_find_members_returns_same_result_as_filtering_full_member_list(
    wanted: MemberFilter, ids: list[str]
) -> None:
    subject = listening()
    deliver_rows(subject, suspicion("d"), death(record("c", tags={"role": "web"})))
    deliver_rows(
        subject, row(record("b", tags={"role": "db"})), row(record("a", tags={"role": "web"}))
    )
    found = subject.node.find_members(wanted)
    assert [view.node_id for view in found] == ids
    assert found == wanted.select(subject.node.members())


def test_departed_member_counts_as_absent_until_rejoined_or_forgotten() -> None:
    def counts() -> tuple[int, int]:
        now = subject.node.overview(subject.now)
        assert now.absent == len(subject.node.absent())
        return now.by_status["inactive"], now.absent

    subject = listening()
    deliver_rows(subject, *(row(record(name, left=WALL + GONE)) for name in "ab"))
    assert counts() == (2, 0)
    subject.wait(62)
    assert counts() == (0, 2)
    assert subject.reasons() == ()
    deliver_rows(subject, row(later("a")))
    assert counts() == (0, 1)
    subject.handle(ForgetRequested("b"))
    assert counts() == (0, 0)


def test_view_shows_which_departed_member_was_forgotten() -> None:
    subject = listening()
    deliver_rows(subject, *(row(record(name, left=WALL + GONE)) for name in "ab"))
    subject.handle(ForgetRequested("b"))
    assert [view.node_id for view in subject.node.members() if view.forgotten] == ["b"]
