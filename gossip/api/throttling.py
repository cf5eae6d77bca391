"""Throttles large batches of writes and of messages, so that they do not starve the node.

Validating a megabyte of values is slow, and runs in the node's event loop. Many such requests in
one iteration of the loop would stop the node from responding to its peers.
"""

import asyncio
from typing import Final
from weakref import WeakKeyDictionary

from gossip.services import SendRefused, WriteRefused

SMALL: Final = 16_384
"""Bodies of up to this many bytes aren't throttled, as they take only milliseconds to process."""
THROTTLE_TIMEOUT: Final = 3.0
"""How long a large request waits for its turn before it is rejected, in seconds.

This is well below the Python client's default timeout of 10 seconds.
"""

_locks: Final = WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Lock]()


async def throttle(size: int, refusal: type[SendRefused | WriteRefused]) -> None:
    """Wait for the caller's turn to process a body of `size` bytes. Raises `refusal` on timeout.

    The caller's turn lasts until it next yields to the event loop. The next caller then waits for
    as long as that turn took, so that these turns use at most half of the loop's time. Bodies of up
    to `SMALL` bytes don't wait.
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
