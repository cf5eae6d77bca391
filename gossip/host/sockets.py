"""The accepted sockets of `rungossip`: how many there may be, and how long each may wait."""

import asyncio
from time import monotonic
from typing import Final

from gossip.utils.rare_warnings import ThrottledWarnings

LINKS: Final = 0.4
"""The part of the sockets that may be WebSockets. The rest is left to clients, whatever peers do.
Of 3,000 that is more than `Limits.links`, so the node itself decides which link to close."""
IDLE_ENOUGH: Final = 30.0
"""Seconds without a request after which a full server closes a socket to accept another."""
READS: Final = 8 * 1_048_576
"""Bytes that all sockets may read in one turn of the event loop, before any request sees them."""
LONGEST_READ: Final = 262_144
"""As in asyncio."""
BLOCKED: Final = 128
"""Answers that may wait for their clients to read. Each holds a value or two."""


class Socket:
    """One connection, from its accept to its close, whatever is spoken on it."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        self._deadline: asyncio.TimerHandle | None = None

    def set_deadline(self, seconds: float) -> None:
        """Drop the connection after this time. A deadline that is set already stays as it is."""
        if self._deadline is None:
            self._deadline = asyncio.get_running_loop().call_later(seconds, self.transport.abort)

    def clear_deadline(self) -> None:
        """Keep the connection."""
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None


class Sockets:
    """All open sockets of one server."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._open: set[Socket] = set()
        self._links: set[Socket] = set()
        self._idle_since: dict[Socket, float] = {}
        """The sockets between two requests, oldest first."""
        self._blocked: dict[Socket, None] = {}
        """The sockets whose answer waits for the client, longest first."""
        self._buffer = memoryview(bytearray(LONGEST_READ))
        self._warnings = ThrottledWarnings()

    def admit(self, socket: Socket) -> bool:
        """Count a new socket; return False if there is no room for it."""
        if len(self._open) >= self._limit and not self._close_idle():
            return self._refuse()
        self._open.add(socket)
        return True

    def admit_link(self, socket: Socket) -> bool:
        """Count a socket as a WebSocket; return False if there is no room for another."""
        if len(self._links) >= self._limit * LINKS:
            return self._refuse()
        self._links.add(socket)
        return True

    def mark_idle(self, socket: Socket) -> None:
        """Note that a socket waits for its next request."""
        self._idle_since[socket] = monotonic()

    def mark_busy(self, socket: Socket) -> None:
        """Note that a request has begun."""
        self._idle_since.pop(socket, None)

    def read_buffer(self) -> memoryview:
        """Return where a socket reads its share of `READS` to. The next socket overwrites it."""
        return self._buffer[: READS // max(1, len(self._open))]

    def mark_blocked(self, socket: Socket) -> None:
        """Note that an answer waits. Of too many, drop the one that has waited longest."""
        self._blocked[socket] = None
        if len(self._blocked) > BLOCKED:
            longest = next(iter(self._blocked))
            self.remove(longest)
            longest.transport.abort()
            self.warn("slow_readers_dropped", waiting=BLOCKED)

    def mark_flowing(self, socket: Socket) -> None:
        """Note that the client has read what waited for it."""
        self._blocked.pop(socket, None)

    def remove(self, socket: Socket) -> None:
        """Forget a closed socket."""
        socket.clear_deadline()
        self._open.discard(socket)
        self._links.discard(socket)
        self._blocked.pop(socket, None)
        self._idle_since.pop(socket, None)

    def warn(self, event: str, **details: object) -> None:
        """Log a warning about clients, unless one of its kind was logged lately."""
        self._warnings.warn(event, **details)

    def _close_idle(self) -> bool:
        oldest = next(iter(self._idle_since), None)
        if oldest is None or monotonic() - self._idle_since[oldest] < IDLE_ENOUGH:
            return False
        self.remove(oldest)
        oldest.transport.abort()
        return True

    def _refuse(self) -> bool:
        self.warn("sockets_refused", held=len(self._open), websockets=len(self._links))
        return False
