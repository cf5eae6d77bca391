"""Tests `Watcher` without a network: its requests, and what it reports after reconnecting."""

import logging
import time
from itertools import chain, repeat
from typing import Any

import httpx2
import pytest

from gossipnode.client import (
    Change,
    Refused,
    Unavailable,
    UnexpectedAnswer,
    WaitTimeout,
)
from gossipnode.client.endpoints import KeyPage, Roster
from gossipnode.client.failover import NodeSelector
from gossipnode.client.watch import IDLE_TIMEOUT, Watcher, check_stream
from gossipnode.client.watch_targets import KeysTarget, MembersTarget
from tests.gossipnode.client.responses import URL, answer, event, refused, state, written


def follow(
    prefix: str, *, current: bool, exact: bool = False, nodes: int = 1, **options: Any
) -> Watcher[Change]:
    clock = options.pop("clock", time.monotonic)
    keys = KeysTarget(prefix, current=current, exact=exact, clock=clock)
    return Watcher(keys, NodeSelector(nodes, clock), **options)


def connect(following: Watcher[Change], *, resumed: bool = False, number: int = 0) -> str | None:
    """Simulate a new connection, and return the `Last-Event-ID` header that the watch sent."""
    last: str | None = following.request()["headers"].get("Last-Event-ID")
    assert list(following.receive(event("hello", number, resumed=resumed))) == []
    return last


def read(following: Watcher[Change], *pages: httpx2.Response) -> list[Change]:
    """Respond to the watch's listing requests with these pages, and return the reported changes."""
    received: list[Change] = []
    for page in pages:
        assert following.to_read is not None
        received += following.take(following.to_read.parse_response(page))
    assert following.to_read is None
    return received


@pytest.fixture
def following() -> Watcher[Change]:
    """A connected watch whose first listing contained the keys `p/a` and `p/b`."""
    made = follow("p/", current=False, retries=1)
    assert connect(made) is None
    assert read(made, state("p/", a=1, b=1, gone=None)) == []
    return made


def test_watch_reports_existing_values_first_if_requested() -> None:
    following = follow("p/", current=True, retries=0)
    connect(following)
    assert read(following, state("p/", a=1, gone=None)) == [Change("p/a", 1, 1)]


def test_watch_resumes_from_last_event_id(following: Watcher[Change]) -> None:
    assert list(following.receive(written("p/a", 2, 2, 7))) == [Change("p/a", 2, 2)]
    assert connect(following, resumed=True, number=7) == "e-7"
    assert following.to_read is None


def test_watch_relists_keys_and_reports_differences_if_resume_fails(
    following: Watcher[Change],
) -> None:
    connect(following)
    changed = read(following, state("p/", a=1, b=None, c=1, gone=None))
    assert changed == [Change("p/b", version=1, deleted=True), Change("p/c", 1, 1)]


def test_watch_ignores_key_listing_older_than_changes_already_reported(
    following: Watcher[Change],
) -> None:
    """The process that serves the listing may lag behind the process that sent the events."""
    for key in ("p/a", "p/c"):
        assert list(following.receive(written(key, 2, 2, 1))) == [Change(key, 2, 2)]
    connect(following)
    assert read(following, state("p/", a=1, b=1)) == []
    assert list(following.receive(b":\n\n")) == []
    assert read(following, state("p/", a=1, b=2)) == [Change("p/b", 2, 1)]


def test_keys_missing_from_stale_listing_are_not_reported_as_deleted(
    following: Watcher[Change],
) -> None:
    marked = state("p/")
    marked.headers["Gossip-Stale"] = "provisional"
    for _ in range(3):
        connect(following)
        assert read(following, marked) == []


def test_watch_does_not_repeat_multi_page_key_listing_on_heartbeat(
    following: Watcher[Change],
) -> None:
    connect(following)
    first, last = (KeyPage((), None), KeyPage((), None))
    assert following.to_read is not None
    assert list(following.take(first._replace(next=following.to_read))) == []
    assert list(following.take(last)) == []
    assert list(following.receive(b":\n\n")) == []
    assert following.to_read is None


def test_write_seen_in_both_initial_listing_and_event_stream_is_reported_once(
    following: Watcher[Change],
) -> None:
    """The write happened after the event stream opened, but before the watch listed the keys."""
    assert list(following.receive(written("p/a", 1, 1, 1))) == [Change("p/a", 1, 1)]
    assert list(following.receive(written("p/a", 1, 1, 1))) == []


