import asyncio
from contextlib import suppress

import pytest

from gossip.runtime.tasks import Tasks, cancel, in_thread
from tests.support.child_process import run_python
from tests.support.waiting import DEADLINE


async def test_stop_waits_for_task_cleanup() -> None:
    begun, cleaned = asyncio.Event(), asyncio.Event()

    async def work() -> None:
        try:
            begun.set()
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            cleaned.set()

    tasks = Tasks()
    tasks.start(work())
    await begun.wait()
    await tasks.stop()
    assert cleaned.is_set()


@pytest.mark.slow
async def test_stop_times_out_if_task_ignores_cancellation() -> None:
    begun, let_go, ended = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def stubborn() -> None:
        begun.set()
        while not let_go.is_set():
            with suppress(asyncio.CancelledError):
                await let_go.wait()
        ended.set()

    tasks = Tasks()
    tasks.start(stubborn())
    await begun.wait()
    await asyncio.wait_for(tasks.stop(), DEADLINE)
    assert not ended.is_set()
    let_go.set()
    await asyncio.wait_for(ended.wait(), DEADLINE)


async def test_stop_ends_task_that_swallows_cancellation(monkeypatch) -> None:
    monkeypatch.setattr("gossip.runtime.tasks.CANCEL_TIMEOUT", DEADLINE)

    async def work() -> None:
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await asyncio.Event().wait()

    tasks = Tasks()
    task = tasks.start(work())
    await asyncio.sleep(0)
    await tasks.stop()
    assert task.cancelled()


async def test_stop_returns_if_there_are_no_tasks() -> None:
    await Tasks().stop()


async def test_ended_method_waits_for_running_tasks_to_finish() -> None:
    tasks, gate, done = Tasks(), asyncio.Event(), []

    async def work() -> None:
        await gate.wait()
        done.append(1)

    await tasks.ended(5)
    tasks.start(work())
    await tasks.ended(0.001)
    ended = asyncio.create_task(tasks.ended(5))
    await asyncio.sleep(0)
    assert not ended.done()
    gate.set()
    await ended
    assert done == [1]


async def test_cancel_repeats_if_task_swallows_cancellation() -> None:
    swallowed = 0

    async def stubborn() -> None:
        nonlocal swallowed
        while True:
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                swallowed += 1
                if swallowed == 3:
                    raise

    task = asyncio.create_task(stubborn())
    await asyncio.sleep(0)
    await cancel(task)
    assert task.cancelled()
    await cancel(task)
    await cancel()


async def test_in_thread_propagates_result_and_exception() -> None:
    assert await in_thread(lambda: 1) == 1
    with pytest.raises(ZeroDivisionError):
        await in_thread(lambda: 1 // 0)


@pytest.mark.slow
def test_hung_in_thread_call_does_not_block_process_exit() -> None:
    program = """
import asyncio, threading
from gossip.runtime.tasks import in_thread

async def give_up():
    async with asyncio.timeout(0.01):
        await in_thread(threading.Event().wait)

asyncio.run(give_up())
"""
    ended = run_python("-c", program, timeout=30, status=None)
    assert ended.stderr.endswith("\nTimeoutError\n")
