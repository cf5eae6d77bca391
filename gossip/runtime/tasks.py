"""Helpers for asyncio tasks that must not outlive the node, and for calls that may hang."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from threading import Thread
from typing import Any

from gossip.logs.logger import get_logger

CANCEL_TIMEOUT = 0.3
"""Seconds that `Tasks.stop` waits for cancelled tasks, out of the five-second shutdown budget."""

CANCEL_EVERY = 0.05
"""Seconds to wait before cancelling a task again, if it is still running."""


_log = get_logger()


def in_thread[T](call: Callable[[], T]) -> asyncio.Future[T]:
    """Run a blocking call in its own daemon thread, and return a future for its result.

    Use this for calls that may never return, such as a query to a hung database. At exit, Python
    waits for the threads of `asyncio.to_thread` and of thread pools, but not for this one.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def settle(setter: Callable[[Any], None], outcome: object) -> None:
        if not future.done():
            setter(outcome)

    def run() -> None:
        outcome: tuple[Callable[[Any], None], object]
        try:
            outcome = future.set_result, call()
        except BaseException as error:  # noqa: BLE001  # passed on to the caller
            outcome = future.set_exception, error
        # If the event loop has closed in the meantime, nobody needs the result.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(settle, *outcome)

    Thread(target=run, daemon=True).start()
    return future


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Return the event loop that runs in this thread, if any."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def report_failure(task: asyncio.Task[None]) -> None:
    """Log the exception of a failed task. Use this as a done callback for tasks nobody awaits."""
    if not task.cancelled() and (error := task.exception()) is not None:
        _log.error("task_failed", task=task.get_name(), exc_info=error)


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    """Cancel the tasks repeatedly until they have all ended.

    One cancellation may not be enough, because a library that the task calls can swallow it.
    """
    pending = {task for task in tasks if not task.done()}
    while pending:
        for task in pending:
            task.cancel()
        _, pending = await asyncio.wait(pending, timeout=CANCEL_EVERY)


class Tasks:
    """A group of background tasks. It keeps a reference to each task, and logs its failure."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(report_failure)
        return task

    async def ended(self, within: float) -> None:
        """Wait up to `within` seconds for all tasks to end, including any that start meanwhile."""
        with suppress(TimeoutError):
            async with asyncio.timeout(within):
                while self._tasks:
                    await asyncio.wait(tuple(self._tasks))

    async def stop(self) -> None:
        """Cancel the tasks repeatedly until they have ended, for at most `CANCEL_TIMEOUT`
        seconds.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(CANCEL_TIMEOUT):
                await cancel(*self._tasks)

    async def stop_gently(self) -> None:
        """Cancel every task once, and give them `CANCEL_TIMEOUT` seconds to clean up.

        Use this for a project's own code, whose cleanup a second cancellation would interrupt.
        """
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=CANCEL_TIMEOUT)
