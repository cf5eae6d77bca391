"""The thread in which an in-memory node runs."""

import asyncio
import threading
from collections.abc import Coroutine
from typing import Any, Self

from gossip.runtime.timers import monotonic


class _RealTimeLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock keeps running while a test freezes time."""

    def time(self) -> float:
        return monotonic()


class BackgroundLoop:
    """An event loop that runs in a thread of its own for as long as the context lasts."""

    def __init__(self) -> None:
        # Passing `loop_factory` stops the runner from replacing the current thread's event loop.
        self._runner = asyncio.Runner(loop_factory=_RealTimeLoop)
        self._loop = self._runner.get_loop()
        self._thread = threading.Thread(target=self._run_loop, name="gossip-testing", daemon=True)

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run this coroutine in the loop and return its result. Call it from another thread."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()

    def _run_loop(self) -> None:
        # The runner's exit cancels all tasks and closes the loop, which only this thread may do.
        with self._runner:
            self._loop.run_forever()