def test_watch_skips_event_for_change_already_found_by_listing_keys(
    following: Watcher[Change],
) -> None:
    connect(following)
    assert read(following, state("p/", a=2, b=1)) == [Change("p/a", 2, 1)]
    assert list(following.receive(written("p/a", 2, 1, 1))) == []


def test_different_values_with_same_version_are_both_reported(following: Watcher[Change]) -> None:
    assert list(following.receive(written("p/a", 3, 1, 1))) == [Change("p/a", 3, 1)]
    assert list(following.receive(written("p/a", 2, 1, 2))) == [Change("p/a", 2, 1)]


def test_interrupted_listing_restarts_on_next_connection(
    following: Watcher[Change],
) -> None:
    connect(following, number=3)
    assert following.to_read is not None
    assert following.retry_delay(Unavailable("broken")) > 0
    # The watch must not send `Last-Event-ID`. Resuming would skip the changes that the interrupted
    # listing didn't report.
    assert connect(following, number=4) is None
    assert read(following, state("p/", a=1, b=2)) == [Change("p/b", 2, 1)]
    assert connect(following, resumed=True) == "e-4"


def test_watch_reconnects_without_last_event_id_after_node_loses_worker_process(
    following: Watcher[Change],
) -> None:
    assert list(following.receive(event("end", reason="lost", message=""))) == []
    assert connect(following) is None


def test_watch_retry_limit_applies_only_before_first_connection(
    following: Watcher[Change], caplog: pytest.LogCaptureFixture
) -> None:
    first = follow("", current=False, retries=1)
    first.retry_delay(Unavailable("full"))
    with pytest.raises(Unavailable, match="full"):
        first.retry_delay(Unavailable("full"))
    with caplog.at_level(logging.WARNING, "gossipnode.client"):
        pauses = [following.retry_delay(Unavailable("restarting")) for _ in range(50)]
    assert 0 < max(pauses) <= 5
    assert caplog.messages == ["restarting. Trying again."]
    with pytest.raises(Refused):
        following.retry_delay(Refused("no more"))


def test_stream_that_ends_immediately_counts_as_failed_attempt() -> None:
    following = follow("", current=False, retries=0)
    following.request()
    with pytest.raises(Unavailable, match="before sending any events"):
        following.retry_delay(None)


def test_wait_shortens_request_timeouts_to_meet_deadline() -> None:
    now = 0.0
    following = follow("k", current=True, exact=True, retries=0, within=60, clock=lambda: now)
    assert following.request()["timeout"].read == IDLE_TIMEOUT
    connect(following)
    now = 15.0
    assert not following.should_reconnect()
    now = 30.0
    assert following.should_reconnect()
    assert following.request()["timeout"].read == 30
    now = 58.0
    assert following.request()["timeout"].connect == 2
    now = 60.0
    with pytest.raises(WaitTimeout, match="'k'"):
        following.retry_delay(None)


def test_wait_with_zero_timeout_reads_once() -> None:
    following = follow("k", current=True, exact=True, retries=9, within=0)
    with pytest.raises(Unavailable):
        following.retry_delay(Unavailable("full"))
    connect(following)
    assert read(following, state("", k=1)) == [Change("k", 1, 1)]
    with pytest.raises(WaitTimeout):
        following.retry_delay(None)


def test_retry_delay_is_not_negative_when_deadline_passes() -> None:
    times = chain((0.0, 0.0, 0.0, 0.98), repeat(1.02))
    following = follow(
        "k", current=True, exact=True, retries=9, within=1, clock=lambda: next(times)
    )
    assert following.retry_delay(Unavailable("full")) >= 0


def test_check_stream_raises_for_error_or_non_stream_response() -> None:
    check_stream(answer(200, b"", **{"Content-Type": "text/event-stream"}))
    with pytest.raises(Refused):
        check_stream(refused(401, "Reading needs a token"))
    with pytest.raises(UnexpectedAnswer):
        check_stream(answer(200, b"<html>"))


def listing(**entries: tuple[int, object]) -> httpx2.Response:
    """Return a key listing from `(version, value)` pairs. A value of None produces a tombstone."""
    data = {
        key: {"version": version} | ({} if value is None else {"value": value})
        for key, (version, value) in entries.items()
    }
    return answer(200, {"success": True, "state": {"data": data}})


