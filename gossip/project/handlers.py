"""Subclasses of Django's ASGI handler that limit the size of request bodies.

There is one each for the project's own views, the admin, and the node's views. The last two also
limit the number of concurrent requests.
"""

import asyncio
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from math import inf
from typing import Any

from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpResponse
from django.http.response import HttpResponseBase

from gossip.admin.guards import cross_origin_refusal, isolate
from gossip.api import handler
from gossip.api.middleware import GetResponse, add_cors_headers
from gossip.api.permissions import AROUND_VIEW, guard_of
from gossip.api.requests import CheckedRequest, bare_request, parse_request
from gossip.api.uploads import Upload, UploadBudget
from gossip.project.turns import Lane, Turn, close_connections
from gossip.utils.asgi import Message, Receive, Scope, Send
from gossip.utils.client_identity import Client


def max_body() -> float:
    """Return the maximum size of a request body in bytes, from `DATA_UPLOAD_MAX_MEMORY_SIZE`."""
    limit = getattr(settings, "DATA_UPLOAD_MAX_MEMORY_SIZE", None)
    return inf if limit is None else limit


class ProjectHandler(ASGIHandler):
    """Django's handler with a limit on the size of request bodies, for the project's own views."""

    request_class: type[CheckedRequest] = CheckedRequest
    too_large = ""
    """The text that replaces the JSON error for an oversized body. `{}` stands for the limit."""

    def __init__(self, chain: GetResponse, budget: UploadBudget) -> None:
        """Create a handler that passes each request to `chain`, the middleware and the views."""
        self._chain, self._budget = chain, budget
        super().__init__()

    def load_middleware(self, is_async: bool = False) -> None:
        """Do nothing. All handlers share one chain, so that each middleware is created once."""

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Handle one request. Django buffers the whole body, on disk if it is large."""
        responded = False

        async def sending(message: Message) -> None:
            nonlocal responded
            responded = True
            await send(message)

        with self._upload(scope, receive) as upload:
            serving = asyncio.create_task(self._serve(scope, upload, sending))
            try:
                await asyncio.shield(serving)
            except asyncio.CancelledError:
                # The server is stopping. Respond without waiting for the view, whose thread may be
                # blocked on the database.
                serving.cancel()
                if not responded:
                    await self.send_response(handler.stopping(scope), send)
                raise
            if (refused := upload.refused) is not None:
                if self.too_large and refused.status_code == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
                    text = self.too_large.format(max_body())
                    headers = {"Content-Type": "text/plain", "Content-Length": len(text)}
                    refused = HttpResponse(text, status=413, headers={**refused.headers, **headers})
                add_cors_headers(bare_request(scope), refused)
                await self.send_response(refused, upload.sender(refused, send))

    def _upload(self, scope: Scope, receive: Receive) -> Upload:
        return Upload(scope, receive, max_body(), self._budget)

    async def _serve(self, scope: Scope, upload: Upload, send: Send) -> None:
        await self._call_django(scope, upload.receive, send)

    async def _call_django(self, scope: Any, receive: Any, send: Any) -> None:
        # This wrapper exists for type checking. Django's stubs have a type for each scope and
        # message, while ours are plain mappings.
        await super().__call__(scope, receive, send)

    def create_request(self, scope: Any, body_file: Any) -> Any:
        request = parse_request(self.request_class, scope, body_file)
        if isinstance(request, HttpResponse):
            return None, add_cors_headers(bare_request(scope), request)
        return request, None

    async def get_response_async(self, request: Any) -> Any:
        return await self._chain(request)


class _QueuedHandler(ProjectHandler):
    """A handler that limits the number of concurrent requests. See `gossip.project.turns`."""

    def __init__(self, chain: GetResponse, budget: UploadBudget, lane: Lane) -> None:
        super().__init__(chain, budget)
        self._lane = lane

    async def _serve(self, scope: Scope, upload: Upload, send: Send) -> None:
        turn = Turn(self._lane)

        async def receiving() -> Message:
            message = await upload.receive()
            if message["type"] == "http.request" and not message.get("more_body"):
                try:
                    await turn.begin()
                except TimeoutError:
                    self._lane.warn(
                        "request_queue_timeout", "A request failed with 503 after waiting for"
                    )
                    why = "Too many requests are under way: nothing was written or sent"
                    return upload.refuse(handler.unavailable(scope, why, "overloaded"))
            return message

        async def sending(message: Message) -> None:
            turn.end()
            await send(message)

        async def around_view(view: Callable[[], Awaitable[HttpResponseBase]]) -> HttpResponseBase:
            # Django cancels a request when its client disconnects, but a synchronous middleware
            # that is already running still calls the view.
            return handler.disconnected() if upload.aborted else await turn.around_view(view)

        scope = {**scope, AROUND_VIEW: around_view}
        try:
            # This returns only when the view's thread has finished, so a client can't free its slot
            # in the queue by disconnecting.
            await self._call_django(scope, receiving, sending)
        finally:
            turn.end()


class NodeHandler(_QueuedHandler):
    """Serves the node's views through the project's middleware (the *long path* in `routers`)."""

    def __init__(
        self, chain: GetResponse, budget: UploadBudget, lane: Lane, short: handler.ApiHandler
    ) -> None:
        super().__init__(chain, budget, lane)
        self._short = short

    def _upload(self, scope: Scope, receive: Receive) -> Upload:
        match = self._short.find(handler.path_info(scope))
        if match is None or (guard := guard_of(match.func)) is None:
            return super()._upload(scope, receive)
        # Use a separate upload budget for authorized writes, so that unauthorized clients can't
        # exhaust it.
        request = bare_request(scope)
        may_write = request.method in {"POST", "PUT"} and guard.refusal(request) is None
        budget = self._short.budget if may_write else self._budget
        return Upload(scope, receive, min(handler.max_body(scope), max_body()), budget)

    async def get_response_async(self, request: Any) -> Any:
        response = await self._chain(request)
        if response.streaming:
            # Don't hold a database connection while streaming. A middleware may have opened a new
            # one while it processed the response.
            await close_connections()
        return response


class AdminRequest(CheckedRequest):
    """An admin request that reports the browser's address and scheme, even behind a proxy."""

    def __init__(self, scope: Scope, body_file: Any) -> None:
        super().__init__(scope, body_file)
        # `REMOTE_HOST` is the address of the direct client, which may be a proxy.
        client = Client.of_request(self)
        self.META.update(REMOTE_ADDR=client.address, REMOTE_HOST=client.connected_from)

    @property
    def scheme(self) -> str:
        """The URL scheme, which is `https` if the `Origin` header is this host's HTTPS origin.

        Not every proxy reports that the browser used TLS, and a proxy behind another proxy may
        report plain HTTP. Other sites can't forge `Origin`, because the browser sets it to the
        origin of the page that submits a form.
        """
        by_tls = self.headers.get("Origin") == f"https://{self.META.get('HTTP_HOST')}"
        return "https" if by_tls else str(super().scheme)


class AdminHandler(_QueuedHandler):
    """Serves the admin, and stops other origins from embedding its pages, which show the data.

    If the admin is inside `i18n_patterns()`, its URLs, such as `/de/admin/`, resolve only after
    middleware has run. The node can't recognize requests for such URLs as admin requests in
    advance, so they don't reach this handler. That has these effects:

    - The requests aren't queued.
    - Behind a proxy, `REMOTE_ADDR` contains the proxy's address.
    - Behind an HTTPS proxy, Django may treat the requests as plain HTTP, so the project should set
      `SECURE_PROXY_SSL_HEADER`. At the usual admin URLs, the node detects HTTPS from the `Origin`
      header that a browser sends with a form.
    - A project's own `AdminSite` is no longer protected from pages on other origins.

    The checkout's admin site still rejects other origins and limits failed logins inside
    `i18n_patterns()`.
    """

    request_class = AdminRequest
    too_large = "Nothing was saved, because the form is larger than {:,} bytes. Enter less text."

    async def get_response_async(self, request: Any) -> Any:
        return isolate(cross_origin_refusal(request) or await self._chain(request))
