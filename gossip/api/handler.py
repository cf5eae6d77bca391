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
from functools import lru_cache, partial
from io import BytesIO
from typing import Any, Final

from django.conf import settings
from django.core.exceptions import MiddlewareNotUsed
from django.core.handlers.asgi import ASGIHandler, get_script_prefix
from django.core.handlers.exception import convert_exception_to_response
from django.http import HttpRequest
from django.http.response import HttpResponseBase
from django.urls import resolve, set_script_prefix, set_urlconf

from gossip.api.batches import MAX_BATCH
from gossip.api.exceptions import RETRY_AFTER
from gossip.api.middleware import Cors, HostCheck, LocalCheck, add_cors_headers
from gossip.api.parsers import MAX_BODY
from gossip.api.permissions import View, guard_of
from gossip.api.requests import ApiRequest, parse_request
from gossip.api.responses import failure, retry_response
from gossip.api.uploads import Upload, UploadBudget
from gossip.utils.asgi import Receive, Scope

MIDDLEWARE = (LocalCheck, Cors, HostCheck)
"""Outermost first."""

BODIES: Final = 32 * 1_048_576
"""Bytes of all bodies under way: more than `gossip.api.throttling` lets through in time."""
ROUTE_CACHE_SIZE: Final = 64
"""Recent paths whose routes are remembered."""
_KEYS: Final = "/gossip/data/"
_UPLOAD: Final = "gossip.upload"
"""The key in `META` by which the end of the chain finds the body."""
RECEIVE: Final = "gossip.receive"
"""The key in `META` of ASGI's `receive`, which returns when the client has gone. This handler
cancels no view then, so a long poll must watch it."""


class ApiHandler(ASGIHandler):
    """An ASGI application for HTTP, whose views are coroutines. Create it once Django is set up."""

    def __init__(self, urlconf: str | None = None) -> None:
        """`urlconf` replaces `ROOT_URLCONF`."""
        super().__init__()
        self._urlconf = urlconf
        self._budget = UploadBudget(BODIES)
        self._resolve = lru_cache(ROUTE_CACHE_SIZE)(
            partial(resolve, urlconf=urlconf or settings.ROOT_URLCONF)
        )

    def load_middleware(self, is_async: bool = False) -> None:  # noqa: ARG002  (Django's signature)
        """Put `MIDDLEWARE` of this module around the views."""
        chain: Any = convert_exception_to_response(self._call_view)
        for middleware in reversed(MIDDLEWARE):
            with suppress(MiddlewareNotUsed):
                chain = convert_exception_to_response(middleware(chain))
        self._chain = chain

    # Django's stubs have a type for each scope and message; ours are plain mappings.
    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        max_bytes = MAX_BATCH if _is_batch_request(scope) else MAX_BODY
        with Upload(scope, receive, max_bytes, self._budget) as upload:
            try:
                response = await self._respond(scope, upload, receive)
            except asyncio.CancelledError:
                # A server that ends cancels its last requests, and would respond with 500.
                await self.send_response(_stopping(_bare_request(scope)), send)
                raise
            if upload.aborted:
                return
            sending = self.send_response(response, upload.sender(response, send))
            # A write goes on when its client has gone. A stream ends, because nobody reads it.
            await (_send_while_connected(sending, receive) if response.streaming else sending)

    async def _respond(self, scope: Scope, upload: Upload, receive: Receive) -> HttpResponseBase:
        request = parse_request(ApiRequest, scope, upload.body)
        if not isinstance(request, ApiRequest):
            return add_cors_headers(_bare_request(scope), request)
        # Each request is a task, which begins with Django's defaults for both.
        if prefix := request.META["SCRIPT_NAME"]:
            set_script_prefix(prefix)
        if self._urlconf:
            # Django looks there for the views of errors as well.
            set_urlconf(self._urlconf)
        request.META[_UPLOAD] = upload
        request.META[RECEIVE] = receive
        response: HttpResponseBase = await self._chain(request)
        return response

    async def _call_view(self, request: HttpRequest) -> HttpResponseBase:
        """Receive the body only for a request that has passed all checks of its headers."""
        upload: Upload = request.META[_UPLOAD]
        if (refused := upload.too_large()) is not None:
            return refused
        view, arguments = self._route(request.path_info)
        if (guard := guard_of(view)) is None:
            return failure(403, "This route does not say which rights it needs")
        # A client that may only read must not use up the upload budget.
        has_body = request.method in {"POST", "PUT"}
        # The view runs its guard again: the token may be revoked while the body arrives.
        if has_body and (refused := guard.refusal(request)) is not None:
            return refused
        if (refused := await upload.read(keep=has_body)) is not None:
            return refused
        response: HttpResponseBase = await view(request, **arguments)
        return response

    def _route(self, path: str) -> tuple[View, dict[str, str]]:
        """Return the view and its arguments. To resolve each path anew costs a tenth of a read."""
        if path.startswith(_KEYS) and (key := path.removeprefix(_KEYS)):
            # All keys have one route.
            return self._resolve(f"{_KEYS}key").func, {"key": key}
        found = self._resolve(path)
        return found.func, found.kwargs


def _bare_request(scope: Scope) -> HttpRequest:
    """Return a request without what may be malformed, for a refusal outside the middleware."""
    headers = [header for header in scope["headers"] if header[0] != b"content-type"]
    return ApiRequest({**scope, "query_string": b"", "headers": headers}, BytesIO())


def _stopping(request: HttpRequest) -> HttpResponseBase:
    reads = request.method in {"GET", "HEAD"}
    message = "The node is stopping" + ("" if reads else ": the write may still happen")
    response = retry_response(request, message) or failure(503, message, headers=RETRY_AFTER)
    return add_cors_headers(request, response)


def _is_batch_request(scope: Scope) -> bool:
    if scope["method"] != "POST":
        return False
    path: str = scope["path"].removeprefix(get_script_prefix(scope).rstrip("/"))
    return path.removesuffix("/") in {"/gossip/batch", "/gossip/messages"}


async def _send_while_connected(sending: Awaitable[None], receive: Receive) -> None:
    sent = asyncio.ensure_future(sending)
    disconnect = asyncio.ensure_future(receive())
    try:
        await asyncio.wait((sent, disconnect), return_when=asyncio.FIRST_COMPLETED)
        if sent.done():
            sent.result()
    finally:
        sent.cancel()
        disconnect.cancel()
        await asyncio.gather(sent, disconnect, return_exceptions=True)
