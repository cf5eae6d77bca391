import asyncio

import pytest

from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.replica.entries import Entry
from gossip.runtime.streams.feed import Feed
from gossip.runtime.streams.watch import (
    ITEM_OVERHEAD,
    MAX_QUEUED_BYTES,
    Change,
    ChangeFilter,
    ChangeKind,
    Watch,
    WatchEnded,
    WatchRefused,
)
from gossip.runtime.streams.watchers import MAX_INTERNAL, WATCHERS, WatchCounts
from tests.gossip.runtime.queue_readers import EVERYTHING, begin
from tests.support.waiting import DEADLINE, until

JOINED = Notice(NoticeKind.PEER_JOINED, "0xpeer", "ws://peer/ws")


def written(number: int, value: bytes | None = b"1") -> Entry:
    return Entry(f"k{number}", number + 1, value)


def kinds_and_subjects(changes: list[Change]) -> list[tuple[ChangeKind, str]]:
    return [(change.kind, change.subject) for change in changes]


async def test_watcher_receives_changes_in_order() -> None:
    feed = Feed()
    watch = begin(feed)
    feed.entry(written(0))
    feed.member(JOINED)
    feed.entry(written(0, None))
    changes = await watch.batch()
    assert kinds_and_subjects(changes) == [
        (ChangeKind.DATA_SET, "k0"),
        (ChangeKind.PEER_JOINED, "0xpeer"),
        (ChangeKind.DATA_DELETED, "k0"),
    ]
    assert [change.entry for change in changes] == [written(0), None, written(0, None)]
    assert changes[1].detail == "ws://peer/ws"


@pytest.mark.parametrize(
    ("kind", "heard"),
    [(kind, kind.value.startswith("peer_")) for kind in NoticeKind],
)
async def test_watcher_receives_only_membership_notices(kind: NoticeKind, *, heard: bool) -> None:
    feed = Feed()
    watch = begin(feed)
    feed.member(Notice(kind, "subject"))
    feed.entry(written(0))
    assert len(await watch.batch()) == 1 + heard


async def test_member_change_contains_copy_of_tags() -> None:
    feed, tags = Feed(), {"role": "signer"}
    watch = begin(feed)
    feed.member(Notice(NoticeKind.PEER_UPDATED, "0xpeer", tags=tags))
    [change] = await watch.batch()
    assert (change.kind, change.tags) == (ChangeKind.PEER_UPDATED, tags)
    assert change.tags is not tags


async def test_kind_filter_applies_to_all_changes_but_prefix_filter_only_to_keys() -> None:
    feed = Feed()
    kinds = frozenset({ChangeKind.DATA_SET, ChangeKind.PEER_JOINED})
    watch = begin(feed, ChangeFilter(kinds, "k1"))
    for number in range(3):
        feed.entry(written(number))
    feed.entry(written(1, None))
    feed.member(JOINED)
    feed.member(Notice(NoticeKind.PEER_LEFT, "0xpeer"))
    assert kinds_and_subjects(await watch.batch()) == [
        (ChangeKind.DATA_SET, "k1"),
        (ChangeKind.PEER_JOINED, "0xpeer"),
    ]


class Raced(Watch):
    """Simulates a race: another thread adds a last change and ends the watch during a read."""

    _end: WatchEnded | None = None
    last: Change | None = None

    @property
    def _ended(self) -> WatchEnded | None:
        change, self.last = self.last, None
        if change is not None:
            self.put(change)
            self.end(WatchEnded("stopping", "the node is stopping"))
        return self._end

    @_ended.setter
    def _ended(self, ended: WatchEnded | None) -> None:
        self._end = ended


async def test_change_added_just_before_watch_ends_is_delivered() -> None:
    loop = asyncio.get_running_loop()
    watch = Raced(EVERYTHING, "", lambda _: None, reader=loop)
    watch.last = Change("id", ChangeKind.DATA_SET, "k", written(0))
    assert [change.subject async for change in watch] == ["k"]


