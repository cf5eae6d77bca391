"""Django's ASGI handler without threads, for views that touch no database.

The stock handler starts a thread for each request. There it sends the signals `request_started` and
`request_finished`, which manage database connections. Our views are coroutines that never touch the
database. The two signals would cost more than all the rest of a request, and 1,000
waiting writes would hold 1,000 threads.

This handler has its own middlewares, all coroutines, and skips the setting `MIDDLEWARE`. So a
standalone node uses it only where that changes nothing: see `gossip.project.routers`.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache, partial
from typing import Any, Final, cast

from django.conf import settings
from django.core.exceptions import MiddlewareNotUsed
from django.core.handlers.asgi import ASGIHandler, get_script_prefix
from django.core.handlers.exception import convert_exception_to_response
from django.http import HttpRequest
from django.http.response import HttpResponseBase
from django.urls import Resolver404, ResolverMatch, resolve, set_script_prefix, set_urlconf
from django.utils.module_loading import import_string

from gossip.api.batches import MAX_BATCH
from gossip.api.exceptions import RETRY_AFTER
from gossip.api.middleware import Cors, GetResponse, HostCheck, LocalCheck, add_cors_headers
from gossip.api.parsers import MAX_BODY
from gossip.api.permissions import guard_of
from gossip.api.requests import ApiRequest, bare_request, parse_request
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

    def __init__(self, urlconf: str | None = None, inline: Sequence[str] = ()) -> None:
        """`urlconf` replaces `ROOT_URLCONF`. `inline` names middleware whose hooks do no I/O."""
        self._inline = inline
        super().__init__()
        self._urlconf = urlconf
        self.budget = UploadBudget(BODIES)
        self._resolve = lru_cache(ROUTE_CACHE_SIZE)(
            partial(resolve, urlconf=urlconf or settings.ROOT_URLCONF)
        )

    def load_middleware(self, is_async: bool = False) -> None:  # noqa: ARG002  (Django's signature)
        """Put `MIDDLEWARE` of this module around the views."""
        respond: GetResponse = self._call_view
        for name in reversed(self._inline):
            respond = _without_thread(name, convert_exception_to_response(respond))
        self._chain = with_middleware(respond)

    # Django's stubs have a type for each scope and message; ours are plain mappings.
    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        with Upload(scope, receive, max_body(scope), self.budget) as upload:
            try:
                response = await self._respond(scope, upload, receive)
            except asyncio.CancelledError:
                await self.send_response(stopping(scope), send)
                raise
            if upload.aborted:
                return
            sending = self.send_response(response, upload.sender(response, send))
            # A write goes on when its client has gone. A stream ends, because nobody reads it.
            await (_send_while_connected(sending, receive) if response.streaming else sending)

    async def _respond(self, scope: Scope, upload: Upload, receive: Receive) -> HttpResponseBase:
        request = parse_request(ApiRequest, scope, upload.body)
        if not isinstance(request, ApiRequest):
            return add_cors_headers(bare_request(scope), request)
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
        match = self.route(request.path_info)
        if (guard := guard_of(match.func)) is None:
            return failure(403, "This route does not say which rights it needs")
        # A client that may only read must not use up the upload budget.
        has_body = request.method in {"POST", "PUT"}
        # The view runs its guard again: the token may be revoked while the body arrives.
        if has_body and (refused := guard.refusal(request)) is not None:
            return refused
        if (refused := await upload.read(keep=has_body)) is not None:
            return refused
        arguments = match.kwargs
        if match is self._key_route:
            arguments = {"key": request.path_info.removeprefix(_KEYS)}
        response: HttpResponseBase = await match.func(request, **arguments)
        return response

    def serves(self, path: str) -> bool:
        """Whether the path leads to one of the node's own views, with nothing around it."""
        if (match := self.find(path)) is None:
            return False
        # A decorator of the project copies the attributes of the view that it wraps.
        return (guard := guard_of(match.func)) is not None and guard.view is match.func

    def find(self, path: str) -> ResolverMatch | None:
        """Like `route`, but return None for an unknown path."""
        try:
            return self.route(path)
        except Resolver404:
            return None

    def route(self, path: str) -> ResolverMatch:
        """Return the route of a path. To resolve each path anew costs a tenth of a read."""
        is_key = path.startswith(_KEYS) and path != _KEYS
        return self._key_route if is_key and self._key_route else self._resolve(path)

    @cached_property
    def _key_route(self) -> ResolverMatch | None:
        """The one route of all keys; None if a pattern of the project comes first."""
        with suppress(Resolver404):
            match = resolve(f"{_KEYS}key", self._urlconf or settings.ROOT_URLCONF)
            if len(match.tried or ()) == 1 and guard_of(match.func):
                return match
        return None


def with_middleware(respond: GetResponse) -> GetResponse:
    """Return this function behind `MIDDLEWARE` of this module."""
    chain: Any = convert_exception_to_response(respond)
    for middleware in reversed(MIDDLEWARE):
        with suppress(MiddlewareNotUsed):
            chain = convert_exception_to_response(middleware(chain))
    return cast("GetResponse", chain)


def _without_thread(name: str, respond: Any) -> GetResponse:
    """Do what `MiddlewareMixin` does, which would call each hook in a thread."""
    middleware = import_string(name)(respond)
    before = getattr(middleware, "process_request", lambda _: None)

    async def call(request: HttpRequest) -> Any:
        return middleware.process_response(request, before(request) or await respond(request))

    return call


def stopping(scope: Scope) -> HttpResponseBase:
    """Return the response to a request that an ending server cancels. Its own would be a 500."""
    doubt = "" if scope["method"] in {"GET", "HEAD"} else ": the write may still happen"
    return unavailable(scope, f"The node is stopping{doubt}")


def unavailable(scope: Scope, message: str) -> HttpResponseBase:
    """Return a response that makes the client try again."""
    request = bare_request(scope)
    response = retry_response(request, message) or failure(503, message, headers=RETRY_AFTER)
    return add_cors_headers(request, response)


def max_body(scope: Scope) -> int:
    """Return the most bytes in the body of this request for one of the node's views."""
    if scope["method"] != "POST":
        return MAX_BODY
    path: str = scope["path"].removeprefix(get_script_prefix(scope).rstrip("/"))
    return (
        MAX_BATCH if path.removesuffix("/") in {"/gossip/batch", "/gossip/messages"} else MAX_BODY
    )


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
