"""Receives the bodies of requests, with a bound on each and on their sum."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from io import BytesIO
from typing import Final, Self

from django.http import HttpResponse
from django.http.response import HttpResponseBase

from gossip.api.exceptions import RETRY_AFTER
from gossip.api.responses import failure
from gossip.utils.asgi import Message, Receive, Scope, Send

SMALL: Final = 16_384
"""A body of up to this many bytes does not count towards the budget, so that stalled large uploads
keep no ordinary write out. The number of sockets bounds these bodies."""
LINGER: Final = 2.0
"""Seconds for which the rest of a refused body is read and dropped. A socket that closes with
unread data resets the connection, and a client that is still sending never sees the refusal."""
LINGER_BYTES: Final = 16 * 1_048_576
"""At most this much is dropped: more than a file that somebody sends by mistake."""


@dataclass
class UploadBudget:
    """The bytes that are left for the bodies of all requests of a handler."""

    left: float


class Upload:
    """The body of one request. It reserves its size in the budget until the block ends."""

    def __init__(
        self, scope: Scope, receive: Receive, max_bytes: float, budget: UploadBudget
    ) -> None:
        self._receive = receive
        self._max_bytes = max_bytes
        self._budget = budget
        self._size = self._reserved = 0
        headers = dict(scope["headers"])
        length = headers.get(b"content-length", b"")
        self._announced = float(length) if length.isdigit() else 0
        self._unread = self._announced > 0 or b"transfer-encoding" in headers
        self.body = BytesIO()
        """Whole once `read` has returned None."""
        self.aborted = False
        """Whether the client left before the end of its body."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._release()

    def too_large(self) -> HttpResponse | None:
        """Return 413 if `Content-Length`, or what has arrived, is over the limit."""
        if max(self._announced, self._size) <= self._max_bytes:
            return None
        message = f"The body is larger than {self._max_bytes} bytes"
        return failure(413, message, headers={"Connection": "close"})

    async def read(self, *, keep: bool = True) -> HttpResponse | None:
        """Receive the body, or return the refusal as soon as there is one."""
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

    def replay(self, then: Callable[[], Awaitable[Message]]) -> Receive:
        """Return a `receive` that gives the body which `read` has taken, and then calls `then`."""
        first: list[Message] = [{"type": "http.request", "body": self.body.getvalue()}]

        async def receive() -> Message:
            return first.pop() if first else await then()

        return receive

    def sender(self, response: HttpResponseBase, send: Send) -> Send:
        """Return the `send` for this response. It closes the connection if the body is unread.

        Otherwise the rest of the body would be parsed as a request. The whole response goes out at
        once, but ends only after the body is drained.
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
                async with asyncio.timeout(LINGER):
                    await self._drop_rest()
            await send({"type": "http.response.body"})

        return sending

    def _on_message(self, message: Message, *, keep: bool) -> HttpResponse | None:
        """Take one chunk of the body.

        It is a method of its own, so that no local variable keeps a chunk while a client stalls.
        """
        self._unread = message.get("more_body", False)
        if message["type"] == "http.disconnect":
            self.aborted = True
            return failure(400, "The body is incomplete")
        chunk = message.get("body", b"")
        self._size += len(chunk)
        if (refused := self.too_large()) is not None or not keep:
            return refused
        more = max(0, self._size - SMALL) - self._reserved
        if more > self._budget.left:
            why = "Too many large requests are under way: nothing was written or sent"
            return failure(503, why, headers=RETRY_AFTER)
        self._budget.left -= more
        self._reserved += more
        self.body.write(chunk)
        return None

    async def _drop_rest(self) -> None:
        end = self._size + LINGER_BYTES
        while self._unread and self._size < end:
            self._on_message(await self._receive(), keep=False)

    def _release(self) -> None:
        self._budget.left += self._reserved
        self._reserved = 0
        self.body.close()
