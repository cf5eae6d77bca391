"""Timers and tasks that are cancelled together."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any


class Schedule:
    """Runs all the background tasks of one fake node, so that they can be cancelled together."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()
        self._failures: list[BaseException] = []
        self._over = False

    def run(self, work: Coroutine[Any, Any, None]) -> None:
        """Start a task, unless the schedule is cancelled."""
        if self._over:
            work.close()
            return
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)

    def after(self, seconds: float, action: Callable[[], None]) -> None:
        """Call the action once, after so many seconds."""
        self.run(_later(seconds, action))

    def every(self, seconds: float, action: Callable[[], None]) -> None:
        """Call the action at this interval, the first time after one interval."""
        self.run(_repeatedly(seconds, action))

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (failure := task.exception()):
            self._failures.append(failure)

    def cancel(self) -> None:
        """Cancel all tasks. If the caller is one of them, it stops at its next `await`."""
        self._over = True
        for task in self._tasks:
            task.cancel()

    async def ended(self) -> None:
        """Wait for the cancelled tasks. Raises the errors of all tasks since the start."""
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._failures:
            raise BaseExceptionGroup("a double failed", self._failures)


async def _later(seconds: float, action: Callable[[], None]) -> None:
    await asyncio.sleep(seconds)
    action()


async def _repeatedly(seconds: float, action: Callable[[], None]) -> None:
    while True:
        await asyncio.sleep(seconds)
        action()