@pytest.fixture
def moved() -> Watcher[Change]:
    """A watch that has just failed over to its second node.

    On the first node, it saw the keys `a` and `b` and a tombstone for `c`, all at version 5.
    """
    made = follow("", current=True, nodes=2, retries=0)
    connect(made)
    read(made, listing(a=(5, "new"), b=(5, "new"), c=(5, None)))
    assert (made.retry_delay(Unavailable("gone")), made.node) == (0, 1)
    assert connect(made) is None
    return made


def test_failover_to_lagging_node_reports_no_old_versions_or_deletes(
    moved: Watcher[Change],
) -> None:
    behind = listing(a=(3, "old"), c=(3, "old"))
    assert read(moved, behind) == []
    connect(moved)
    assert read(moved, behind) == []
    catching_up = (
        event("data_deleted", 1, key="a", version=4),
        *(written(key, "old", 4, 2) for key in "bc"),
        *(written(key, "new", 5, 3) for key in "abc"),
        event("data_deleted", 4, key="c", version=5),
    )
    assert list(moved.receive(b"".join(catching_up))) == []
    assert list(moved.receive(written("c", "back", 6, 5))) == [Change("c", "back", 6)]


def test_watch_retries_same_node_on_first_read_timeout_and_fails_over_on_second(
    moved: Watcher[Change],
) -> None:
    read(moved, listing())
    silence = httpx2.ReadTimeout("timed out", request=httpx2.Request("GET", URL))
    assert (moved.retry_delay(silence), moved.node) == (0, 1)
    assert moved.request()["headers"] == {"Last-Event-ID": "e-0"}
    assert (moved.retry_delay(silence), moved.node) == (0, 0)


def test_frequent_heartbeats_do_not_trigger_extra_listings(moved: Watcher[Change]) -> None:
    read(moved, listing())
    assert list(moved.receive(b":\n\n")) == []
    assert moved.to_read is None


def test_delete_seen_in_both_initial_listing_and_event_stream_is_reported_once() -> None:
    following = follow("", current=False, nodes=2, retries=0)
    connect(following)
    assert read(following, listing(a=(5, None))) == []
    deleted = event("data_deleted", 1, key="a", version=5)
    assert list(following.receive(deleted * 2)) == [Change("a", version=5, deleted=True)]


@pytest.mark.parametrize("now", [{"nodeId": "new"}, {"startedAt": "later"}])
def test_key_missing_on_replaced_or_restarted_node_is_not_reported_as_deleted(
    now: dict[str, str],
) -> None:
    following = follow("p/", current=False, nodes=2, retries=0)
    before = {"nodeId": "old", "startedAt": "early"}
    for node, keys in ((before, {"a": 1}), (before | now, {}), (before | now, {})):
        following.request()
        assert list(following.receive(event("hello", 0, resumed=False, **node))) == []
        assert read(following, state("p/", **keys)) == []


@pytest.mark.parametrize("keys", [{}, {"a": 1}])
def test_on_synced_is_called_once_after_existing_values(keys: dict[str, int]) -> None:
    seen: list[object] = []
    following = follow("p/", current=True, retries=0, on_synced=lambda: seen.append("synced"))
    for _ in range(2):
        connect(following)
        assert following.to_read is not None
        for change in following.take(following.to_read.parse_response(state("p/", **keys))):
            seen += [change.value]
    assert seen == [*keys.values(), "synced"]


def test_member_watch_reconnects_without_last_event_id_if_listing_members_fails() -> None:
    watcher = Watcher(MembersTarget(current=True), NodeSelector(1), retries=0)
    watcher.request()
    list(watcher.receive(event("hello", 0, resumed=False)))
    list(watcher.take(Roster([], "")))
    list(watcher.receive(event("peer_joined", 1)))
    watcher.retry_delay(Unavailable("the reading failed"))
    assert "Last-Event-ID" not in watcher.request()["headers"]


def test_on_synced_is_not_called_while_new_node_waits_for_bootstrap_peers() -> None:
    calls: list[str] = []
    watcher = follow("", current=True, retries=0, on_synced=lambda: calls.append("synced"))
    watcher.request()
    list(watcher.receive(event("hello", 0, resumed=False)))
    with pytest.raises(Unavailable, match="provisional"):
        list(watcher.take(KeyPage((), None, "provisional")))
    assert calls == []
