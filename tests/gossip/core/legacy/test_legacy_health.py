"""Tests for legacy nodes that restart or have no ID, and for reporting failed downloads."""

from collections.abc import Callable

import pytest

from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect, NoticeKind
from gossip.core.machine.events import (
    Fetched,
    FrameReceived,
    LinkClosed,
    LinkId,
    Resumed,
    TimerFired,
)
from tests.support.core.core_harness import Subject, closed, dials, notices, pushed
from tests.support.core.frames import endpoint, heartbeat, legacy_join
from tests.support.core.legacy_state import STATE, counting, fetches, keys, known, state

NOT_FOUND = Fetched(STATE, None, "status 404")


# Restarts


def test_a_legacy_node_gets_the_whole_state_after_every_restart() -> None:
    subject = Subject()
    subject.hold(*keys(3))
    for link in (1, 2, 3):
        subject.accept(link)
        effects = subject.receive(link, legacy_join("p") | {"version": 0})
        assert pushed(effects, link) == ["k0", "k1", "k2"]
        subject.wait(5.0)
        subject.lose(link)


def half_sent() -> Subject:
    """A node that has sent the first of two pages of its state to "p" on link 1."""
    subject = Subject(limits=Limits(slice_entries=5))
    subject.hold(*keys(10))
    subject.accept(1)
    effects = subject.step(FrameReceived(LinkId(1), to_json(legacy_join("p"))))
    assert len(pushed(effects, 1)) == 5
    return subject


def test_legacy_node_reconnecting_during_transfer_receives_all_data_once() -> None:
    subject = half_sent()
    subject.step(LinkClosed(LinkId(1), None))
    effects = subject.legacy(2, "p")
    assert pushed(effects, 2) == [entry.key for entry in keys(10)]


def test_gossip_round_sends_legacy_node_no_entries_right_after_full_transfer() -> None:
    subject = half_sent()
    assert len(pushed(subject.step(Resumed()), 1)) == 5
    timer = subject.timers["round"]
    assert pushed(subject.step(TimerFired("round", timer.generation)), 1) == []
    assert pushed(subject.step(Resumed()), 1) == []


def test_data_is_not_resent_when_legacy_node_opens_second_connection() -> None:
    subject = Subject()
    subject.hold(*keys(3))
    subject.legacy(1, "p")
    subject.receive(1, counting(3))
    subject.accept(2)
    assert pushed(subject.receive(2, legacy_join("p") | {"version": 3}), 2) == []


# Fetches that fail


def _notice_count(effects: list[Effect]) -> int:
    return len(notices(effects))


def _reasons(subject: Subject) -> list[str]:
    """The health reasons about fetches."""
    return [reason for reason in subject.reasons() if reason.startswith("fetch")]


def test_failed_fetch_is_logged_once_per_cause_and_reported_by_health_check() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    subject.wait(2.0)
    assert _notice_count(subject.handle(NOT_FOUND)) == 1
    [reason] = _reasons(subject)
    assert f"legacy node p.example:3001 ({STATE}: status 404). Check" in reason

    def again(event: Fetched) -> list[Effect]:
        while STATE not in fetches(subject.wait(5.0)):
            subject.receive(1, counting(5))
        return subject.handle(event)

    assert _notice_count(again(NOT_FOUND)) == 0
    assert _notice_count(again(Fetched(STATE, state(node_id="q")))) == 1
    [reason] = _reasons(subject)
    assert f"({STATE}: q answers there)" in reason
    again(Fetched(STATE, state(count=1)))
    assert _reasons(subject) == []


def test_health_warning_about_failed_fetch_clears_when_peer_disconnects() -> None:
    subject = known()
    subject.lose(1)
    subject.legacy(2, "p")
    while STATE not in fetches(subject.wait(5.0)):
        subject.receive(2, counting(9))
    subject.handle(NOT_FOUND)
    assert _reasons(subject)
    subject.lose(2)
    assert _reasons(subject) == []


# Legacy nodes that have no ID yet


