"""uvicorn's protocols, with the bounds that it has no option for.

httptools is the parser that makes a request cheap, but uvicorn gives it every byte that arrives. So
a head may have any size, and pipelined requests pile up. `HttpProtocol` stands in front: it passes
on one head, line or body at a time, counts, and holds the next request back until the last one has
its response. Only the parser decides what is valid and where a request ends.

The classes override methods of asyncio's protocols and callbacks of httptools, and nothing else.
"""

import asyncio
import json
import re
import ssl
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from io import BytesIO
from time import monotonic
from typing import Any, Final

from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from gossip.core.members.admission_rules import Admission
from gossip.runtime.websocket import BudgetedReads, UnprovenInput
from gossip.transport.tls import FollowedTls
from gossip.utils.log import ThrottledWarnings

LINKS: Final = 0.4
"""The fraction of the sockets that may be WebSockets, so that clients keep the rest whatever peers
do. At the default of 3,000 sockets it allows more than `Limits.links`, so the node itself decides
which link to close."""
IDLE_ENOUGH: Final = 30.0
"""Seconds without a request after which a full server closes a socket to accept another."""
READS: Final = 8 * 1_048_576
"""Bytes that all sockets may read in one event loop iteration, before any request sees them."""
LONGEST_READ: Final = 262_144
"""The most bytes of one read, as in asyncio."""
MAX_BLOCKED: Final = 128
"""Responses that may wait for their clients to read. Each holds a value or two."""
REQUEST_TIMEOUT: Final = 30.0
"""Seconds to send a whole request, or a handshake. Only `PROGRESS` extends them."""
PROGRESS: Final = 65_536
"""Bytes of a body after which these seconds begin anew. A line of 20 kbit/s is fast enough."""
CLOSE_TIMEOUT: Final = 2.0
"""Seconds that a client has to read our last bytes before a close."""
HEAD_LIMIT: Final = 16_384
"""Bytes of a request's URL and headers."""
HEADERS_LIMIT: Final = 500
"""Headers of a request."""
UNSENT_LIMIT: Final = 16_384
"""Bytes that may wait for room in the kernel before a response has to wait too."""
PONGS_LIMIT: Final = 16_384
"""Bytes of pongs that may wait for a peer. An honest one sends a ping in 20 seconds."""

_SHORT_HEAD: Final = re.compile(rb"(?:[^\r\n]+\r\n){1,100}\r\n")
"""A whole head with fewer lines than `HEADERS_LIMIT`."""
_OTHER_UPGRADE: Final = re.compile(rb"upgrade:(?!\s*websocket\s*$)", re.IGNORECASE)
"""`curl --http2` and Java's client offer `Upgrade: h2c`. httptools then skips the body, although
uvicorn declines the offer. So the parser never sees this line."""


class Socket:
    """One connection, from its accept to its close, whatever its protocol."""

    def __init__(self, transport: asyncio.Transport, admission: Admission) -> None:
        self.transport = transport
        self.unproven = UnprovenInput(admission)
        self._deadline: asyncio.TimerHandle | None = None

    def set_deadline(self, seconds: float, drop: Callable[[], None] | None = None) -> None:
        """Drop the connection after this time. A deadline that is set already stays as it is."""
        if self._deadline is None:
            loop = asyncio.get_running_loop()
            self._deadline = loop.call_later(seconds, drop or self.transport.abort)

    def clear_deadline(self) -> None:
        """Keep the connection."""
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None


class Sockets:
    """All open sockets of one server."""

    def __init__(self, limit: int, admission: Admission) -> None:
        self.admission = admission
        self._limit = limit
        self._open: set[Socket] = set()
        self._links: set[Socket] = set()
        self._idle_since: dict[Socket, float] = {}
        """The sockets between two requests, oldest first."""
        self._blocked: dict[Socket, None] = {}
        """The sockets whose response waits for the client, longest first."""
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
        """Note that a response waits. Of too many, drop the one that has waited longest."""
        self._blocked[socket] = None
        if len(self._blocked) > MAX_BLOCKED:
            longest = next(iter(self._blocked))
            self.remove(longest)
            longest.transport.abort()
            self.warn("slow_readers_dropped", waiting=MAX_BLOCKED)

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


