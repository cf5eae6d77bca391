"""ASGI middleware for `rungossip`: it tells each connection what the application does."""

import asyncio
import json
import time
from email.utils import formatdate
from functools import lru_cache
from typing import Final

from uvicorn.protocols.utils import ClientDisconnected

from gossip.host.uvicorn_protocols import CLOSE_TIMEOUT, HttpProtocol
from gossip.utils.asgi import Application, Message, Receive, Scope, Send

STARTS: Final = 64
"""Reads that begin in one turn of the event loop. Each builds an answer, and the memory of one
that is dropped because nobody reads it is free only some turns later."""

_SERVER: Final = b"server", b"uvicorn"
_EVENTS: Final = b"Content-Type", b"text/event-stream"
_TOO_MANY_LINKS: Final = json.dumps({"success": False, "message": "Too many WebSockets"}).encode()


class RequestGuard:
    """Wraps the application of a server whose connections are `HttpProtocol`s."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._starts = asyncio.Semaphore(STARTS)
        self._started = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request or one WebSocket."""
        serve = self._serve_request if scope["type"] == "http" else self._serve_link
        await serve(scope["state"].pop("connection"), scope, receive, send)

    async def _serve_request(
        self, connection: HttpProtocol, scope: Scope, receive: Receive, send: Send
    ) -> None:
        async def respond(message: Message) -> None:
            if message["type"] == "http.response.start":
                date = _date_header(int(time.time()))
                message = {**message, "headers": [date, _SERVER, *message.get("headers", ())]}
                connection.streams_events = _EVENTS in message["headers"]
            elif connection.in_body and not message.get("more_body"):
                # The end of the response may close the socket. That would reset a client that still
                # sends, and it would never read its 413. So discard the rest of the body first.
                await send({**message, "more_body": True})
                while (await receive()).get("more_body"):
                    pass
                message = {"type": "http.response.body"}
            await send(message)

        if scope["method"] == "GET":
            await self._starts.acquire()
            if not self._started:
                asyncio.get_running_loop().call_soon(self._end_turn)
            self._started += 1
        await self._application(scope, receive, respond)
        # After an exception, uvicorn closes the connection.
        connection.on_response_sent()

    def _end_turn(self) -> None:
        for _ in range(self._started):
            self._starts.release()
        self._started = 0

    async def _serve_link(
        self, connection: HttpProtocol, scope: Scope, receive: Receive, send: Send
    ) -> None:
        socket = connection.socket
        if not connection.sockets.admit_link(socket):
            headers = [(b"content-type", b"application/json"), (b"retry-after", b"60")]
            await send({"type": "websocket.http.response.start", "status": 503, "headers": headers})
            await send({"type": "websocket.http.response.body", "body": _TOO_MANY_LINKS})
            return

        async def send_or_close(message: Message) -> None:
            if message["type"] == "websocket.accept" and socket.transport.is_closing():
                # A server that stops has refused the handshake. uvicorn would ignore this message,
                # and fail at the next one.
                raise ClientDisconnected
            if message["type"] == "websocket.close":
                # uvicorn would wait for as long as the peer does not read.
                socket.set_deadline(CLOSE_TIMEOUT)
            await send(message)

        socket.clear_deadline()
        await self._application(scope, receive, send_or_close)


@lru_cache(maxsize=1)
def _date_header(second: int) -> tuple[bytes, bytes]:
    """Return the header that uvicorn renews in its main loop, which our server does not run."""
    return b"date", formatdate(second, usegmt=True).encode()
