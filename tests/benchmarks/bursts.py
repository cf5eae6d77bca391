"""Sends numbered messages as fast as a node accepts them, and records what listeners receive."""

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field

import msgspec

from gossip.services import LIMITS
from tests.benchmarks.http import Connection
from tests.benchmarks.streams import Stream, following, posting

PATH = "/gossip/messages"
PAUSE = 0.01
"""Seconds to wait after a 429 response. This imitates a client that ignores `Retry-After`."""


class _Numbered(msgspec.Struct):
    value: tuple[int, msgspec.Raw]


_decode = msgspec.json.Decoder(_Numbered).decode


@dataclass
class Heard:
    """The message numbers and other events that one listener received."""

    numbers: list[int] = field(default_factory=list)
    others: list[bytes] = field(default_factory=list)
    """Events that aren't messages, such as `gap` and `end`."""


@dataclass
class Outcome:
    """The result of a flood: what arrived, the number of 429 responses, and the duration."""

    heard: list[Heard]
    refusals: int = 0
    seconds: float = 0.0


async def flood(
    sender: int,
    receivers: Sequence[int],
    count: int,
    *,
    size: int,
    begun: Callable[[], object] = lambda: None,
    within: float = 60.0,
) -> Outcome:
    """Send `count` messages of `size` bytes, and wait until each receiver has the last one.

    `sender` and `receivers` are the ports of nodes. `begun` is called when all the listeners are
    connected, before the first message is sent.
    """
    outcome = Outcome([Heard() for _ in receivers])
    async with asyncio.timeout(within), AsyncExitStack() as stack:
        streams = [await stack.enter_async_context(following(port, PATH)) for port in receivers]
        begun()
        began = time.perf_counter()
        async with asyncio.TaskGroup() as group:
            for stream, heard in zip(streams, outcome.heard, strict=True):
                group.create_task(_listen(stream, heard, count - 1))
            outcome.refusals = await _send(sender, count, size)
        outcome.seconds = time.perf_counter() - began
    return outcome


async def _send(port: int, count: int, size: int) -> int:
    """Send the messages in batches, and return the number of 429 responses."""
    step = min(LIMITS.batch_keys, LIMITS.batch_bytes // (size + 100))
    filling, refusals = "x" * size, 0
    connection = await Connection.open(port)
    try:
        for first in range(0, count, step):
            numbers = range(first, min(count, first + step))
            messages = [{"topic": "flood", "value": (number, filling)} for number in numbers]
            request = posting(PATH, {"messages": messages})
            while (answer := await connection.ask(request)).status == 429:
                refusals += 1
                await asyncio.sleep(PAUSE)
            assert answer.status == 202, answer
    finally:
        connection.close()
    return refusals


async def _listen(stream: Stream, heard: Heard, last: int) -> None:
    while heard.numbers[-1:] != [last]:
        for kind, data in await stream.events():
            if kind == b"message":
                heard.numbers.append(_decode(data).value[0])
            else:
                heard.others.append(b"%b %b" % (kind, data))
            if kind == b"end":
                return
