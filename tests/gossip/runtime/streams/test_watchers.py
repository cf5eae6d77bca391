"""Tests the limits on all watchers of a process, and which watchers receive each change."""

import asyncio
import resource

import pytest
from structlog.testing import capture_logs

from gossip.core.replica.entries import Entry
from gossip.runtime.streams.feed import Feed
from gossip.runtime.streams.watch import ChangeFilter, WatchEnded, WatchRefused
from gossip.runtime.streams.watchers import MAX_PARALLEL
from gossip.services import LIMITS
from tests.gossip.runtime.queue_readers import begin

VALUE = b"1" * 10_000


async def test_closing_a_watcher_does_not_affect_others_with_the_same_filter() -> None:
    feed = Feed()
    wanted = {
        ChangeFilter(): ["a", "ab", "abc", "b"],
        ChangeFilter(prefix="ab"): ["ab", "abc"],
        ChangeFilter(key="ab"): ["ab"],
        ChangeFilter(key="b"): ["b"],
    }
    watches = [begin(feed, interest) for interest in wanted]
    for interest in wanted:
        begin(feed, interest).close()
    for key in wanted[ChangeFilter()]:
        feed.entry(Entry(key, 1, b"1"))
    for watch in watches:
        assert [change.subject for change in await watch.batch()] == wanted[watch.interest]


async def test_maximum_size_batch_fits_in_watcher_queue_and_resume_buffer() -> None:
    feed = Feed()
    watch = begin(feed)
    for number in range(LIMITS.batch_keys):
        feed.entry(Entry(f"k{number}", 1, b"1" * (LIMITS.batch_bytes // LIMITS.batch_keys)))
    assert feed.counts.dropped == 0
    assert begin(feed, after=watch.start).resumed


async def test_watchers_with_large_backlogs_are_spread_over_event_loop_iterations() -> None:
    feed = Feed()
    watches = [begin(feed) for _ in range(5 * MAX_PARALLEL)]
    for number in range(100):
        feed.entry(Entry(f"k{number}", 1, b"1"))
    reading = [asyncio.create_task(watch.batch()) for watch in watches]
    while waiting := sum(watch.has_changes for watch in watches):
        await asyncio.sleep(0)
        assert waiting - sum(watch.has_changes for watch in watches) <= MAX_PARALLEL
    assert {len(changes) for changes in await asyncio.gather(*reading)} == {100}


async def test_stalled_watchers_of_different_keys_share_total_memory_limit() -> None:
    held = 20 * len(VALUE)
    feed = Feed(held=held)
    prompt = begin(feed)
    stalled = [begin(feed, ChangeFilter(key=f"k{number}")) for number in range(100)]
    for number in range(100):
        feed.entry(Entry(f"k{number}", 1, VALUE))
        assert len(await prompt.batch()) == 1
        assert sum(watch.has_changes for watch in stalled) * len(VALUE) <= held
    with pytest.raises(WatchEnded, match="too slow"):
        await stalled[0].batch()


async def test_watcher_with_small_backlog_is_not_dropped_by_flood_of_other_keys() -> None:
    feed = Feed(held=20 * len(VALUE))
    watch = begin(feed, ChangeFilter(key="quiet"))
    for key in ("quiet", *["busy"] * 100):
        feed.entry(Entry(key, 1, VALUE))
    assert len(await watch.batch()) == 1


async def test_low_file_descriptor_limit_rejects_watchers_and_logs_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (8, 8))
    feed = Feed()
    begin(feed)
    begin(feed)
    with capture_logs() as logged:
        for _ in range(3):
            with pytest.raises(WatchRefused, match=r"2 watchers\. Raise its `ulimit -n` to 4096"):
                begin(feed)
    assert [line["event"] for line in logged] == ["watchers_refused"]
    assert feed.counts.refused == 3