class HttpProtocol(HttpToolsProtocol, asyncio.BufferedProtocol):
    """One connection until it closes or becomes a WebSocket. Scopes have it in their `state`."""

    def __init__(self, sockets: Sockets, tls: FollowedTls | None, **options: Any) -> None:
        self._state = {"connection": self}
        super().__init__(**options | {"app_state": self._state})
        self.sockets = sockets
        self.in_body = False
        """Whether the head of a request has arrived, but not yet the end of its body."""
        self.answered = False
        """Whether the response to the current request has begun."""
        self.streams_events = False
        """Whether the response is a stream of events. These have a bound of their own."""
        self._tls = tls
        self._serving = False
        self._responding = False
        self._unread = b""
        self._head_size = self._head_lines = self._body_left = self._progress = 0

    def connection_made(self, transport: Any) -> None:
        """Count the socket and start its deadline, before any TLS handshake."""
        self.socket = Socket(transport, self.sockets.admission)
        if not self.sockets.admit(self.socket):
            transport.abort()
            return
        self.socket.set_deadline(REQUEST_TIMEOUT, self._time_out)
        if self._tls is None:
            self._serve(transport)
        else:
            transport.pause_reading()
            self._handshake = asyncio.create_task(self._serve_tls(transport, self._tls.context))

    async def _serve_tls(self, plain: asyncio.Transport, tls: ssl.SSLContext) -> None:
        # With uvicorn's own option, we would not learn of a socket until its handshake has ended.
        secure = None
        with suppress(OSError):
            secure = await asyncio.get_running_loop().start_tls(plain, self, tls, server_side=True)
        if secure is None or plain.is_closing():
            self.connection_lost(None)
        else:
            self._serve(secure)

    def _serve(self, transport: asyncio.Transport) -> None:
        self._transport, self._serving = transport, True
        transport.set_write_buffer_limits(UNSENT_LIMIT)
        super().connection_made(transport)
        self._feed()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002
        """Free the socket's place and the connection, however it has ended."""
        self.sockets.remove(self.socket)
        # Without this cycle, the buffers are freed at once and not by the garbage collector.
        self._state.clear()
        if self._serving:
            # After an error, such as a reset, uvicorn would leave its keep-alive timer running,
            # which holds the connection for ten minutes.
            super().connection_lost(None)

    def pause_writing(self) -> None:
        """Count the response among those that wait."""
        super().pause_writing()
        if not self.streams_events:
            self.sockets.mark_blocked(self.socket)

    def resume_writing(self) -> None:
        """Let the response go on."""
        self.sockets.mark_flowing(self.socket)
        super().resume_writing()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002
        """Return where to read to."""
        self._read_into = self.sockets.read_buffer()
        return self._read_into

    def buffer_updated(self, nbytes: int) -> None:
        """Pass on a copy of what was read."""
        self.data_received(bytes(self._read_into[:nbytes]))

    def data_received(self, data: bytes) -> None:
        """Pass on what belongs to the current request, and keep the rest."""
        self.sockets.mark_busy(self.socket)
        self._unread += data
        if self._serving:
            self._feed()

    def on_response_sent(self) -> None:
        """Go on to the next request. The application calls this when it has ended."""
        self._responding = False
        if self._transport.is_closing():
            return
        if self._unread:
            self._transport.resume_reading()
            self._feed()
        else:
            self.sockets.mark_idle(self.socket)

    def _feed(self) -> None:
        data, self._unread = self._unread, b""
        unread = BytesIO(data)
        while self.in_body or not self._responding:
            size = self._body_left if self.in_body else self._plain_head(data, unread.tell())
            piece = unread.read(size) if size > 0 else unread.readline()
            if not self.in_body and self._refuse_if_too_large(piece):
                return
            if not piece or not (self.in_body or piece.endswith(b"\n")):
                self._unread = piece
                if piece or self.in_body or self._head_size:
                    self.socket.set_deadline(REQUEST_TIMEOUT, self._time_out)
                return
            self._parse(piece)
            if self._transport.is_closing():
                return
        self._unread = unread.read()
        if len(self._unread) > HEAD_LIMIT and self._transport.get_protocol() is self:
            self._transport.pause_reading()

    def _plain_head(self, data: bytes, start: int) -> int:
        """Return the size of a whole head at `start` whose lines need no checks; otherwise 0."""
        found = None if self._head_size else _SHORT_HEAD.match(data, start, start + HEAD_LIMIT)
        return 0 if found is None or b"upgrade" in found[0].lower() else len(found[0])

    def _parse(self, piece: bytes) -> None:
        self._head_size += len(piece)
        if self.in_body:
            super().data_received(piece)
            if self._head_size > HEAD_LIMIT:
                # These bytes are no body: they are trailers, or extensions of a chunk.
                self._transport.close()
        elif not _OTHER_UPGRADE.match(piece):
            self._head_lines += 1
            super().data_received(piece)
            if self._transport.is_closing() and not self._responding:
                self.sockets.warn(
                    "not_http",
                    by=(self._transport.get_extra_info("peername") or "?")[0],
                    remedy="speak HTTP/1.1 to this port; for TLS, see GOSSIP_TLS_CERT_FILE",
                )

    def _refuse_if_too_large(self, line: bytes) -> bool:
        """Refuse the request if its head is over a limit with this line."""
        if self._head_size + len(line) <= HEAD_LIMIT and self._head_lines <= 1 + HEADERS_LIMIT:
            return False
        self._send_refusal(HTTPStatus(431 if self._head_size else 414))
        # Closing at once would reset a client that still sends, and it might lose the response.
        self._responding = True
        self.socket.clear_deadline()
        self.socket.set_deadline(CLOSE_TIMEOUT)
        return True

    def _time_out(self) -> None:
        if self.in_body and not (self.answered or self._transport.is_closing()):
            self.sockets.warn(
                "slow_upload_dropped",
                detail=f"fewer than {PROGRESS} bytes arrived in {REQUEST_TIMEOUT:g} seconds",
            )
            self._send_refusal(HTTPStatus.REQUEST_TIMEOUT)
        self.socket.transport.abort()

    def _send_refusal(self, status: HTTPStatus) -> None:
        body = json.dumps({"success": False, "message": status.phrase})
        self._transport.write(
            f"HTTP/1.1 {status.value} {status.phrase}\r\ncontent-type: application/json\r\n"
            f"content-length: {len(body)}\r\nconnection: close\r\n\r\n{body}".encode()
        )

    def on_header(self, name: bytes, value: bytes) -> None:
        """Note the size of the body. Drop a trailer, which uvicorn would pass off as a header."""
        if not self.in_body:
            if name.lower() == b"content-length":
                self._body_left = int(value)
            super().on_header(name, value)

    def on_headers_complete(self) -> None:
        """Note that the application starts."""
        super().on_headers_complete()
        self.in_body = self._responding = True
        self.answered = False
        self._head_size = self._progress = 0

    def on_body(self, body: bytes) -> None:
        """Count a part of the body."""
        self._body_left -= len(body)
        self._head_size = 0
        self._progress += len(body)
        # The rest of a refused body has no bound on its size, so it gains no time.
        if self._progress >= PROGRESS and not self.answered:
            self._progress = 0
            self.socket.clear_deadline()
            self.socket.set_deadline(REQUEST_TIMEOUT, self._time_out)
        super().on_body(body)

    def on_message_complete(self) -> None:
        """Note that the request has arrived in time."""
        self.in_body = False
        self._head_size = self._head_lines = self._body_left = 0
        self.socket.clear_deadline()
        super().on_message_complete()


