"""Limits and timeouts for incoming and outgoing WebSockets, and the shared read budget.

In each iteration, the event loop reads once from every socket that has data, and parses everything
that it has read. An HTTP request needs several iterations, so large reads would slow it down.
Busy connections therefore share one budget of bytes per iteration, so that several of them cause no
more delay than a single one. However, each connection may always read `MIN_READ_BYTES` bytes. The
budget applies to outgoing connections to peers, and to incoming ones under gossipnode's own uvicorn
server.
"""

import asyncio
from typing import Final
from weakref import WeakSet

from gossip.core.limits import Limits
from gossip.core.trust.admission_rules import Admission
from gossip.logs.logger import ThrottledWarnings

PATH: Final = "/ws"
"""The URL path at which a node accepts connections from peers."""
NOT_A_LINK: Final = "gossip.not_a_link"
"""Marks the ASGI messages that the Django project's own consumers send.

Their clients aren't peers and don't authenticate as such, so `UNPROVEN_LIMIT` doesn't apply.
"""
MESSAGE_LIMIT: Final = Limits().frame_accepted_plain
"""The highest size limit for an incoming WebSocket message, in bytes. See `message_limit`.

It is high because a legacy node sends all its data in one message. The core applies lower limits to
other peers.
"""
UNPROVEN_LIMIT: Final = 4 * Limits().frame_of_stranger
"""The total number of bytes that a peer may send before it has authenticated.

This applies in the admission mode `require`. The peer needs two frames to authenticate. The rest of
the limit is room for frame headers and pings, and lets a slightly oversized frame reach the core,
which then rejects it.
"""
PING_INTERVAL: Final = 20.0
"""Seconds between WebSocket pings. Daphne and external servers use their own settings instead."""
PING_TIMEOUT: Final = 20.0
"""Seconds to wait for a pong before the socket is dropped.

On an outgoing connection to a peer, any received data counts as a pong.
"""
BUDGET: Final = 16_384
"""The bytes per event loop iteration that busy connections share. Each gets at least
`MIN_READ_BYTES`.

That is about 100 short frames.
"""
MIN_READ_BYTES: Final = 2_048
"""The bytes that every connection may read per iteration, even if the budget is used up.

With smaller reads, the overhead of reading would exceed the cost of handling the frames.
"""

_REASON_BYTES: Final = 123
_flooding: Final[WeakSet[BudgetedReads]] = WeakSet()
_warnings: Final = ThrottledWarnings()


def message_limit(admission: Admission) -> int:
    """Return the size limit in bytes for one message on an incoming connection.

    The limit is lower in the admission mode `require`, because only legacy nodes send large
    messages, and that mode doesn't admit them.
    """
    return Limits().frame_accepted if admission is Admission.REQUIRE else MESSAGE_LIMIT


def truncate_reason(reason: str) -> str:
    """Truncate a reason to fit in a close frame, at a character boundary (RFC 6455, 5.5)."""
    return reason.encode()[:_REASON_BYTES].decode(errors="ignore")


class UnprovenInput:
    """Limits how much a peer can send before it authenticates, in the admission mode `require`.

    The core sees only complete frames, so it can't defend against a frame that never ends. This
    class counts raw bytes instead.

    It detects authentication by counting the frames that our node sends. An unauthenticated peer
    receives only one frame (the challenge) on an incoming connection, or two (`join` and `proof`)
    on an outgoing one. Any further frame means that the peer was accepted. A well-behaved peer
    waits to be accepted before it sends other data.
    """

    def __init__(self, admission: Admission, *, dialed: bool = False) -> None:
        self._proven = admission is not Admission.REQUIRE
        self._frames_for_strangers = 2 if dialed else 1
        self._frames_sent = self._bytes_read = 0

    def count_sent(self) -> None:
        """Count a frame that our node sends. Call this before the peer can respond to the frame."""
        self._frames_sent += 1
        self._proven |= self._frames_sent > self._frames_for_strangers

    def remove_limit(self) -> None:
        """Remove the byte limit, for a client of one of the Django project's own consumers."""
        self._proven = True

    def admit(self, nbytes: int) -> bool:
        """Count bytes that were read; return False if the socket must be dropped."""
        self._bytes_read += nbytes
        if self._proven or self._bytes_read <= UNPROVEN_LIMIT:
            return True
        _warnings.warn(
            "stranger_dropped",
            detail=f"Closed a connection that sent more than {UNPROVEN_LIMIT:,} bytes without"
            " authenticating. If it is one of your nodes, check that it has the cluster"
            " key.",
        )
        return False


class BudgetedReads(asyncio.Protocol):
    """A protocol mixin that limits each socket read to the connection's share of `BUDGET`.

    List it as the first base class, and `asyncio.BufferedProtocol` as the last.
    """

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002
        """Return a buffer for the next read, sized to this connection's share of the budget.

        It must be a `memoryview`, because the TLS layer reads into slices of the buffer, and slices
        of a `bytearray` are copies.
        """
        share = BUDGET // len(_flooding) if self in _flooding else 0
        self._read_into = memoryview(bytearray(max(MIN_READ_BYTES, share)))
        return self._read_into

    def buffer_updated(self, nbytes: int) -> None:
        """Pass the bytes that were just read to `data_received`.

        A full buffer suggests that more data is waiting, so the connection gets a share of `BUDGET`
        for its next read.
        """
        if nbytes == len(self._read_into):
            _flooding.add(self)
        else:
            _flooding.discard(self)
        self.data_received(bytes(self._read_into[:nbytes]))

    def connection_lost(self, exc: Exception | None) -> None:
        """Release this connection's share of the read budget."""
        _flooding.discard(self)
        super().connection_lost(exc)
