"""The TCP server of the fake legacy node, which serves HTTP and WebSockets on one port."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from tests.compatibility.interop.double.http import MAX_BODY, Request
from tests.compatibility.interop.double.sockets import WebSocket, accept

Answer = Callable[[Request], bytes | None]
"""A callback that returns the raw response to a request, or None to close without responding."""
Serve = Callable[[WebSocket], Coroutine[Any, Any, None]]
Run = Callable[[Coroutine[Any, Any, None]], None]

_GONE = (ConnectionError, asyncio.IncompleteReadError, asyncio.LimitOverrunError)


@dataclass(frozen=True)
class Head:
    """A request line and its headers, parsed and as raw bytes."""

    raw: bytes
    method: str
    target: str
    headers: dict[str, str]

    @property
    def is_upgrade(self) -> bool:
        return self.headers.get("upgrade", "").lower() == "websocket"

    @property
    def length(self) -> int:
        digits = self.headers.get("content-length", "0")
        return int(digits) if digits.isascii() and digits.isdigit() else 0

    @property
    def ends(self) -> bool:
        """Whether the client wants the connection closed after the answer."""
        return self.headers.get("connection", "").lower() == "close"


class Listener:
    """Accepts connections, and separates WebSockets from other requests."""

    def __init__(self, answer: Answer, serve: Serve, run: Run) -> None:
        self._answer = answer
        self._serve = serve
        self._run = run
        self._server: asyncio.Server | None = None
        self._open: set[asyncio.StreamWriter] = set()
        self._ended = False

    async def start(self, host: str, port: int) -> int:
        """Listen, and return the port. Raises `OSError` if it is in use."""
        self._server = await asyncio.start_server(self._accepted, host, port)
        bound: int = self._server.sockets[0].getsockname()[1]
        return bound

    def close(self) -> None:
        """Stop listening, and abort all open connections."""
        self._ended = True
        loop = asyncio.get_running_loop()
        if self._server is not None:
            for listening in self._server.sockets:
                loop.remove_reader(listening.fileno())
            # Close the server only after the pending callbacks for newly accepted connections have
            # run. Otherwise, Python 3.13 would leave those connections open forever.
            loop.call_soon(loop.call_soon, self._server.close)
        # Abort the connections here, because a task that is cancelled before it starts never closes
        # its connection.
        for writer in self._open:
            writer.transport.abort()

    async def closed(self) -> None:
        """Return once the port is closed."""
        for _ in range(3):
            await asyncio.sleep(0)

    def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._ended:
            writer.transport.abort()
            return
        self._open.add(writer)
        self._run(self._connection(reader, writer))

    async def _connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await self._requests(reader, writer)
        finally:
            self._open.discard(writer)

    async def _requests(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async with closing(writer):
            while True:
                head = await _read_head(reader)
                if head.is_upgrade:
                    if socket := accept(head.raw, reader, writer):
                        await self._serve(socket)
                    return
                body = await _read_body(head, reader)
                content_type = head.headers.get("content-type", "")
                answer = self._answer(Request(head.method, head.target, content_type, body))
                if answer is None:
                    return
                writer.write(answer)
                if body is None or head.ends:
                    return


class closing(contextlib.AbstractAsyncContextManager[None]):  # noqa: N801 like contextlib's
    """Closes a connection when the block ends.

    If the task is cancelled, the connection is aborted instead, as if the process had been killed.
    Errors that only mean that the other end has disconnected are suppressed.
    """

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self._writer = writer

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> bool:
        if kind is asyncio.CancelledError:
            self._writer.transport.abort()
        else:
            self._writer.close()
            with contextlib.suppress(ConnectionError):
                await self._writer.wait_closed()
        return kind is not None and issubclass(kind, _GONE)


async def _read_head(reader: asyncio.StreamReader) -> Head:
    """Read the next request line and headers. Raises `ValueError` if the line is invalid."""
    raw = await reader.readuntil(b"\r\n\r\n")
    request_line, *lines = raw.decode("latin-1").split("\r\n")
    method, target, _ = request_line.split(" ")
    pairs = (line.partition(":") for line in lines if line)
    headers = {name.lower(): value.strip() for name, _, value in pairs}
    return Head(raw, method, target, headers)


async def _read_body(head: Head, reader: asyncio.StreamReader) -> bytes | None:
    """Read the whole request body. If it exceeds `MAX_BODY`, discard it and return None."""
    if head.length <= MAX_BODY:
        return await reader.readexactly(head.length)
    left = head.length
    while left and (data := await reader.read(min(left, 65_536))):
        left -= len(data)
    return None
