"""A timeout that does not blame another process for the load of this one."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from math import ceil
from typing import Final

_TICK: Final = 0.05


@asynccontextmanager
async def lag_tolerant_timeout(seconds: float | None) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but one turn of the loop counts for at most 50 ms.

    An answer needs several turns until its caller has it. Under a burst of requests these take
    seconds, although the other process answered at once.
    """
    if seconds is None:
        yield
        return
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def count(left: int) -> None:
        nonlocal timer
        if left > 0:
            timer = loop.call_later(_TICK, count, left - 1)
        else:
            timeout.reschedule(loop.time())

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_later(_TICK, count, ceil(seconds / _TICK) - 1)
        try:
            yield
        finally:
            timer.cancel()
