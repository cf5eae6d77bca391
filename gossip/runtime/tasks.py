"""Helpers for asyncio tasks that must not outlive the node, and for calls that may hang."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from threading import Thread
from typing import Any, TypeVar

from gossip.utils.log import get_logger

END_WITHIN = 0.3
"""Seconds that cancelled tasks have to end. A whole stop may take five."""

CANCEL_EVERY = 0.05
"""Seconds until a task that still runs is cancelled again."""

T = TypeVar("T")

_log = get_logger()


def in_thread(call: Callable[[], T]) -> asyncio.Future[T]:
    """Run a call that may never return, such as one to a database that hangs, in its own thread.

    A process that ends waits for the threads of `asyncio.to_thread` and of pools, but not for this.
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
        except BaseException as error:  # noqa: BLE001  # the caller gets it
            outcome = future.set_exception, error
        # The loop may be closed by now: then nobody waits.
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
    """Log the bug that ended a task for which nobody waits."""
    if not task.cancelled() and (error := task.exception()) is not None:
        _log.error("task_failed", task=task.get_name(), exc_info=error)


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    """Cancel tasks until they have ended.

    Once may not be enough. Before Python 3.12, `asyncio.wait_for` swallows a cancellation that
    comes just as its awaitable is done, and redis-py sends everything through it.
    """
    pending = {task for task in tasks if not task.done()}
    while pending:
        for task in pending:
            task.cancel()
        _, pending = await asyncio.wait(pending, timeout=CANCEL_EVERY)


class Tasks:
    """The running tasks. Keeps a reference to each until it ends."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(report_failure)
        return task

    async def ended(self, within: float) -> None:
        """Return once all tasks have ended, also later ones, or after these seconds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(within):
                while self._tasks:
                    await asyncio.wait(tuple(self._tasks))

    async def stop(self) -> None:
        """Cancel every task and give them `END_WITHIN` seconds to clean up."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=END_WITHIN)
