"""Waits for conditions in other processes and threads, which offer no event to wait for."""

import asyncio
import inspect
import textwrap
import time
from collections.abc import Callable
from contextlib import suppress

DEADLINE = 120.0
"""Seconds to wait for anything that must happen.

A wait ends as soon as it succeeds, so a generous deadline doesn't slow down a passing test.
"""
PROMPTLY = 20.0
"""Seconds to wait for something that a 30-second timeout would otherwise bring about.

With `DEADLINE`, such a test would pass even if only the timeout worked. If the timeout is a
setting, prefer to make it longer than `DEADLINE`.
"""
_SHORTEST, _LONGEST = 0.02, 0.1


def eventually[T](
    condition: Callable[[], T], *, within: float = DEADLINE, pause: float | None = None
) -> T:
    """Call `condition` repeatedly until it returns a true value, and return that value.

    A failed assertion in the condition counts as false. After `within` seconds, this raises an
    `AssertionError` that shows the condition, its last result and the logs of the running nodes.

    By default, the pause between calls grows from 0.02 to 0.1 seconds. Most conditions send a
    request to a node, and polling too often would slow that node down.
    """
    began = time.monotonic()
    while True:
        failure = None
        try:
            if value := condition():
                return value
        except AssertionError as error:
            failure = error
        waited = time.monotonic() - began
        if waited >= within:
            result = f"failed with: {failure}" if failure else f"returned {value!r}."
            raise expired(f"{_describe(condition)}\nThe last attempt {result}", within) from failure
        time.sleep(min(max(_SHORTEST, waited / 10), _LONGEST) if pause is None else pause)


async def until(condition: Callable[[], object], seconds: float = DEADLINE) -> None:
    """Poll until the condition is met, and let other tasks run in the meantime."""
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began >= seconds:
            raise expired(_describe(condition), seconds)
        await asyncio.sleep(0.001)


def expired(awaited: str, seconds: float) -> AssertionError:
    """Return the error for a wait that has run out, with the end of each running node's log."""
    # Imported here, because that module imports this one.
    from tests.support.nodes.node_process import NodeProcess

    error = AssertionError(f"Waited {seconds:g} seconds in vain for {awaited}")
    for node in list(NodeProcess.running.values()):
        with suppress(OSError):
            error.add_note(f"\nThe end of {node.output}:\n{node.tail()}")
    return error


def _describe(condition: Callable[[], object]) -> str:
    try:
        return f"this condition:\n{textwrap.dedent(inspect.getsource(condition))}"
    except OSError, TypeError:
        return repr(condition)
