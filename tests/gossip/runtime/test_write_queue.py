"""Tests how `WriteQueue` serializes large batches and limits pending writes."""

import asyncio
from collections.abc import Sized

import pytest

from gossip.core.errors import WriteRefused, WriteUnanswered, WriteUnconfirmed
from gossip.core.machine.effects import Reply
from gossip.core.machine.events import KeyWrite, WriteRequested
from gossip.runtime import write_queue
from gossip.runtime.write_queue import LARGE_WAITING, SMALL_KEYS, WriteQueue
from tests.support.waiting import DEADLINE, until

LARGE = [KeyWrite(str(number), b"1") for number in range(1_000)]


@pytest.mark.slow
async def test_large_batches_are_serialized_and_small_batches_skip_queue() -> None:
    asked: list[WriteRequested] = []
    writers = WriteQueue(asked.append, lambda _: None, lambda: False, 10)
    small = [KeyWrite(f"other-{number}", b"1") for number in range(SMALL_KEYS)]
    batches = [*[LARGE] * LARGE_WAITING, small]
    tasks = [asyncio.create_task(writers.write(batch)) for batch in batches]
    await until(lambda: asked)
    assert [list(each.writes) for each in asked] == [LARGE, small]
    with pytest.raises(WriteRefused, match="too many"):
        await writers.write(LARGE)
    writers.reply(Reply(asked[0].request))
    await until(lambda: len(asked) == 3)
    writers.fail_pending()
    done, *others = await asyncio.gather(*tasks, return_exceptions=True)
    assert (done.result, {error.reason for error in others}) == ((), {"stopping"})


@pytest.mark.parametrize("drains", [True, False])
async def test_large_batch_waits_until_congestion_clears_or_timeout(
    drains: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(write_queue, "BATCH_DELAY", 600 if drains else 0.05)
    asked: list[WriteRequested] = []
    polls: list[int] = []

    def congested() -> bool:
        polls.append(len(asked))
        return not drains or len(polls) < 3

    writers = WriteQueue(asked.append, lambda _: None, congested, 10)
    writing = asyncio.create_task(writers.write(LARGE))
    await until(lambda: asked)
    assert set(polls) == {0}
    writers.reply(Reply(asked[0].request))
    await writing


async def test_pending_batch_limit_counts_size_not_number_of_batches() -> None:
    def answer(asked: WriteRequested) -> None:
        asyncio.get_running_loop().call_soon(writers.reply, Reply(asked.request))

    writers = WriteQueue(answer, lambda _: None, lambda: False, 10)
    crowd = [writers.write(LARGE[: SMALL_KEYS + 1]) for _ in range(2 * LARGE_WAITING)]
    assert {each.result for each in await asyncio.gather(*crowd)} == {()}


async def test_large_batches_wait_for_replication_concurrently() -> None:
    asked: list[WriteRequested] = []
    writers = WriteQueue(asked.append, lambda _: None, lambda: False, 10)
    first, second = (asyncio.create_task(writers.write(LARGE, 3)) for _ in range(2))
    await until(lambda: asked)
    assert len(asked) == 1
    writers.committed([asked[0].request])
    await until(lambda: len(asked) == 2)
    writers.reply(Reply(asked[0].request, copies=3))
    writers.reply(Reply(asked[1].request, copies=2, confirmed=False))
    assert (await first).copies == 3
    with pytest.raises(WriteUnconfirmed) as late:
        await second
    assert late.value.copies == 2


@pytest.mark.parametrize("writes", [LARGE[:1], LARGE], ids=["small", "large"])
async def test_replicated_write_leaves_nothing_in_memory(writes):
    asked = []
    writers = WriteQueue(asked.append, lambda _: None, lambda: False, 10)
    writing = asyncio.create_task(writers.write(writes, copies=2))
    await until(lambda: asked)
    writers.committing.add(asked[0].request)
    writers.committed([asked[0].request])
    writers.reply(Reply(asked[0].request, copies=2))
    assert (await writing).copies == 2
    containers = {name: held for name, held in vars(writers).items() if isinstance(held, Sized)}
    assert {name: held for name, held in containers.items() if held} == {}


async def test_error_for_write_interrupted_by_shutdown_depends_on_commit_progress() -> None:
    asked: list[WriteRequested] = []
    writers = WriteQueue(asked.append, lambda _: None, lambda: False, 10, copies="all")
    tasks = [asyncio.create_task(writers.write(LARGE[:1])) for _ in range(3)]
    await until(lambda: len(asked) == 3)
    assert {each.copies for each in asked} == {"all"}
    writers.committing.update(each.request for each in asked[:2])
    writers.committed([asked[0].request])
    writers.fail_pending()
    errors = await asyncio.gather(*tasks, return_exceptions=True)
    assert list(map(type, errors)) == [WriteUnconfirmed, WriteUnanswered, WriteRefused]


async def test_cancelled_write_counts_towards_memory_limit_until_node_has_handled_it(monkeypatch):
    monkeypatch.setattr(write_queue, "MAX_SUBMITTED_BYTES", 2_000)
    asked = []
    writers = WriteQueue(asked.append, lambda _: None, lambda: False, 10)
    write = [KeyWrite("k", b"1" * 1_000)]
    tasks = [asyncio.create_task(writers.write(write)) for _ in range(2)]
    await until(lambda: len(asked) == 2)
    tasks[0].cancel()
    await asyncio.wait(tasks[:1])
    with pytest.raises(WriteRefused, match="too many"):
        await asyncio.wait_for(writers.write(write), DEADLINE)
    writers.reply(Reply(asked[0].request))
    tasks.append(asyncio.create_task(writers.write(write)))
    await until(lambda: len(asked) == 3)
    for each in asked[1:]:
        writers.reply(Reply(each.request))
    await asyncio.gather(*tasks[1:])


async def test_small_write_and_batch_overtake_burst_of_large_single_writes():
    submitted = []
    queue = WriteQueue(submitted.append, lambda _: None, lambda: False, max_pending=1_000)
    large = [KeyWrite(f"k{number}", b"1" * 100_000) for number in range(20)]
    batch = tuple(KeyWrite(key, b"1" * 100_000) for key in "ab")
    requests = [*((write,) for write in large), (KeyWrite("small", b"1"),), batch]
    tasks = [asyncio.create_task(queue.write(writes, copies=2)) for writes in requests]
    await asyncio.sleep(0)
    assert [event.writes for event in submitted] == requests[:8] + requests[-2:]
    # The next writes start after the commit, without waiting for peers to store their copies.
    queue.committed(event.request for event in submitted)
    await until(lambda: len(submitted) == 18)
    queue.fail_pending()
    errors = await asyncio.gather(*tasks, return_exceptions=True)
    assert {error.reason for error in errors[8:20]} == {"stopping"}