async def test_resumed_watch_receives_missed_changes() -> None:
    feed = Feed()
    first = begin(feed)
    assert not first.resumed
    feed.entry(written(0))
    [seen] = await first.batch()
    first.close()
    feed.entry(written(1))
    feed.member(JOINED)
    feed.entry(written(2))
    again = begin(feed, ChangeFilter(prefix="k2"), after=seen.id)
    assert again.resumed
    assert again.start == seen.id
    assert kinds_and_subjects(await again.batch()) == [
        (ChangeKind.PEER_JOINED, "0xpeer"),
        (ChangeKind.DATA_SET, "k2"),
    ]


async def test_watch_can_resume_from_start_id_of_earlier_watch() -> None:
    feed = Feed()
    start = begin(feed).start
    feed.entry(written(0))
    assert len(await begin(feed, after=start).batch()) == 1
    latest = begin(feed)
    assert begin(feed, after=latest.start).resumed


@pytest.mark.parametrize(
    "lost",
    [
        "",
        "-",
        "0",
        "x-1",
        "{epoch}",
        "{epoch}-",
        "{epoch}-x",
        "{epoch}--1",
        "{epoch}-2",
        "{epoch}-²",
        "{epoch}-" + "9" * 5_000,
    ],
)
async def test_invalid_resume_id_starts_watch_at_current_position(lost: str) -> None:
    feed = Feed()
    watch = begin(feed)
    feed.entry(written(0))
    epoch = watch.start.partition("-")[0]
    again = begin(feed, after=lost.format(epoch=epoch))
    assert not again.resumed
    assert again.start == f"{epoch}-1"


async def test_resume_buffer_evicts_oldest_changes_when_full() -> None:
    size = ITEM_OVERHEAD + 2 + 1
    feed = Feed(ring=3 * size)
    watch = begin(feed)
    for number in range(4):
        feed.entry(written(number))
    ids = [watch.start, *(change.id for change in await watch.batch())]
    assert [begin(feed, after=each).resumed for each in ids] == [False, True, True, True, True]


async def test_value_larger_than_resume_buffer_prevents_resuming() -> None:
    feed = Feed(ring=1_000)
    start = begin(feed).start
    feed.entry(written(0, b'"%b"' % (b"x" * 1_000)))
    assert not begin(feed, after=start).resumed


async def test_watcher_beyond_limit_is_rejected() -> None:
    feed = Feed()
    watches = [begin(feed) for _ in range(WATCHERS)]
    with pytest.raises(WatchRefused, match=f"{WATCHERS:,}"):
        begin(feed)
    watches[0].close()
    watches[0].close()
    begin(feed)
    assert feed.counts == WatchCounts(watching=WATCHERS, refused=1, dropped=0)


async def test_internal_watchers_have_separate_limit_and_are_excluded_from_statistics() -> None:
    feed, internal = Feed(), ChangeFilter(internal=True)
    for _ in range(MAX_INTERNAL):
        begin(feed, internal)
    with pytest.raises(WatchRefused):
        begin(feed, internal)
    for _ in range(WATCHERS):
        begin(feed, ChangeFilter(prefix="other"))
    feed.entry(written(0, b"1" * MAX_QUEUED_BYTES))
    assert feed.counts == WatchCounts(watching=WATCHERS, refused=0, dropped=0)


async def test_slow_watcher_is_dropped_without_affecting_others() -> None:
    feed = Feed()
    slow, idle, quick = begin(feed), begin(feed, ChangeFilter(prefix="other")), begin(feed)
    value = b'"%b"' % (b"x" * 131_000)
    most = MAX_QUEUED_BYTES // written_size(value)
    for number in range(most):
        feed.entry(written(number, value))
    while (await quick.batch())[-1].subject != f"k{most - 1}":
        pass
    assert feed.counts.dropped == 0
    feed.entry(written(most, value))
    with pytest.raises(WatchEnded) as ended:
        await slow.batch()
    assert ended.value.reason == "slow"
    with pytest.raises(WatchEnded):
        await anext(slow)
    assert len(await quick.batch()) == 1
    idle.close()
    assert feed.counts == WatchCounts(watching=1, refused=0, dropped=1)


