"""Throttles large batches of writes and of messages, so that they do not starve the node.

Validating a megabyte of values is slow, and happens in the event loop of the node. Many such
requests in one iteration of the loop would keep it from responding to its peers.
"""

import asyncio
from typing import Final
from weakref import WeakKeyDictionary

from gossip.services import SendRefused, WriteRefused

SMALL: Final = 16_384
"""Bytes of a body that is not throttled: milliseconds of work at worst."""
THROTTLE_TIMEOUT: Final = 3.0
"""Seconds that a request may be delayed: well below the timeouts of clients."""

_locks: Final = WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Lock]()


async def throttle(size: int, refusal: type[SendRefused | WriteRefused]) -> None:
    """Wait until the caller may work on a body of this size. Raises `refusal`.

    The caller's turn lasts until its next `await`. The next caller then waits as long as that work
    took, so that large bodies get at most half of the event loop.
    """
    if size <= SMALL:
        return
    loop = asyncio.get_running_loop()
    lock = _locks.setdefault(loop, asyncio.Lock())
    try:
        async with asyncio.timeout(THROTTLE_TIMEOUT):
            await lock.acquire()
    except TimeoutError:
        detail = "too many large requests wait: nothing was written or sent, try again later"
        raise refusal("overloaded", detail) from None
    began = loop.time()
    loop.call_soon(lambda: loop.call_later(loop.time() - began, lock.release))
