import asyncio
import socket
from contextlib import ExitStack

import pytest

from gossip.core.trust.admission_rules import Admission
from gossip.runtime.websocket import (
    BUDGET,
    UNPROVEN_LIMIT,
    BudgetedReads,
    UnprovenInput,
    truncate_reason,
)
from tests.support.core.core_handshake import ACCEPTOR, DIALER, Meeting, rules


@pytest.mark.parametrize(
    ("reason", "sent"),
    [
        ("x" * 123, "x" * 123),
        ("x" * 124, "x" * 123),
        # The two-byte character would cross the limit, so it is dropped entirely.
        ("x" * 122 + "é", "x" * 122),
    ],
)
def test_close_reason_is_truncated_to_123_bytes_at_character_boundary(
    reason: str, sent: str
) -> None:
    assert truncate_reason(reason) == sent


def test_unauthenticated_peer_is_limited_in_total_bytes() -> None:
    unproven = UnprovenInput(Admission.REQUIRE)
    assert [unproven.admit(size) for size in (UNPROVEN_LIMIT - 1, 1, 1)] == [True, True, False]


@pytest.mark.parametrize("end", [ACCEPTOR, DIALER])
@pytest.mark.parametrize("proves", [False, True])
def test_input_limit_is_lifted_only_after_peer_authenticates(end: str, proves: bool) -> None:
    """Unless `proves` is set, the peer's proof is replaced by two copies of its previous frame."""
    proof = 2 if end == ACCEPTOR else 3
    seen: list[bytes] = []

    def between(number: int, frame: bytes) -> list[bytes]:
        seen.append(frame)
        return [frame] if proves or number != proof else [seen[proof - 2]] * 2

    meeting = Meeting(rules(), rules(), between=between)
    if not proves:
        meeting.wait(10)
    unproven = UnprovenInput(Admission.REQUIRE, dialed=end == DIALER)
    for sender, _ in meeting.frames:
        if sender == end:
            unproven.count_sent()
    assert unproven.admit(UNPROVEN_LIMIT + 1) == proves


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
