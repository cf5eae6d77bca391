"""Subclasses of uvicorn's protocols that add limits for which uvicorn has no options.

uvicorn parses requests quickly with httptools, but passes that parser every byte that arrives. As a
result, pipelined requests pile up, and uvicorn checks the size of a request's *head* (its request
line and headers) only after parsing. `HttpProtocol` feeds the parser one head, line or body at a
time, counts the bytes, and holds back the next request until the previous one has been answered.
The parser alone decides what is valid and where a request ends.

These classes override only methods of asyncio's protocols and callbacks of httptools.
"""

import asyncio
import re
import ssl
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from http import HTTPStatus
from io import BytesIO
from time import monotonic
from typing import Any, Final

from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from gossip.core.trust.admission_rules import Admission
from gossip.logs.logger import ThrottledWarnings
from gossip.runtime.websocket import BudgetedReads, UnprovenInput
from gossip.texts.http_errors import error_json
from gossip.transport.tls import FollowedTls
from gossip.utils.client_identity import Connection
from gossip.utils.socket_owner import OtherEnd

MAX_LINK_FRACTION: Final = 0.4
"""The fraction of the sockets that may be WebSockets. The rest is reserved for HTTP clients.

By default, this allows 1,200 WebSockets, which is more than the node's own limit on peer
connections (`Limits.links`). The node can therefore choose which peer to disconnect before the
server has to refuse one.
"""
IDLE_ENOUGH: Final = 30.0
"""Seconds that a socket must be idle before a full server may close it to accept another."""
READ_BUDGET: Final = 8 * 1_048_576
"""How many bytes all HTTP sockets together may read in one iteration of the event loop."""
MAX_READ_BYTES: Final = 262_144
"""The maximum number of bytes in one read, which is the same as asyncio's."""
MAX_BLOCKED: Final = 128
"""How many responses may be waiting for slow clients to read them, excluding event streams.

This limits memory use, because each waiting response holds on to the data that it is sending.
"""
REQUEST_TIMEOUT: Final = 30.0
"""Seconds that a client has to send a whole request or handshake. See also `PROGRESS_BYTES`."""
PROGRESS_BYTES: Final = 65_536
"""`REQUEST_TIMEOUT` restarts each time this many bytes of a request body have arrived.

An upload as slow as 20 kbit/s therefore doesn't time out, unless the response has already begun.
"""
CLOSE_TIMEOUT: Final = 2.0
"""Seconds before we drop a socket after closing its WebSocket or rejecting it with 414 or 431."""
HEAD_LIMIT: Final = 16_384
"""The maximum total size in bytes of a request's URL and headers."""
HEADERS_LIMIT: Final = 500
"""The maximum number of headers in a request."""
UNSENT_LIMIT: Final = 16_384
"""How many unsent bytes a socket may buffer before writing the response is paused."""
PONGS_LIMIT: Final = 16_384
"""How many bytes of pongs may wait to be sent to a peer before its connection is dropped.

A normal peer stays far below this limit, because it pings only every 20 seconds.
"""

_SHORT_HEAD: Final = re.compile(rb"(?:[^\r\n]+\r\n){1,100}\r\n")
"""Matches a complete request line and headers, with fewer lines than `HEADERS_LIMIT`."""
_OTHER_UPGRADE: Final = re.compile(rb"upgrade:(?!\s*websocket\s*$)", re.IGNORECASE)
"""Matches an `Upgrade` header for anything but WebSocket, which we hide from the parser.

`curl --http2` and Java's client send `Upgrade: h2c`. httptools would then skip the request body,
even though uvicorn declines the upgrade.
"""


class Socket:
    """The state of one accepted connection, which is kept if it upgrades from HTTP to WebSocket."""

    def __init__(self, transport: asyncio.Transport, admission: Admission) -> None:
        self.transport = transport
        self.unproven = UnprovenInput(admission)
        self._deadline: asyncio.TimerHandle | None = None

    def set_deadline(self, seconds: float, drop: Callable[[], None] | None = None) -> None:
        """Drop the connection after this many seconds, unless a deadline is already set."""
        if self._deadline is None:
            loop = asyncio.get_running_loop()
            self._deadline = loop.call_later(seconds, drop or self.transport.abort)

    def clear_deadline(self) -> None:
        """Cancel the deadline, so that the connection stays open."""
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None


