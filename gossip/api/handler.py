"""A version of Django's ASGI handler that uses no threads, for views that need no database.

Django's own handler starts a thread for each request, in which it sends the `request_started` and
`request_finished` signals that manage database connections. The node's views are coroutines that
need no database connection of their own. The two signals would take longer than the rest of the
request, and 1,000 waiting writes would occupy 1,000 threads.

This handler runs its own async middleware and ignores the `MIDDLEWARE` setting. A standalone node
therefore uses Django's handler instead if the project has middleware or settings that could affect
the node's views. See `gossip.project.routers`.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache, partial
from typing import Any, Final, cast

from django.conf import settings
from django.core.exceptions import MiddlewareNotUsed
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.exception import convert_exception_to_response
from django.http import HttpRequest
from django.http.response import HttpResponseBase
from django.urls import Resolver404, ResolverMatch, resolve, set_script_prefix, set_urlconf
from django.utils.module_loading import import_string

from gossip.api import throttling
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
"""The middleware that `ApiHandler` runs, outermost first."""

MAX_UPLOAD_BYTES: Final = 32 * 1_048_576
"""The limit on the total size of the request bodies that one `ApiHandler` holds, in bytes.

The first `uploads.SMALL_BODY_BYTES` bytes of each body don't count. Raising the limit wouldn't let
more large batches succeed. They are parsed one at a time (see `gossip.api.throttling`), so
additional batches would time out in the queue.
"""
ROUTE_CACHE_SIZE: Final = 64
"""The number of recent paths whose resolved routes are cached."""
_KEYS: Final = "/gossip/data/"
_UPLOAD: Final = "gossip.upload"
"""The `request.META` key of the `Upload` object from which `_call_view` reads the request body."""
RECEIVE: Final = "gossip.receive"
"""The `request.META` key of ASGI's `receive` callable, which lets a view detect a disconnect.

When a client disconnects, `ApiHandler` cancels the view only if the request has a large body. A
long-polling view must therefore await `receive()`, and stop when that call returns.
"""


class ApiHandler(ASGIHandler):
    """An ASGI application that serves async views over HTTP. Create it after `django.setup()`."""

    def __init__(self, urlconf: str | None = None, inline: Sequence[str] = ()) -> None:
        """Create the handler. If `urlconf` is given, it is used instead of `ROOT_URLCONF`.

        `inline` lists the dotted paths of extra middleware to run without a thread. The hooks of
        that middleware must not do any I/O.
        """
        self._inline = inline
        super().__init__()
        self._urlconf = urlconf
        self.budget = UploadBudget(MAX_UPLOAD_BYTES)
        self._resolve = lru_cache(ROUTE_CACHE_SIZE)(
            partial(resolve, urlconf=urlconf or settings.ROOT_URLCONF)
        )

    def load_middleware(self, is_async: bool = False) -> None:  # noqa: ARG002  (Django's signature)
        """Wrap the views in this module's `MIDDLEWARE`, instead of the project's middleware."""
        respond: GetResponse = self._call_view
        for name in reversed(self._inline):
            respond = _without_thread(name, convert_exception_to_response(respond))
        self._chain = with_middleware(respond)

    # Use `Any`, because we pass plain mappings where Django's stubs expect a specific type for each
    # scope and message.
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
            if response.streaming:
                # Stop if the client disconnects, because nobody is reading. Start the task here, so
                # that the stream is opened and closed even if the client has already gone.
                await upload.while_connected(asyncio.create_task(sending))
            else:
                await sending

    async def _respond(self, scope: Scope, upload: Upload, receive: Receive) -> HttpResponseBase:
        request = parse_request(ApiRequest, scope, upload.body)
        if not isinstance(request, ApiRequest):
            return add_cors_headers(bare_request(scope), request)
        # Set the script prefix and the URLconf only if they differ from Django's defaults. They
        # needn't be reset afterwards, because each request runs in a new task that starts with the
        # defaults.
        if prefix := request.META["SCRIPT_NAME"]:
            set_script_prefix(prefix)
        if self._urlconf:
            # Django also looks up the error views, such as `handler404`, in this URLconf.
            set_urlconf(self._urlconf)
        request.META[_UPLOAD] = upload
        request.META[RECEIVE] = receive
        response: HttpResponseBase = await self._chain(request)
        return response

    async def _call_view(self, request: HttpRequest) -> HttpResponseBase:
        """Receive the request body and call the view.

        The body is stored only if the request's headers pass the route's access check.
        """
        upload: Upload = request.META[_UPLOAD]
        if (refused := upload.too_large()) is not None:
            return refused
        match = self.route(request.path_info)
        if (guard := guard_of(match.func)) is None:
            return failure(403, "This URL isn't served, because its view has no access rules")
        # Keep the body only for POST and PUT, which need more than read access. Otherwise, a
        # read-only client could fill the memory that request bodies share (`MAX_UPLOAD_BYTES`).
        has_body = request.method in {"POST", "PUT"}
        # Check access before receiving the body. The view checks again, because the token may be
        # revoked while the body arrives.
        if has_body and (refused := guard.refusal(request)) is not None:
            return refused
        if (refused := await upload.read(keep=has_body)) is not None:
            return refused
        arguments = match.kwargs
        if match is self._key_route:
            arguments = {"key": request.path_info.removeprefix(_KEYS)}
        view: Awaitable[HttpResponseBase] = match.func(request, **arguments)
        if not (has_body and upload.size > throttling.SMALL_BODY_BYTES):
            return await view
        # A large request may wait in a queue, where later requests overtake it. Cancel it if its
        # client gives up, as Django's handler does, or it could undo that client's next write.
        return await upload.while_connected(view) or disconnected()

    def serves(self, path: str) -> bool:
        """Return True if the path resolves to one of the node's views that no decorator wraps."""
        if (match := self.find(path)) is None:
            return False
        # A decorator that uses `functools.wraps` copies the view's `guard` attribute, so a
        # decorated view has a guard too. `guard.view` is the undecorated view, so compare with
        # that.
        return (guard := guard_of(match.func)) is not None and guard.view is match.func

    def find(self, path: str) -> ResolverMatch | None:
        """Return the route that matches a path, or None if there isn't one."""
        try:
            return self.route(path)
        except Resolver404:
            return None

    def route(self, path: str) -> ResolverMatch:
        """Return the route that matches a path, or raise `Resolver404`.

        Routes are cached, because resolving the path would take a tenth of a read request's time.
        """
        is_key = path.startswith(_KEYS) and path != _KEYS
        return self._key_route if is_key and self._key_route else self._resolve(path)

    @cached_property
    def _key_route(self) -> ResolverMatch | None:
        """The cached route that all `/gossip/data/<key>` paths share.

        This is None unless the route comes first in the URLconf, because an earlier pattern might
        match some keys.
        """
        with suppress(Resolver404):
            match = resolve(f"{_KEYS}key", self._urlconf or settings.ROOT_URLCONF)
            if len(match.tried or ()) == 1 and guard_of(match.func):
                return match
        return None


