"""Writes overtake large writes that wait for their turn, but not those of the same key."""

import asyncio
from random import Random

import pytest

from gossip.core.machine.effects import Reply
from gossip.core.machine.events import KeyWrite
from gossip.runtime.engine import Engine
from gossip.runtime.write_queue import LARGE_VALUES_AT_ONCE, SMALL_KEYS, SMALL_VALUE, WriteQueue
from tests.support.fakes.runtime_fakes import EmptyPast, memory_components
from tests.support.waiting import until


@pytest.mark.parametrize(
    "keys", [["last"], ["other", "last"], [*map(str, range(SMALL_KEYS)), "last"]]
)
async def test_write_replaces_earlier_large_write_that_is_still_queued(keys):
    engine = Engine(memory_components(EmptyPast()))
    await engine.prepare()
    await engine.begin()
    node, large = engine.interface, b'"%b"' % (b"x" * SMALL_VALUE)
    try:
        await asyncio.gather(
            *(node.write(f"k{number}", large) for number in range(20 * LARGE_VALUES_AT_ONCE)),
            node.write("last", large),
            node.batch([KeyWrite(key, b"1") for key in keys]),
        )
        assert (await node.get("last")).raw == b"1"
    finally:
        await engine.finish()


@pytest.mark.parametrize("size", [1, SMALL_VALUE + 1])
async def test_single_write_replaces_earlier_batch_that_is_still_queued(size):
    engine = Engine(memory_components(EmptyPast()))
    await engine.prepare()
    await engine.begin()
    node, value = engine.interface, b'"%b"' % (b"x" * size)
    batches = [[KeyWrite(f"{name}{at}", b"0") for at in range(SMALL_KEYS + 1)] for name in "abcd"]
    try:
        await asyncio.gather(
            *map(node.batch, batches),
            node.write("d0", value),
            node.write("d1", value),
            node.batch(batches[-1][1:] + batches[0][:1]),
        )
        assert [(await node.get(key)).raw for key in ("d0", "d1")] == [value, b"0"]
    finally:
        await engine.finish()


def batch_of(name, *keys):
    """Return a large batch that has these keys, and others that start with `name`."""
    others = (f"{name}/{at}" for at in range(SMALL_KEYS + 1))
    return [KeyWrite(key, b"1") for key in (*keys, *others)]


class Writers:
    """Callers of a write queue, whose node replies only when the test tells it to."""

    def __init__(self):
        self.submitted = []
        self.queue = WriteQueue(self.submitted.append, lambda _: None, lambda: False, 20_000)
        self._tasks = []
        self._replies = 0

    def start(self, writes):
        self._tasks.append(asyncio.create_task(self.queue.write(writes)))
        return self._tasks[-1]

    def reply(self):
        """Reply to all the writes that have been submitted so far."""
        for event in self.submitted[self._replies :]:
            self.queue.reply(Reply(event.request))
        self._replies = len(self.submitted)

    def has_submitted(self, writes):
        return any(event.writes[0] is writes[0] for event in self.submitted)

    async def finish(self):
        await until(lambda: self.reply() or all(task.done() for task in self._tasks))
        return await asyncio.gather(*self._tasks, return_exceptions=True)


@pytest.fixture
async def writers():
    """Writers of a queue in which an unrelated batch holds the lock."""
    writers = Writers()
    writers.start(batch_of("first"))
    await until(lambda: writers.submitted)
    yield writers
    await writers.finish()
    assert not writers.queue._lines


async def test_small_writes_stop_waiting_once_batch_of_their_key_is_submitted(writers):
    writers.start(batch := batch_of("own", "hot"))
    for name in "abc":
        writers.start(batch_of(name))
    writers.start(earlier := [KeyWrite("hot", b"2")])
    writers.reply()
    await until(lambda: writers.has_submitted(batch))
    writers.start(later := [KeyWrite("hot", b"3")])
    await until(lambda: writers.has_submitted(later))
    assert [list(event.writes) for event in writers.submitted[1:]] == [batch, earlier, later]


async def test_batches_that_share_key_are_not_overtaken_by_later_batches(writers):
    batches = [batch_of("a", "hot"), batch_of("b", "hot"), batch_of("c"), batch_of("d", "hot")]
    for batch in batches:
        writers.start(batch)
    await writers.finish()
    assert [list(event.writes) for event in writers.submitted[1:]] == batches


async def test_large_values_of_one_key_are_not_overtaken_by_later_large_values(writers):
    keys = [*"abcdefghij", *["hot"] * 5, *"klmnopqrstuvwxyz"]
    for key in keys:
        writers.start([KeyWrite(key, b"1" * (SMALL_VALUE + 1))])
    await writers.finish()
    assert [event.writes[0].key for event in writers.submitted[1:]] == keys


async def test_cancelled_batch_lets_next_write_of_its_key_continue(writers):
    cancelled = writers.start(batch := batch_of("own", "hot"))
    writers.start(small := [KeyWrite("hot", b"2")])
    await asyncio.sleep(0)
    assert not writers.has_submitted(small)
    cancelled.cancel()
    await until(lambda: writers.has_submitted(small))
    await writers.finish()
    assert not writers.has_submitted(batch)


@pytest.mark.slow
async def test_ten_thousand_writes_behind_batch_keep_their_order(writers):
    writers.start(batch_of("own", "hot"))
    values = [b"%d" % number for number in range(10_000)]
    for value in values:
        writers.start([KeyWrite("hot", value)])
    await asyncio.sleep(0)
    assert len(writers.submitted) == 1
    outcomes = await writers.finish()
    assert [each for each in outcomes if isinstance(each, BaseException)] == []
    assert [event.writes[0].raw for event in writers.submitted[2:]] == values


@pytest.mark.parametrize("seed", range(10))
async def test_writes_of_each_key_keep_their_order_despite_cancellations(writers, seed):
    rng, tasks = Random(seed), {}
    for number in range(1, 200):
        keys = rng.sample("abcdef", rng.choice((1, 1, 2, 3)))
        padding = rng.choice((0, 0, SMALL_VALUE))
        writes = [KeyWrite(key, b"%d" % number + b" " * padding) for key in keys]
        tasks[number] = writers.start(writes + (batch_of(number) if rng.random() < 0.2 else []))
        if rng.random() < 0.3:
            tasks.pop(rng.choice(list(tasks))).cancel()
        if rng.random() < 0.1:
            writers.reply()
        if rng.random() < 0.5:
            await asyncio.sleep(0)
    await writers.finish()
    assert [task.result().result for task in tasks.values()] == [()] * len(tasks)
    writes = [write for event in writers.submitted for write in event.writes]
    for key in "abcdef":
        numbers = [int(write.raw) for write in writes if write.key == key]
        assert numbers == sorted(numbers)
