"""Throttles large writes, batches and messages, so that they do not starve the node.

Validating a megabyte of values is slow, and runs in the node's event loop. Many such requests in
one iteration of the loop would stop the node from responding to its peers.
"""

import asyncio
from dataclasses import dataclass, field
from typing import Final
from weakref import WeakKeyDictionary

from gossip.services import SendRefused, WriteRefused

SMALL_BODY_BYTES: Final = 16_384
"""Bodies of up to this many bytes aren't throttled, as they take only milliseconds to process."""
THROTTLE_TIMEOUT: Final = 3.0
"""How long a large request waits for its turn before it is rejected, in seconds.

This is well below the Python client's default timeout of 10 seconds.
"""
QUEUED_WRITES: Final = 24 * 1_048_576
"""The limit on the total size of the single writes that wait in `pace_write`, in bytes."""


@dataclass
class _WaitingWrites:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    size: int = 0


_locks: Final = WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Lock]()
_writes: Final = WeakKeyDictionary[asyncio.AbstractEventLoop, _WaitingWrites]()


async def pace_write(size: int) -> None:
    """Wait for a turn to validate a single write, whose body of `size` bytes has fully arrived.

    At most one large write proceeds in each iteration of the event loop. A single write is much
    smaller than a batch can be, so it needs neither the pause nor the timeout of `throttle`.
    Raises `WriteRefused` immediately if the queue is full.
    """
    if size <= SMALL_BODY_BYTES:
        return
    waiting = _writes.setdefault(asyncio.get_running_loop(), _WaitingWrites())
    if waiting.size + size > QUEUED_WRITES:
        detail = "Too many large writes are waiting, so nothing was written. Try again later."
        raise WriteRefused("overloaded", detail)
    waiting.size += size
    try:
        async with waiting.lock:
            await asyncio.sleep(0)
    finally:
        waiting.size -= size


async def throttle(size: int, refusal: type[SendRefused | WriteRefused]) -> None:
    """Wait for the caller's turn to process a body of `size` bytes. Raises `refusal` on timeout.

    The caller's turn lasts until it next yields to the event loop. The next caller then waits for
    as long as that turn took, so that these turns use at most half of the loop's time. Bodies of up
    to `SMALL_BODY_BYTES` bytes don't wait.
    """
    if size <= SMALL_BODY_BYTES:
        return
    loop = asyncio.get_running_loop()
    lock = _locks.setdefault(loop, asyncio.Lock())
    try:
        async with asyncio.timeout(THROTTLE_TIMEOUT):
            await lock.acquire()
    except TimeoutError:
        detail = "Too many large requests are waiting, so nothing was written or sent"
        raise refusal("overloaded", detail) from None
    began = loop.time()
    loop.call_soon(lambda: loop.call_later(loop.time() - began, lock.release))
