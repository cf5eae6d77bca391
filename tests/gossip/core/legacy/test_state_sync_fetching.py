"""Tests for when a legacy node's data is downloaded, and which native node downloads it."""

from itertools import pairwise

import pytest

from gossip.core.fields import to_json
from gossip.core.legacy.state_sync import LARGE_BYTES, TURN
from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect, NoticeKind
from gossip.core.machine.events import Fetched, FrameReceived, LinkId, TimerFired
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import ME, Subject, bootstrapped, notices, pushed
from tests.support.core.frames import WALL, legacy_join
from tests.support.core.legacy_state import (
    STATE,
    alive,
    answer,
    counting,
    fetches,
    keys,
    known,
    state,
)

NEIGHBOUR = "0xother"
"""The ID of a native peer. It sorts after the ID of the node under test."""


def with_native_peer(*, turn: str) -> Subject:
    """Return a node with a legacy and a native peer, at the start of node `turn`'s polling turn."""
    subject = Subject()
    number = WALL // (1000 * TURN) + 1
    number += number % 2 != [ME, NEIGHBOUR].index(turn)
    subject.wait(number * TURN - WALL / 1000)
    subject.joined(2, NEIGHBOUR)
    subject.legacy(1, "p")
    return subject


# When the data is downloaded


def test_legacy_node_data_is_fetched_on_join() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    assert fetches(subject.wait(1.0)) == [STATE]


@pytest.mark.slow
def test_legacy_data_is_refetched_only_after_change_and_at_most_once_per_poll_interval() -> None:
    subject = known(count=1)
    assert fetches(alive(subject, 600, 1)) == []
    assert fetches(alive(subject, 5, 2)) == [STATE]
    answer(subject, state(*keys(2), count=2))
    assert fetches(alive(subject, TURN - 10, 3)) == []
    assert fetches(alive(subject, 5, 3)) == [STATE]


def test_legacy_peer_is_not_fetched_when_it_relays_update_count_of_another_node() -> None:
    subject = known(count=1)
    subject.receive(1, counting(9, "q"))
    assert fetches(alive(subject, 60, 1)) == []


@pytest.mark.parametrize("endpoint", [None, "ws://localhost:3001/ws"])
def test_inbound_peer_without_usable_endpoint_is_not_fetched(
    endpoint: str | None,
) -> None:
    subject = Subject()
    subject.accept(1)
    subject.receive(1, legacy_join("p", gossipEndpoint=endpoint))
    assert subject.statuses() == {"p": "active"}
    assert fetches(alive(subject, 60, 1)) == []


def test_non_legacy_peers_are_not_fetched_over_http() -> None:
    subject = Subject()
    subject.joined(1, "a")
    assert fetches(subject.hear(60, a=1)) == []


def test_only_one_request_runs_at_a_time_for_each_peer() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    assert fetches(subject.wait(2.0)) == [STATE]
    subject.legacy(2, "p")
    assert fetches(alive(subject, 300, 9, link=2)) == []
    subject.handle(Fetched(STATE, state(count=9)))
    assert fetches(alive(subject, 60, 10, link=2)) == [STATE]


def test_fetch_response_is_ignored_if_connection_has_closed() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    subject.wait(2.0)
    subject.lose(1)
    assert answer(subject, state(*keys(1))) == []
    subject.legacy(2, "p")
    assert fetches(subject.wait(3.0)) == [STATE]


def test_repeated_fetch_failure_is_reported_once_even_after_peer_opens_second_connection() -> None:
    subject, failure = Subject(), Fetched(STATE, None, "connection refused")
    subject.legacy(1, "p")
    subject.wait(1.0)
    assert notices(subject.handle(failure)) == [(NoticeKind.FETCH_FAILED, "p")]
    subject.accept(2)
    subject.receive(2, legacy_join("p") | {"version": 0})
    assert fetches(alive(subject, 2 * TURN, 9, link=2)) == [STATE]
    assert notices(subject.handle(failure)) == []


def test_no_new_fetch_while_previous_response_is_being_merged() -> None:
    subject = known(count=1, limits=Limits(slice_entries=10))
    assert fetches(alive(subject, 60, 2)) == [STATE]
    subject.step(Fetched(STATE, state(*keys(1_000), count=2)))
    subject.step(FrameReceived(LinkId(1), to_json(counting(3))))
    for _ in range(2 * TURN):
        tick = subject.timers.pop("tick")
        subject.monotonic = tick.at
        assert fetches(subject.step(TimerFired("tick", tick.generation))) == []
    assert 0 < len(list(subject.node.entries())) < 1_000


def test_legacy_data_is_still_fetched_while_keys_expire_continuously() -> None:
    subject = known(count=1, limits=Limits(slice_entries=10))
    moments = range(subject.wall, subject.wall + 60_000, 50)
    subject.hold(*(Entry(str(moment), 1, b"1", moment, origin=ME) for moment in moments))
    assert fetches(alive(subject, 30, 2)) == [STATE]


@pytest.mark.parametrize("unlinked", [0, 1], ids=["alone", "beside a node that is no bridge"])
def test_large_data_is_fetched_less_often_but_at_least_once_per_minute(unlinked: int) -> None:
    subject = with_native_peer(turn=ME) if unlinked else known()
    times = []
    for count in range(2, 62):
        if fetches(_both(subject, 5, count) if unlinked else alive(subject, 5, count)):
            times.append(subject.monotonic)
            answer(subject, state(count=count) + b" " * LARGE_BYTES)
    assert len(times) > 4
    assert all(45 <= later - earlier <= 55 for earlier, later in pairwise(times))


# Merging the state


def test_fetched_data_is_merged_and_pushed_to_other_peers() -> None:
    subject = with_native_peer(turn=ME)
    assert fetches(_both(subject, 5)) == [STATE]
    effects = answer(subject, state(Entry("k", 5, b"1"), Entry("gone", 6, None), count=2))
    assert subject.value("k") == b"1"
    gone = subject.node.get("gone")
    assert gone is not None
    assert gone.deleted
    assert sorted(pushed(effects + subject.wait(0.1), 2)) == ["gone", "k"]


# Native nodes take turns


def test_node_fetches_legacy_data_promptly_during_its_own_polling_turn() -> None:
    subject = with_native_peer(turn=ME)
    assert fetches(_both(subject, 5)) == [STATE]


def test_node_postpones_legacy_data_fetch_during_polling_turn_of_another_node() -> None:
    subject = with_native_peer(turn=NEIGHBOUR)
    assert fetches(_both(subject, TURN - 5)) == []
    assert fetches(_both(subject, 10)) == [STATE]


def _both(subject: Subject, seconds: int, count: int = 1) -> list[Effect]:
    """Advance time while the legacy peer (connection 1) and the native peer (2) stay active."""
    effects: list[Effect] = []
    for _ in range(0, seconds, 5):
        effects += subject.receive(1, counting(count))
        effects += subject.hear(5, **{NEIGHBOUR: 2})
    return effects


# Behind NAT


def test_node_behind_nat_keeps_polling_legacy_peer_that_announces_no_changes() -> None:
    subject = bootstrapped(gossip_endpoint=None)
    subject.legacy(1, "p")
    for number in range(1, 11):
        [url] = fetches(subject.wait(TURN))
        answer(subject, state(*keys(number), count=number), url=url)
    assert subject.value("k9") == b"1"