def written_size(value: bytes) -> int:
    return Change("", ChangeKind.DATA_SET, "k0", written(0, value)).size


async def test_batch_of_changes_is_limited_in_size() -> None:
    feed = Feed()
    watch = begin(feed)
    for number in range(10):
        feed.entry(written(number, b'"%b"' % (b"x" * 20_000)))
    sizes = [len(await watch.batch()) for _ in range(3)]
    assert sizes == [4, 4, 2]


async def test_watcher_blocks_until_next_change() -> None:
    feed = Feed()
    watch = begin(feed)
    reading = asyncio.ensure_future(anext(watch))
    await asyncio.sleep(0)
    assert not reading.done()
    feed.entry(written(0))
    assert (await reading).subject == "k0"


async def test_closing_feed_delivers_queued_changes_then_ends_watches() -> None:
    feed = Feed()
    watch, idle = begin(feed), begin(feed)
    reading = asyncio.ensure_future(idle.batch())
    await asyncio.sleep(0)
    feed.entry(written(0))
    feed.close()
    assert [change.subject async for change in watch] == ["k0"]
    assert len(await reading) == 1
    with pytest.raises(WatchEnded, match="stopping"):
        await idle.batch()
    with pytest.raises(WatchRefused, match="stopping"):
        begin(feed)
    idle.close()
    assert not feed.watched


async def test_changes_are_recorded_from_first_watcher_until_shortly_after_last_one_closes() -> (
    None
):
    feed = Feed(linger=0.0)
    recorded = [feed.watched]
    first, second = begin(feed), begin(feed)
    feed.entry(written(0))
    first.close()
    recorded.append(feed.watched)
    second.close()
    recorded.append(feed.watched)
    assert recorded == [False, True, True]
    await until(lambda: not feed.watched)
    again = begin(feed, after=first.start)
    assert not again.resumed
    assert again.start.partition("-")[0] != first.start.partition("-")[0]


async def test_watcher_that_reconnects_promptly_can_resume() -> None:
    feed = Feed(linger=0.0)
    first = begin(feed)
    first.close()
    again = begin(feed, after=first.start)
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    feed.entry(written(0))
    assert again.resumed
    assert len(await again.batch()) == 1


async def test_watcher_in_another_thread_receives_all_changes() -> None:
    feed = Feed()
    main = asyncio.get_running_loop()

    async def read() -> list[str]:
        async def begin_there() -> Watch:
            return feed.watch(EVERYTHING, None, reader)

        reader = asyncio.get_running_loop()
        watch = await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(begin_there(), main))
        subjects: list[str] = []
        async for change in watch:
            subjects.append(change.subject)
            if len(subjects) == 1_000:
                break
        watch.close()
        return subjects

    reading = asyncio.create_task(asyncio.to_thread(asyncio.run, read()))
    await until(lambda: feed.watched)
    for number in range(1_000):
        feed.entry(written(number))
        await asyncio.sleep(0)
    assert await reading == [f"k{number}" for number in range(1_000)]
    await until(lambda: feed.counts.watching == 0)


async def test_watcher_with_closed_event_loop_is_dropped_when_queue_overflows() -> None:
    feed = Feed()
    gone = asyncio.new_event_loop()
    feed.watch(EVERYTHING, None, gone)
    gone.close()
    value = b'"%b"' % (b"x" * 131_000)
    for number in range(MAX_QUEUED_BYTES // written_size(value) + 1):
        feed.entry(written(number, value))
    assert feed.counts.dropped == 1


async def test_each_wait_for_changes_uses_its_own_deadline() -> None:
    feed, now = Feed(), asyncio.get_running_loop().time
    watch = begin(feed)
    for earlier, seconds in ((0.02, 0.1), (2 * DEADLINE, 0.02)):
        asyncio.get_running_loop().call_soon(feed.entry, written(0))
        assert await watch.batch(now() + earlier)
        deadline = now() + seconds
        assert await asyncio.wait_for(watch.batch(deadline), DEADLINE) == []
        assert now() >= deadline