def test_legacy_nodes_with_the_default_id_are_told_apart_by_their_address() -> None:
    subject = Subject()
    for link, host in (1, "a"), (2, "b"):
        subject.accept(link)
        endpoint = f"ws://{host}.example:3000/ws"
        subject.receive(link, legacy_join("unknown-node", gossipEndpoint=endpoint))
        subject.receive(link, heartbeat("unknown-node", ttl=1))
    names = {"unknown-node a.example:3000": "active", "unknown-node b.example:3000": "active"}
    assert subject.statuses() == names
    hosts = {url.split("/")[2] for url in fetches(subject.wait(2.0))}
    assert hosts == {"a.example:3000", "b.example:3000"}


def nameless() -> Subject:
    """A node whose legacy peer on link 1, at the address of "p", has no identity yet."""
    subject = Subject()
    subject.legacy(1, "unknown-node", gossipEndpoint=endpoint("p"))
    return subject


def test_legacy_node_with_default_id_is_listed_and_fetched_under_real_id_once_known() -> None:
    subject = nameless()
    subject.receive(1, heartbeat("p", ttl=1))
    assert subject.statuses() == {}
    assert dials(subject.lose(1) + subject.wait(1.0)) == [endpoint("p")]
    subject.legacy(2, "p")
    assert fetches(subject.wait(1.0)) == [STATE]
    subject.handle(Fetched(STATE, state(*keys(1), node_id="unknown-node")))
    assert subject.value("k0") == b"1"
    assert (subject.statuses(), subject.refused) == ({"p": "active"}, {})


@pytest.mark.parametrize("join", [Subject.legacy, Subject.joined])
def test_joining_node_replaces_unidentified_legacy_member_at_same_address(
    join: Callable[[Subject, int, str], object],
) -> None:
    subject = nameless()
    subject.lose(1)
    join(subject, 2, "p")
    assert subject.statuses() == {"p": "active"}


def test_join_with_real_id_replaces_placeholder_that_is_still_connected() -> None:
    """A legacy node sends only on its newest connection, so the old one stays open but silent."""
    subject = nameless()
    assert closed(subject.legacy(2, "p")).keys() == {1}
    assert subject.statuses() == {"p": "active"}


def test_join_at_other_path_of_same_host_keeps_connected_placeholder() -> None:
    subject = Subject()
    subject.legacy(1, "unknown-node", gossipEndpoint="ws://proxy.example/a/ws")
    assert closed(subject.legacy(2, "p", gossipEndpoint="ws://proxy.example/b/ws")) == {}
    assert subject.statuses() == {"unknown-node proxy.example": "active", "p": "active"}


def test_second_connection_of_legacy_node_without_id_keeps_placeholder() -> None:
    subject = nameless()
    before = subject.statuses()
    assert closed(subject.legacy(2, "unknown-node", gossipEndpoint=endpoint("p"))) == {}
    assert subject.statuses() == before


# Legacy nodes on another machine that announce the default localhost address

LOCALHOST = "ws://localhost:3000/ws"


def test_remote_legacy_node_announcing_localhost_is_reported_in_health_and_log() -> None:
    subject = Subject()
    assert (NoticeKind.FETCH_FAILED, "p") in notices(
        subject.legacy(1, "p", gossipEndpoint=LOCALHOST)
    )
    [reason] = _reasons(subject)
    assert f"it announces {LOCALHOST} from another machine; add its real address" in reason
    assert notices(subject.legacy(2, "p", gossipEndpoint=LOCALHOST)) == []


def test_legacy_node_announcing_localhost_is_fetched_at_dialed_address() -> None:
    subject = Subject()
    subject.reach(1, endpoint("p"))
    [url] = fetches(subject.wait(2.0))
    listed = {"peers": [{"nodeId": "p", "gossipEndpoint": LOCALHOST}]}
    subject.handle(Fetched(url, to_json(listed)))
    # The legacy node opens its own connection, and announces its localhost address again.
    subject.legacy(2, "p", gossipEndpoint=LOCALHOST)
    assert fetches(subject.wait(1.0)) == [STATE]
    assert _reasons(subject) == []


def test_empty_legacy_data_is_not_reported_as_error() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    assert fetches(subject.wait(1.0)) == [STATE]
    subject.handle(Fetched(STATE, state()))
    assert (subject.refused, _reasons(subject)) == ({}, [])
