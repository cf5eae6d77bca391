"""Flooding connections share one budget of bytes to read per event loop iteration."""

import asyncio
import socket
from contextlib import ExitStack

import pytest

from gossip.runtime.websocket import BUDGET, BudgetedReads

STREAM = bytes(range(256)) * 256


class Reader(BudgetedReads, asyncio.BufferedProtocol):
    def __init__(self) -> None:
        self.reads: list[bytes] = []
        self.closed = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        self.reads.append(data)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self.closed.set()


async def flooded(links: int) -> list[Reader]:
    """Send `STREAM` over this many connections at once, and return their finished readers."""
    loop, readers = asyncio.get_running_loop(), [Reader() for _ in range(links)]
    with ExitStack() as senders:
        ends = []
        for reader in readers:
            ours, theirs = socket.socketpair()
            await loop.create_connection(lambda reader=reader: reader, sock=ours)  # type: ignore[misc]
            ends.append(senders.enter_context(theirs))
        for end in ends:
            end.sendall(STREAM)
    for reader in readers:
        await reader.closed.wait()
    return readers


@pytest.mark.parametrize("links", [8, 4, 1])
async def test_flooding_connections_share_read_budget_without_losing_data(links: int) -> None:
    readers = await flooded(links)
    assert {b"".join(reader.reads) for reader in readers} == {STREAM}
    turns = zip(*(reader.reads[:-1] for reader in readers), strict=True)
    assert max(sum(map(len, turn)) for turn in turns) == BUDGET