def with_middleware(respond: GetResponse) -> GetResponse:
    """Wrap `respond` in this module's `MIDDLEWARE`."""
    chain: Any = convert_exception_to_response(respond)
    for middleware in reversed(MIDDLEWARE):
        with suppress(MiddlewareNotUsed):
            chain = convert_exception_to_response(middleware(chain))
    return cast("GetResponse", chain)


def _without_thread(name: str, respond: Any) -> GetResponse:
    """Wrap `respond` in the middleware with the dotted path `name`.

    The middleware's `process_request` and `process_response` methods are called directly on the
    event loop. Django's `MiddlewareMixin` would call them in a thread.
    """
    middleware = import_string(name)(respond)
    before = getattr(middleware, "process_request", lambda _: None)

    async def call(request: HttpRequest) -> Any:
        return middleware.process_response(request, before(request) or await respond(request))

    return call


def disconnected() -> HttpResponseBase:
    """Return the response that middleware sees for a request dropped after its client has gone."""
    return failure(400, "The client disconnected")


def stopping(scope: Scope) -> HttpResponseBase:
    """Return a "retry later" response for a request that was cancelled by shutdown.

    Without a response from us, the ASGI server would send a 500.
    """
    if scope["method"] in {"GET", "HEAD"}:
        return unavailable(scope, "The node is stopping", "stopping")
    return unavailable(scope, "The node is stopping: the write may still happen", "unanswered")


def unavailable(scope: Scope, message: str, reason: str) -> HttpResponseBase:
    """Return a response that tells the client to retry, normally with status 503.

    A browser's `EventSource` doesn't reconnect after a 503. For such a client, return status 200
    and a short event stream that makes the browser reconnect.
    """
    request = bare_request(scope)
    response = retry_response(request, message) or failure(
        503, message, headers=RETRY_AFTER, reason=reason
    )
    return add_cors_headers(request, response)


def path_info(scope: Scope) -> str:
    """Return the path that Django will resolve, without the script name or root path."""
    path: str = scope["path"]
    return path.removeprefix(settings.FORCE_SCRIPT_NAME or scope.get("root_path", ""))


def max_body(scope: Scope) -> int:
    """Return the body size limit, in bytes, for a request to one of the node's views."""
    if scope["method"] != "POST":
        return MAX_BODY
    is_batch = path_info(scope).strip("/") in {"gossip/batch", "gossip/messages"}
    return MAX_BATCH if is_batch else MAX_BODY