class Sockets:
    """Tracks the open sockets of one server, and enforces the limits on their number."""

    def __init__(self, limit: int, admission: Admission) -> None:
        self.admission = admission
        self._limit = limit
        self._open: set[Socket] = set()
        self._links: set[Socket] = set()
        self._idle_since: dict[Socket, float] = {}
        """The time at which each idle keep-alive socket became idle, oldest first."""
        self._blocked: dict[Socket, None] = {}
        """The sockets whose response is waiting for the client to read, longest wait first."""
        self._buffer = memoryview(bytearray(MAX_READ_BYTES))
        self._warnings = ThrottledWarnings()

    def admit(self, socket: Socket) -> bool:
        """Count a new socket; return False if there is no room for it."""
        if len(self._open) >= self._limit and not self._close_idle():
            return self._refuse()
        self._open.add(socket)
        return True

    def admit_link(self, socket: Socket) -> bool:
        """Count a socket as a WebSocket; return False if there is no room for another."""
        if len(self._links) >= self._limit * MAX_LINK_FRACTION:
            return self._refuse()
        self._links.add(socket)
        return True

    def mark_idle(self, socket: Socket) -> None:
        """Record that a socket is idle, waiting for its next request."""
        self._idle_since[socket] = monotonic()

    def mark_busy(self, socket: Socket) -> None:
        """Record that a socket is no longer idle, because a request has started."""
        self._idle_since.pop(socket, None)

    def read_buffer(self) -> memoryview:
        """Return a read buffer of at most `READ_BUDGET` bytes divided by the number of open
        sockets.

        All sockets reuse the same memory.
        """
        return self._buffer[: READ_BUDGET // max(1, len(self._open))]

    def mark_blocked(self, socket: Socket) -> None:
        """Record that a client isn't reading. Above `MAX_BLOCKED`, drop the longest-waiting one."""
        self._blocked[socket] = None
        if len(self._blocked) > MAX_BLOCKED:
            longest = next(iter(self._blocked))
            self.remove(longest)
            longest.transport.abort()
            detail = (
                f"More than {MAX_BLOCKED} clients aren't reading their responses, so the node"
                " disconnected the one that had waited longest. Look for stalled clients, or put a"
                " proxy such as nginx in front of the node."
            )
            self.warn("slow_readers_dropped", waiting=MAX_BLOCKED, detail=detail)

    def mark_flowing(self, socket: Socket) -> None:
        """Record that a socket's response is no longer waiting for the client to read."""
        self._blocked.pop(socket, None)

    def remove(self, socket: Socket) -> None:
        """Forget a closed socket."""
        socket.clear_deadline()
        self._open.discard(socket)
        self._links.discard(socket)
        self._blocked.pop(socket, None)
        self._idle_since.pop(socket, None)

    def warn(self, event: str, **details: object) -> None:
        """Log a warning about clients, unless the same event was logged recently."""
        self._warnings.warn(event, **details)

    def _close_idle(self) -> bool:
        oldest = next(iter(self._idle_since), None)
        if oldest is None or monotonic() - self._idle_since[oldest] < IDLE_ENOUGH:
            return False
        self.remove(oldest)
        oldest.transport.abort()
        return True

    def _refuse(self) -> bool:
        detail = (
            f"The node refused a connection, because it already has {len(self._open):,} open"
            f" connections, including {len(self._links):,} WebSockets. Look for clients that don't"
            " close their connections, or spread the clients across more nodes."
        )
        self.warn(
            "sockets_refused", held=len(self._open), websockets=len(self._links), detail=detail
        )
        return False


class HttpProtocol(HttpToolsProtocol, asyncio.BufferedProtocol):
    """Handles one connection until it closes or is upgraded to a WebSocket.

    `RequestGuard` finds this object in `scope["state"]["connection"]`, and removes it from there
    before calling the application.
    """

    def __init__(self, sockets: Sockets, tls: FollowedTls | None, **options: Any) -> None:
        self._state = {"connection": self}
        options["app_state"] = self._state
        super().__init__(**options)
        self.sockets = sockets
        self.in_body = False
        """Whether a request's headers have arrived, but its body is still incomplete."""
        self.answered = False
        """Whether the response to the current request has begun."""
        self.streams_events = False
        """Whether the response is an event stream, which has its own limit for slow clients."""
        self._context = copy_context()
        """The server's context variables, with which each request starts.

        Parsing starts a request's task, and can be triggered by the previous request's task. The
        new request would then inherit that request's variables, such as the current user. uvicorn's
        `reset_contextvars` option doesn't cover WebSockets, and drops the server's variables too.
        """
        self._tls = tls
        self._serving = False
        self._responding = False
        self._unread = b""
        self._head_size = self._head_lines = self._body_left = self._progress = 0

    def connection_made(self, transport: Any) -> None:
        """Count the socket and start its deadline, before any TLS handshake."""
        peer = transport.get_extra_info("peername") or ("",)
        other_end = OtherEnd(peer, transport.get_extra_info("sockname"))
        self.identity = Connection(peer[0], other_end=other_end)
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
        # Start TLS here instead of using uvicorn's option, with which we couldn't count or time out
        # a socket until its handshake had finished.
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

    def connection_lost(self, exc: Exception | None) -> None:
        """Stop counting the socket and release its resources, however the connection ended."""
        self.sockets.remove(self.socket)
        # Break the reference cycle, so that the buffers are freed immediately rather than by the
        # garbage collector.
        self._state.clear()
        if self._serving:
            super().connection_lost(exc)

    def pause_writing(self) -> None:
        """Pause the response, and count it towards `MAX_BLOCKED` unless it is an event stream."""
        super().pause_writing()
        if not self.streams_events:
            self.sockets.mark_blocked(self.socket)

    def resume_writing(self) -> None:
        """Resume the response, now that the client has read the buffered output."""
        self.sockets.mark_flowing(self.socket)
        super().resume_writing()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002
        """Return the buffer that asyncio should read the next bytes into."""
        self._read_into = self.sockets.read_buffer()
        return self._read_into

    def buffer_updated(self, nbytes: int) -> None:
        """Pass a copy of the received bytes to `data_received`, since the buffer is shared."""
        self.data_received(bytes(self._read_into[:nbytes]))

    def data_received(self, data: bytes | memoryview) -> None:
        """Parse the bytes of the current request, and buffer those of later requests."""
        self.sockets.mark_busy(self.socket)
        self._unread += data
        if self._serving:
            self._feed()

    def on_response_sent(self) -> None:
        """Continue with the next request. `RequestGuard` calls this after each response."""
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
            self._context.run(self._parse, piece)
            if self._transport.is_closing():
                return
        self._unread = unread.read()
        if len(self._unread) > HEAD_LIMIT and self._transport.get_protocol() is self:
            self._transport.pause_reading()

    def _plain_head(self, data: bytes, start: int) -> int:
        """Return the size of the request head at `start` if it can be parsed in one piece, or 0.

        The head must be complete, be within the limits, and not contain the word "upgrade".
        """
        found = None if self._head_size else _SHORT_HEAD.match(data, start, start + HEAD_LIMIT)
        return 0 if found is None or b"upgrade" in found[0].lower() else len(found[0])

    def _parse(self, piece: bytes) -> None:
        self._head_size += len(piece)
        if self.in_body:
            super().data_received(piece)
            if self._head_size > HEAD_LIMIT:
                # Too many bytes arrived that aren't body data, such as HTTP trailers or chunk
                # extensions.
                self._transport.close()
        elif not _OTHER_UPGRADE.match(piece):
            self._head_lines += 1
            super().data_received(piece)
            if self._transport.is_closing() and not self._responding:
                self.sockets.warn(
                    "not_http",
                    by=self.identity.address or "?",
                    remedy=(
                        "A request must be valid HTTP/1.1, with one Host header. If the client used"
                        " https:// or wss://, change its URL to http:// or ws://, or set"
                        " GOSSIP_TLS_CERT_FILE to enable TLS on this node."
                    ),
                )

    def _refuse_if_too_large(self, line: bytes) -> bool:
        """Reject the request and return True if this line puts its URL or headers over a limit."""
        if self._head_size + len(line) <= HEAD_LIMIT and self._head_lines <= 1 + HEADERS_LIMIT:
            return False
        self._send_refusal(HTTPStatus(431 if self._head_size else 414))
        # Close only after a delay. Closing now would reset a client that is still sending, and the
        # client might lose the response.
        self._responding = True
        self.socket.clear_deadline()
        self.socket.set_deadline(CLOSE_TIMEOUT)
        return True

    def _time_out(self) -> None:
        if self.in_body and not (self.answered or self._transport.is_closing()):
            self.sockets.warn(
                "slow_upload_dropped",
                detail=(
                    f"The node disconnected a client that sent fewer than {PROGRESS_BYTES:,} bytes"
                    f" of its request in {REQUEST_TIMEOUT:g} seconds. Check that client's"
                    " connection."
                ),
            )
            self._send_refusal(HTTPStatus.REQUEST_TIMEOUT)
        self.socket.transport.abort()

    def _send_refusal(self, status: HTTPStatus) -> None:
        body = error_json(status, status.phrase).decode()
        self._transport.write(
            f"HTTP/1.1 {status.value} {status.phrase}\r\ncontent-type: application/json\r\n"
            f"content-length: {len(body)}\r\nconnection: close\r\n\r\n{body}".encode()
        )

    def on_header(self, name: bytes, value: bytes) -> None:
        """Record the body's length, and ignore HTTP trailers."""
        if not self.in_body:
            if name.lower() == b"content-length":
                self._body_left = int(value)
            super().on_header(name, value)

    def on_headers_complete(self) -> None:
        """Record that the headers are complete and the application is handling the request."""
        super().on_headers_complete()
        self.in_body = self._responding = True
        self.answered = False
        self._head_size = self._progress = 0

    def on_body(self, body: bytes) -> None:
        """Count a chunk of the body, and extend the deadline if the upload is making progress."""
        self._body_left -= len(body)
        self._head_size = 0
        self._progress += len(body)
        # Don't extend the deadline once the response has started. The rest of a rejected body has
        # no size limit, so the client could keep sending forever.
        if self._progress >= PROGRESS_BYTES and not self.answered:
            self._progress = 0
            self.socket.clear_deadline()
            self.socket.set_deadline(REQUEST_TIMEOUT, self._time_out)
        super().on_body(body)

    def on_message_complete(self) -> None:
        """Reset the counters and cancel the deadline, because the whole request has arrived."""
        self.in_body = False
        self._head_size = self._head_lines = self._body_left = 0
        self.socket.clear_deadline()
        super().on_message_complete()


class WebSocketProtocol(BudgetedReads, WebSocketsSansIOProtocol, asyncio.BufferedProtocol):
    """The protocol that replaces `HttpProtocol` when a connection is upgraded to a WebSocket."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        http: HttpProtocol = options["app_state"]["connection"]
        self._sockets, self._socket = http.sockets, http.socket
        self._pongs = 0

    def connection_made(self, transport: Any) -> None:
        """Set a deadline for the handshake, because uvicorn has none."""
        self._transport: asyncio.Transport = transport
        # Restore asyncio's default buffer limits. The node has its own limits for peers.
        self._transport.set_write_buffer_limits()
        self._sockets.mark_flowing(self._socket)
        self._socket.set_deadline(REQUEST_TIMEOUT)
        super().connection_made(transport)

    def buffer_updated(self, nbytes: int) -> None:
        """Process the received bytes, but drop a peer that exceeds the limit of `UnprovenInput`.

        Also drop a peer that sends pings without reading, because our pongs would pile up.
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
        """Stop counting the socket towards the server's limits."""
        self._sockets.remove(self._socket)
        super().connection_lost(exc)
