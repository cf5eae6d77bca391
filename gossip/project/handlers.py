"""Django's handler within the node's bounds: for the owner's views, the admin, and the node's."""

import asyncio
from math import inf
from typing import Any

from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpResponse

from gossip.admin.guards import client_address, cross_origin_refusal, isolate
from gossip.api import handler
from gossip.api.middleware import GetResponse, add_cors_headers
from gossip.api.permissions import AROUND_VIEW, guard_of
from gossip.api.requests import CheckedRequest, bare_request, parse_request
from gossip.api.uploads import Upload, UploadBudget
from gossip.project.turns import Lane, Turn, close_connections
from gossip.utils.asgi import Message, Receive, Scope, Send


def max_body() -> float:
    """Return the bytes of a body that the project allows."""
    limit = getattr(settings, "DATA_UPLOAD_MAX_MEMORY_SIZE", None)
    return inf if limit is None else limit


def path_info(scope: Scope) -> str:
    """Return the path that Django will look up."""
    path: str = scope["path"]
    return path.removeprefix(settings.FORCE_SCRIPT_NAME or scope.get("root_path", ""))


class ProjectHandler(ASGIHandler):
    """Serves the owner's views: Django's handler, with a limit on the size of bodies."""

    request_class: type[CheckedRequest] = CheckedRequest

    def __init__(self, chain: GetResponse, budget: UploadBudget) -> None:
        """Create a handler that passes each request to `chain`, the middleware and the views."""
        self._chain, self._budget = chain, budget
        super().__init__()

    def load_middleware(self, is_async: bool = False) -> None:
        """Load nothing. Django creates each middleware only once, so all handlers share them."""

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Handle one request. Django stores the body, a large one on the disk."""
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
                # A stopping server must not wait for a thread that hangs in the database.
                serving.cancel()
                if not responded:
                    await self.send_response(handler.stopping(scope), send)
                raise
            if (refused := upload.refused) is not None:
                add_cors_headers(bare_request(scope), refused)
                await self.send_response(refused, upload.sender(refused, send))

    def _upload(self, scope: Scope, receive: Receive) -> Upload:
        return Upload(scope, receive, max_body(), self._budget)

    async def _serve(self, scope: Scope, upload: Upload, send: Send) -> None:
        await self._call_django(scope, upload.receive, send)

    async def _call_django(self, scope: Any, receive: Any, send: Any) -> None:
        # Its stubs have a type for each scope and message; ours are plain mappings.
        await super().__call__(scope, receive, send)

    def create_request(self, scope: Any, body_file: Any) -> Any:
        request = parse_request(self.request_class, scope, body_file)
        if isinstance(request, HttpResponse):
            return None, add_cors_headers(bare_request(scope), request)
        return request, None

    async def get_response_async(self, request: Any) -> Any:
        return await self._chain(request)


class _QueuedHandler(ProjectHandler):
    """Lets only so many requests run at once: see `gossip.project.turns`."""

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
                    self._lane.warn("request_queue_timeout", "A request failed with 503 after")
                    why = "Too many requests are under way: nothing was written or sent"
                    return upload.refuse(handler.unavailable(scope, why))
            return message

        async def sending(message: Message) -> None:
            turn.end()
            await send(message)

        scope = {**scope, AROUND_VIEW: turn.around_view}
        try:
            # This returns only when the thread is done, so a client that leaves frees no place.
            await self._call_django(scope, receiving, sending)
        finally:
            turn.end()


class NodeHandler(_QueuedHandler):
    """The long path: serves the node's views through the project's middleware."""

    def __init__(
        self, chain: GetResponse, budget: UploadBudget, lane: Lane, short: handler.ApiHandler
    ) -> None:
        super().__init__(chain, budget, lane)
        self._short = short

    def _upload(self, scope: Scope, receive: Receive) -> Upload:
        match = self._short.find(path_info(scope))
        if match is None or (guard := guard_of(match.func)) is None:
            return super()._upload(scope, receive)
        # A client that may not write must not use up the budget of those that may.
        request = bare_request(scope)
        may_write = request.method in {"POST", "PUT"} and guard.refusal(request) is None
        budget = self._short.budget if may_write else self._budget
        return Upload(scope, receive, min(handler.max_body(scope), max_body()), budget)

    async def get_response_async(self, request: Any) -> Any:
        response = await self._chain(request)
        if response.streaming:
            # A middleware may have connected again on the way out.
            await close_connections()
        return response


class AdminRequest(CheckedRequest):
    """A request as the browser sent it to a proxy."""

    def __init__(self, scope: Scope, body_file: Any) -> None:
        super().__init__(scope, body_file)
        # `REMOTE_HOST` remains the address that connected.
        self.META["REMOTE_ADDR"] = client_address(self)

    @property
    def scheme(self) -> str:
        """`https` if the `Origin` of a form says so for this host.

        Not every proxy reports TLS, and one behind another may report the opposite. Other sites
        cannot forge this, because the browser sets the origin of the page that sends a form.
        """
        by_tls = self.headers.get("Origin") == f"https://{self.META.get('HTTP_HOST')}"
        return "https" if by_tls else str(super().scheme)


class AdminHandler(_QueuedHandler):
    """Serves the admin, which shows keys, and so keeps pages of other origins out."""

    request_class = AdminRequest

    async def get_response_async(self, request: Any) -> Any:
        return isolate(cross_origin_refusal(request) or await self._chain(request))
