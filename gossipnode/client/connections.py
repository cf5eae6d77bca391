"""Holds a client's HTTP connections, and interrupts waiting calls when the client is closed.

Closing an httpx client doesn't wake a thread that is waiting for a socket, or a task that is
connecting. These classes interrupt such waits, so that watches and listeners end promptly.
`Connections` shuts down the connected sockets, which it finds through httpx's `trace` extension.
`AsyncConnections` cancels the code inside its `interruptible()` blocks.
"""

import socket
import time
import weakref
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import httpx

from gossipnode.client.address import clients
from gossipnode.client.errors import BadRequest
from gossipnode.client.retry import AWAITS_TUNNEL, MAX_CONCURRENT

if TYPE_CHECKING:
    import asyncio

SLEEP_SLICE: Final = 0.1
"""The seconds between two checks of whether the client was closed while a thread sleeps. Waiting
for a `threading.Event` would avoid the checks, but Ctrl-C can't interrupt that on Windows."""
_BEFORE_SENDING: Final = "gossipnode.before_sending"
"""A request extension with a function to call before the request's first byte is sent."""


class _Closable:
    is_closed = False

    def check_open(self) -> None:
        """Raise `BadRequest` if the client has been closed."""
        if self.is_closed:
            raise BadRequest("the client is closed") from None


class Connections(_Closable):
    """The httpx clients of a `Client`, one for each node."""

    def __init__(self, nodes: Sequence[dict[str, Any]]) -> None:
        self._clients = clients(httpx.Client, nodes, self._trace_request)
        # Unlike a `WeakSet`, a plain set can be copied while other threads change it.
        self._sockets: set[weakref.ref[socket.socket]] = set()

    def send(self, node: int, *, stream: bool = False, **request: Any) -> httpx.Response:
        """Send a request to a node. Raises `BadRequest` if the client has been closed."""
        self.check_open()
        http = self._clients[node]
        try:
            return http.send(http.build_request(**request), stream=stream)
        except RuntimeError:
            # Another thread may have closed the client since the check above.
            self.check_open()
            raise

    def sleep(self, seconds: float) -> None:
        """Wait before a retry. Raises `BadRequest` as soon as the client is closed."""
        end = time.monotonic() + seconds
        while not self.is_closed and (left := end - time.monotonic()) > 0:
            time.sleep(min(left, SLEEP_SLICE))
        self.check_open()

    def close(self) -> None:
        """Close all connections, and wake the threads that are waiting for them."""
        self.is_closed = True
        for reference in self._sockets.copy():
            if (connection := reference()) is not None:
                _shut_down(connection)
        for http in self._clients:
            http.close()

    def _trace_request(self, request: httpx.Request) -> None:
        """Track the socket of the connection that this request opens, if it opens one."""
        current: socket.socket | None = None
        duplicates: list[socket.socket] = []

        def trace(event: str, info: dict[str, Any]) -> None:
            nonlocal current
            _note_sending(request, event, info)
            if event.endswith(".start_tls.started") and current is not None:
                # Duplicate the socket so that `close()` can interrupt the TLS handshake, which
                # takes over the original descriptor. If duplicating fails, the handshake runs until
                # its timeout.
                with suppress(OSError):
                    current = socket.fromfd(current.fileno(), current.family, current.type)
                    self._track(current)
                    duplicates.append(current)
            elif event.endswith((".start_tls.complete", ".start_tls.failed")) and duplicates:
                duplicates.pop().close()
            if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
                current = info["return_value"].get_extra_info("socket")
                if current is not None:
                    self._track(current)

        request.extensions["trace"] = trace

    def _track(self, connection: socket.socket) -> None:
        self._sockets.add(weakref.ref(connection, self._sockets.discard))
        if self.is_closed:
            _shut_down(connection)


def _note_sending(request: httpx.Request, event: str, info: dict[str, Any]) -> None:
    if event.endswith(".send_request_headers.started"):
        request.extensions[AWAITS_TUNNEL] = is_tunnel = info["request"].method == b"CONNECT"
        if not is_tunnel and (callback := request.extensions.pop(_BEFORE_SENDING, None)):
            callback()


def _shut_down(connection: socket.socket) -> None:
    # Call the base class's method. `SSLSocket.shutdown()` would also discard the TLS state, which
    # another thread may be using.
    with suppress(OSError):
        socket.socket.shutdown(connection, socket.SHUT_RDWR)


class _Pool(NamedTuple):
    clients: list[httpx.AsyncClient]
    semaphore: "asyncio.Semaphore"


class AsyncConnections(_Closable):
    """The httpx clients of an `AsyncClient`, one for each node."""

    def __init__(self, nodes: Sequence[dict[str, Any]]) -> None:
        self._make = partial(clients, httpx.AsyncClient, nodes, _close_after_failed_handshake)
        # Create the first clients now, so that unusable proxy settings are reported early.
        self._unused = [self._make()]
        self._pools: dict[asyncio.AbstractEventLoop, _Pool] = {}
        self._scopes: set[asyncio.Timeout] = set()

    def pool(self) -> "_Pool":
        """Return the pool of the running loop. Sockets and semaphores work only in one loop."""
        import asyncio

        loop = asyncio.get_running_loop()
        if loop not in self._pools:
            # A closed loop can't close its sockets, so leave them to the garbage collector.
            for other in self._pools.copy():
                if other.is_closed():
                    self._pools.pop(other, None)
            try:
                made = self._unused.pop()
            except IndexError:
                made = self._make()
            self._pools[loop] = _Pool(made, asyncio.Semaphore(MAX_CONCURRENT))
        return self._pools[loop]

    async def send(self, node: int, *, stream: bool = False, **request: Any) -> httpx.Response:
        """Send a request to a node. Raises `BadRequest` if the client has been closed."""
        http = self.pool().clients[node]
        async with self.interruptible() as scope:

            def before_sending() -> None:
                # From here on, closing must be reported as a lost response.
                self.check_open()
                self._scopes.discard(scope)

            built = http.build_request(**request)
            built.extensions[_BEFORE_SENDING] = before_sending
            return await http.send(built, stream=stream)

    async def sleep(self, seconds: float) -> None:
        """Wait before a retry. Raises `BadRequest` as soon as the client is closed."""
        # Importing asyncio at the top would slow down scripts that only use `Client`.
        import asyncio

        async with self.interruptible():
            await asyncio.sleep(seconds)

    @asynccontextmanager
    async def interruptible(self) -> AsyncIterator["asyncio.Timeout"]:
        """Cancel the block, and raise `BadRequest`, when the client is closed."""
        import asyncio

        self.check_open()
        try:
            async with asyncio.timeout(None) as scope:
                self._scopes.add(scope)
                try:
                    yield scope
                finally:
                    self._scopes.discard(scope)
        except TimeoutError:
            self.check_open()
            raise

    async def close(self) -> None:
        """Close all connections, and interrupt the `interruptible()` blocks."""
        self.is_closed = True
        while self._scopes:
            self._scopes.pop().reschedule(0)
        for http in self.pool().clients:
            await http.aclose()


async def _close_after_failed_handshake(request: httpx.Request) -> None:
    """Close the request's connection if its TLS handshake is cancelled, which httpx doesn't do."""
    opened: list[Any] = []

    async def trace(event: str, info: dict[str, Any]) -> None:
        _note_sending(request, event, info)
        if event.endswith(".connect_tcp.complete"):
            opened.append(info["return_value"])
        elif event.endswith(".start_tls.failed") and opened:
            await opened.pop().aclose()

    request.extensions["trace"] = trace
