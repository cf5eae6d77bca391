"""Lets a test reach a timeout without shortening it.

A short timeout also expires at the wrong moment if the machine is slow or the process is paused.
Leave the timeout long instead, wait until the code has started its timer, and advance the clock.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass


@dataclass
class _Clock:
    real: Callable[[], float]
    skipped: float = 0.0

    def __call__(self) -> float:
        return self.real() + self.skipped


def advance_clock(seconds: float) -> None:
    """Move the running event loop's clock forward. Timers that are now due fire at the next wait.

    This affects everything that asyncio schedules, including the test's own `asyncio.timeout()`.
    It doesn't affect `time.monotonic()`, `until()` or other tests, which have their own loops.
    """
    loop = asyncio.get_running_loop()
    clock = loop.time if isinstance(loop.time, _Clock) else _Clock(loop.time)
    clock.skipped += seconds
    loop.time = clock
