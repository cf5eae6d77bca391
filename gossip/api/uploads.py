"""Receives request bodies, limiting both the size of each body and their total size."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import dataclass
from io import BytesIO
from typing import Final, Self

from django.conf import settings
from django.http import HttpResponse
from django.http.response import HttpResponseBase

from gossip.api.exceptions import RETRY_AFTER
from gossip.api.responses import failure
from gossip.utils.asgi import Message, Receive, Scope, Send

SMALL_BODY_BYTES: Final = 16_384
"""The number of bytes of each request body that are exempt from the shared `UploadBudget`.

Stalled large uploads therefore can't block ordinary writes. The connection limit bounds the memory
that small bodies use.
"""
LINGER_TIME: Final = 2.0
"""The time limit, in seconds, for reading and discarding the rest of a rejected request's body.

Closing a socket with unread data resets the connection, so a client that is still sending would
never see the error response.
"""
LINGER_BYTES: Final = 16 * 1_048_576
"""The server stops reading a rejected request's body once it has discarded this many bytes.

This lets a client that sends a few megabytes by mistake finish its upload and see the error.
"""


@dataclass
class UploadBudget:
    """The bytes still available for request bodies, shared by the uploads that use this budget."""

    left: float


class Upload:
    """A context manager that receives one request's body.

    Stored bytes beyond the first `SMALL_BODY_BYTES` count against the shared `UploadBudget`, until
    the block exits or the body is rejected.
    """

    def __init__(
        self, scope: Scope, receive: Receive, max_bytes: float, budget: UploadBudget
    ) -> None:
        self._receive = receive
        self._max_bytes = max_bytes
        self._budget = budget
        self._reserved = 0
        self.size = 0
        """The number of bytes of the body that have arrived."""
        headers = dict(scope["headers"])
        length = headers.get(b"content-length", b"")
        self._announced = float(length) if length.isdigit() else 0
        self._unread = self._announced > 0 or b"transfer-encoding" in headers
        self.body = BytesIO()
        """The request body. It is complete once `read(keep=True)` has returned None."""
        self.aborted = False
        """Whether the server has reported that the client disconnected."""
        self.refused: HttpResponseBase | None = None
        """The error response to send if `receive` or `refuse` has aborted the request."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._release()

    def too_large(self) -> HttpResponse | None:
        """Return a 413 response if the declared or received body size exceeds the limit."""
        if max(self._announced, self.size) <= self._max_bytes:
            return None
        message = f"The body is larger than {self._max_bytes} bytes"
        if self._max_bytes == settings.DATA_UPLOAD_MAX_MEMORY_SIZE:
            message += ": see DATA_UPLOAD_MAX_MEMORY_SIZE"
        return failure(413, message, headers={"Connection": "close"})

    async def read(self, *, keep: bool = True) -> HttpResponse | None:
        """Receive the whole body and return None, or stop early and return an error response."""
        refused = self.too_large()
        while refused is None:
            refused = self._on_message(await self._receive(), keep=keep)
            if not self._unread:
                break
        if refused is not None:
            self._release()
        else:
            self.body.seek(0)
        return refused

    async def receive(self) -> Message:
        """Wrap ASGI's `receive` with the size limits, for an application that stores the body."""
        if (refused := self.too_large()) is not None:
            return self.refuse(refused)
        message = await self._receive()
        refused = self._count(message) or self._reserve()
        return message if refused is None or self.aborted else self.refuse(refused)

    async def while_connected[T](self, work: Awaitable[T]) -> T | None:
        """Return the result of `work`, or cancel it and return None if the client disconnects.

        Call this method only after the whole body has arrived.
        """

        async def watch() -> None:
            await self._receive()
            self.aborted = True
            working.cancel()

        # Start watching first, so that the work doesn't begin if the client has already gone.
        watching = asyncio.create_task(watch())
        working = asyncio.ensure_future(work)
        try:
            await asyncio.wait((working, watching), return_when=asyncio.FIRST_COMPLETED)
            return None if self.aborted else working.result()
        finally:
            working.cancel()
            watching.cancel()
            await asyncio.gather(working, watching, return_exceptions=True)

    def refuse(self, response: HttpResponseBase) -> Message:
        """Store an error response, and return a disconnect message to make the application stop."""
        self.refused = response
        self._release()
        return {"type": "http.disconnect"}

    def sender(self, response: HttpResponseBase, send: Send) -> Send:
        """Wrap ASGI's `send` so that it closes the connection if the body wasn't fully read.

        Otherwise, the rest of the body would be parsed as the next request. The whole response is
        sent immediately. Before it is marked as complete, the remaining body is read and discarded,
        within the limits `LINGER_TIME` and `LINGER_BYTES`.
        """
        if not self._unread:
            return send
        response.headers["Connection"] = "close"

        async def sending(message: Message) -> None:
            if message["type"] != "http.response.body" or message.get("more_body"):
                await send(message)
                return
            await send({**message, "more_body": True})
            with suppress(TimeoutError):
                async with asyncio.timeout(LINGER_TIME):
                    await self._drop_rest()
            await send({"type": "http.response.body"})

        return sending

    def _on_message(self, message: Message, *, keep: bool) -> HttpResponse | None:
        """Count one chunk of the body, and store it if `keep`. Return an error response or None.

        This is a separate method so that no local variable keeps the chunk in memory while waiting
        for a stalled client.
        """
        refused = self._count(message)
        if keep and (refused := refused or self._reserve()) is None:
            self.body.write(message.get("body", b""))
        return refused

    def _count(self, message: Message) -> HttpResponse | None:
        self._unread = message.get("more_body", False)
        if message["type"] == "http.disconnect":
            self.aborted = True
            return failure(400, "The body is incomplete")
        self.size += len(message.get("body", b""))
        return self.too_large()

    def _reserve(self) -> HttpResponse | None:
        more = max(0, self.size - SMALL_BODY_BYTES) - self._reserved
        if more > self._budget.left:
            why = "Too many large requests are under way: nothing was written or sent"
            return failure(503, why, headers=RETRY_AFTER, reason="overloaded")
        self._budget.left -= more
        self._reserved += more
        return None

    async def _drop_rest(self) -> None:
        end = self.size + LINGER_BYTES
        while self._unread and self.size < end:
            self._on_message(await self._receive(), keep=False)

    def _release(self) -> None:
        self._budget.left += self._reserved
        self._reserved = 0
        self.body.close()