class WebSocketProtocol(BudgetedReads, WebSocketsSansIOProtocol, asyncio.BufferedProtocol):
    """What an `HttpProtocol` becomes by an upgrade."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        http: HttpProtocol = options["app_state"]["connection"]
        self._sockets, self._socket = http.sockets, http.socket
        self._pongs = 0

    def connection_made(self, transport: Any) -> None:
        """Start a deadline: uvicorn leaves a handshake unanswered if it cannot read it."""
        self._transport: asyncio.Transport = transport
        # A link has asyncio's own limits, and the node's bounds.
        self._transport.set_write_buffer_limits()
        self._sockets.mark_flowing(self._socket)
        self._socket.set_deadline(REQUEST_TIMEOUT)
        super().connection_made(transport)

    def buffer_updated(self, nbytes: int) -> None:
        """Pass on what was read, unless a stranger sends too much.

        Also drop a peer that pings but does not read: its pongs pile up.
        """
        if not self._socket.unproven.admit(nbytes):
            self._socket.transport.abort()
            return
        waiting = self._transport.get_write_buffer_size()
        super().buffer_updated(nbytes)
        if self._transport.is_closing():
            return
        added = self._transport.get_write_buffer_size() - waiting
        self._pongs = self._pongs + added if waiting else 0
        if self._pongs > PONGS_LIMIT:
            self._socket.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """Free the socket's place."""
        self._sockets.remove(self._socket)
        super().connection_lost(exc)
