"""Django's ASGI handler without threads, for views that touch no database.

The stock handler starts a thread for each request. There it sends the signals `request_started` and
`request_finished`, which manage database connections. Our views are coroutines that never touch the
database. The two signals would cost more than all the rest of a request, and 1,000
waiting writes would hold 1,000 threads.

This handler has its own middlewares, all coroutines. The setting `MIDDLEWARE` is for the stock
handler, which serves the admin.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from io import BytesIO
from typing import Any, Final

from django.conf import settings
from django.core.exceptions import MiddlewareNotUsed, RequestAborted, RequestDataTooBig
from django.core.handlers.asgi import ASGIHandler, get_script_prefix
from django.core.handlers.exception import convert_exception_to_response
from django.http import HttpRequest, HttpResponse
from django.http.response import HttpResponseBase
from django.urls import resolve, set_script_prefix, set_urlconf

from gossip.api.batches import MAX_BATCH
from gossip.api.exceptions import RETRY_AFTER
from gossip.api.middleware import Cors, HostCheck, LocalCheck, readable
from gossip.api.parsers import MAX_BODY
from gossip.api.responses import failure
from gossip.utils.asgi import Message, Receive, Scope, Send

MIDDLEWARE = (LocalCheck, Cors, HostCheck)
"""Outermost first."""

LINGER: Final = 2.0
"""Seconds for which the rest of a refused body is read and dropped. A socket that closes with
unread data resets the connection, and a client that is still sending never sees the 413."""
LINGER_BYTES: Final = 16 * 1_048_576
"""At most this much is dropped: more than a file that somebody sends by mistake."""


class BodyOverLimit(RequestDataTooBig):
    """The body is too large; `more` says whether the client has more of it to send."""

    def __init__(self, *, more: bool) -> None:
        super().__init__()
        self.more = more


class BoundedHandler(ASGIHandler):
    """Django's handler with a limit on bodies: the stock one writes bodies of any size to disk."""

    max_body: int

    async def read_body(self, receive: Receive, most: int | None = None) -> BytesIO:
        """Return the body. Raises `BodyOverLimit` as soon as it exceeds `most`, or `max_body`."""
        body = BytesIO()
        while True:
            message = await receive()
            if message["type"] == "http.disconnect":
                raise RequestAborted
            chunk, more = message.get("body", b""), message.get("more_body", False)
            if body.tell() + len(chunk) > (most or self.max_body):
                raise BodyOverLimit(more=more)
            body.write(chunk)
            if not more:
                body.seek(0)
                return body

    def too_large(self, most: int | None = None) -> HttpResponse:
        """Return 413 and close the connection, or the rest of the body would be a request."""
        message = f"The body is larger than {most or self.max_body} bytes"
        return failure(413, message, headers={"Connection": "close"})


class ApiHandler(BoundedHandler):
    """An ASGI application for HTTP, whose views are coroutines. Create it once Django is set up."""

    max_body = MAX_BODY

    def __init__(self, urlconf: str | None = None) -> None:
        """`urlconf` replaces `ROOT_URLCONF`."""
        super().__init__()
        self._urlconf = urlconf

    def load_middleware(self, is_async: bool = False) -> None:  # noqa: ARG002  (Django's signature)
        """Put `MIDDLEWARE` of this module around the views."""
        chain: Any = convert_exception_to_response(_call_view)
        for middleware in reversed(MIDDLEWARE):
            with suppress(MiddlewareNotUsed):
                chain = convert_exception_to_response(middleware(chain))
        self._chain = chain

    # Django's stubs have a type for each scope and message; ours are plain mappings.
    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        most = MAX_BATCH if _takes_many(scope) else self.max_body
        try:
            _check_length(scope, most)
            body = await self.read_body(receive, most)
        except RequestAborted:
            return
        except BodyOverLimit as refusal:
            lingering = _lingering(receive, send) if refusal.more else send
            await self.send_response(self._readable(scope, self.too_large(most)), lingering)
            return
        try:
            response = await self._respond(scope, body)
        except asyncio.CancelledError:
            # A server that ends cancels its last requests, and would answer them with 500.
            await self.send_response(self._readable(scope, _stopping(scope)), send)
            raise
        sending = self.send_response(response, send)
        # A write goes on when its client has gone. A stream ends, because nobody reads it.
        await (_send_while_connected(sending, receive) if response.streaming else sending)

    async def _respond(self, scope: Scope, body: BytesIO) -> HttpResponseBase:
        set_script_prefix(get_script_prefix(scope))
        # Django looks there for the views of errors as well.
        set_urlconf(self._urlconf or settings.ROOT_URLCONF)
        request, _refusal = self.create_request(scope, body)
        if request is None:
            return self._readable(scope, failure(400, "The query string is not valid UTF-8"))
        response: HttpResponseBase = await self._chain(request)
        return response

    def _readable(self, scope: Scope, response: HttpResponse) -> HttpResponseBase:
        """Add the CORS headers to a refusal that never reaches the middleware."""
        return readable(self.request_class({**scope, "query_string": b""}, BytesIO()), response)


def _stopping(scope: Scope) -> HttpResponse:
    reads = scope["method"] in {"GET", "HEAD"}
    message = "The node is stopping" + ("" if reads else ": the write may still happen")
    return failure(503, message, headers=RETRY_AFTER)


def _takes_many(scope: Scope) -> bool:
    if scope["method"] != "POST":
        return False
    path: str = scope["path"].removeprefix(get_script_prefix(scope).rstrip("/"))
    return path.removesuffix("/") in {"/gossip/batch", "/gossip/messages"}


def _check_length(scope: Scope, most: int) -> None:
    """Raise `BodyOverLimit` if `Content-Length` announces a body of more than `most` bytes."""
    for name, value in scope["headers"]:
        if name == b"content-length" and value.isdigit() and float(value) > most:
            raise BodyOverLimit(more=True)


async def _call_view(request: HttpRequest) -> HttpResponseBase:
    found = request.resolver_match = resolve(request.path_info)
    response: HttpResponseBase = await found.func(request, *found.args, **found.kwargs)
    return response


def _lingering(receive: Receive, send: Send) -> Send:
    """Return a `send` that sends the whole answer at once, but ends it only behind the request."""

    async def sending(message: Message) -> None:
        if message["type"] != "http.response.body" or message.get("more_body"):
            await send(message)
            return
        await send({**message, "more_body": True})
        with suppress(TimeoutError):
            async with asyncio.timeout(LINGER):
                await _drop_body(receive)
        await send({"type": "http.response.body"})

    return sending


async def _drop_body(receive: Receive) -> None:
    dropped = 0
    while dropped < LINGER_BYTES and (message := await receive()).get("more_body"):
        dropped += len(message.get("body", b""))


async def _send_while_connected(sending: Awaitable[None], receive: Receive) -> None:
    answer = asyncio.ensure_future(sending)
    gone = asyncio.ensure_future(receive())
    try:
        await asyncio.wait((answer, gone), return_when=asyncio.FIRST_COMPLETED)
        if answer.done():
            answer.result()
    finally:
        answer.cancel()
        gone.cancel()
        await asyncio.gather(answer, gone, return_exceptions=True)
