"""Waits for conditions in other processes and threads, which offer no event to wait for."""

import asyncio
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

_SHORTEST, _LONGEST = 0.02, 0.1


def eventually(
    condition: Callable[[], T], *, within: float = 30.0, pause: float | None = None
) -> T:
    """Call `condition` repeatedly until it returns a true value, and return that value.

    A failed assertion in the condition counts as false. After `within` seconds, this re-raises the
    last attempt's failure, or raises a new `AssertionError`. A generous timeout doesn't slow down a
    passing test.

    By default, the pause between calls grows from 0.02 to 0.1 seconds. Most conditions send a
    request to a node, and polling too often would slow that node down.
    """
    began = time.monotonic()
    while True:
        failure: AssertionError | None = None
        try:
            if value := condition():
                return value
        except AssertionError as error:
            failure = error
        waited = time.monotonic() - began
        if waited >= within:
            raise failure or AssertionError(f"not so within {within:g} seconds")
        time.sleep(min(max(_SHORTEST, waited / 10), _LONGEST) if pause is None else pause)


async def until(condition: Callable[[], object], seconds: float = 20.0) -> None:
    """Poll until the condition is met, and let other tasks run in the meantime."""
    async with asyncio.timeout(seconds):
        while not condition():
            await asyncio.sleep(0.002)
