"""Sends requests below `/admin/` to Django's stock handler, with its middleware and its threads.

All others go to `ApiHandler`. The admin is loaded at the first request for it: a node that nobody
administers never loads its modules.
"""

import asyncio
from importlib import import_module
from typing import Any, Final

from django.conf import settings
from django.core.handlers.asgi import ASGIHandler, ASGIRequest

from gossip.api.permissions import ISOLATION, is_loaded_by_other_page
from gossip.api.requests import parse_request
from gossip.api.responses import failure
from gossip.api.uploads import Upload, UploadBudget
from gossip.host.asgi_wrappers import Lazy, is_refused_as_remote
from gossip.utils.asgi import Application, Message, Receive, Scope, Send
from gossip.utils.loopback import is_loopback_address

PATH: Final = f"{settings.GOSSIP.path_prefix}/admin"
URLS: Final = "gossip.admin.urls"
AT_ONCE: Final = 4
"""Requests that run at the same time, each in a thread of its own; others wait."""
BODIES: Final = 8 * 1_048_576
"""Bytes of all bodies under way. They come before the login, so the API has a separate budget."""


class AdminBranch:
    """Serves the admin; everything else goes to `application`."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._admin = Lazy(_load)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one HTTP request."""
        path = scope["path"]
        admin = (path == PATH or path.startswith(f"{PATH}/")) and not is_refused_as_remote(scope)
        await (self._admin if admin else self._application)(scope, receive, send)


class AdminRequest(ASGIRequest):
    """A request as the browser sent it to a proxy. `HostCheck` checks its `Host`."""

    def __init__(self, scope: Scope, body_file: Any) -> None:
        super().__init__(scope, body_file)
        # A proxy on this machine has many clients, and appends the address of each. From any other
        # machine, the header may be forged. `REMOTE_HOST` stays the address that connected.
        seen = self.headers.get("X-Forwarded-For", "").rpartition(",")[2].strip()
        if seen and is_loopback_address(self.META.get("REMOTE_ADDR", "")):
            self.META["REMOTE_ADDR"] = seen

    def get_host(self) -> str:
        """Return the `Host` header; Django's own method refuses names with an underscore."""
        host: str = self.META.get("HTTP_HOST", "")
        return host

    @property
    def scheme(self) -> str:
        """`https` if the `Origin` of a form says so for this host.

        Not every proxy reports TLS, and one behind another may report the opposite. Other sites
        cannot forge this, because the browser sets the origin of the page that sends a form.
        """
        by_tls = self.headers.get("Origin") == f"https://{self.get_host()}"
        return "https" if by_tls else str(super().scheme)


class AdminHandler(ASGIHandler):
    """Looks up paths in the URLs of the admin."""

    def __init__(self) -> None:
        super().__init__()
        self._slots = asyncio.Semaphore(AT_ONCE)
        self._budget = UploadBudget(BODIES)
        self._tasks: set[asyncio.Task[list[Message]]] = set()

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Handle one request. A slow client does not delay the others."""
        with Upload(scope, receive, settings.DATA_UPLOAD_MAX_MEMORY_SIZE, self._budget) as upload:
            if (refused := await upload.read()) is None:
                await self._serve(scope, upload.body.getvalue(), send)
            elif not upload.aborted:
                await self.send_response(refused, upload.sender(refused, send))

    async def _serve(self, scope: Any, body: bytes, send: Send) -> None:
        # Shielded: the thread cannot be stopped, so it keeps its slot if the client leaves.
        task = asyncio.create_task(self._buffered_response(scope, body))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        for message in await asyncio.shield(task):
            await send(message)

    async def _buffered_response(self, scope: Any, body: bytes) -> list[Message]:
        incoming: list[Message] = [{"type": "http.request", "body": body, "more_body": False}]
        outgoing: list[Message] = []

        async def receive() -> Any:
            if not incoming:
                await asyncio.Event().wait()
            return incoming.pop()

        async def send(message: Any) -> None:
            outgoing.append(message)

        async with self._slots:
            await super().__call__(scope, receive, send)
        return outgoing

    def create_request(self, scope: Any, body_file: Any) -> Any:
        request = parse_request(AdminRequest, scope, body_file)
        if not isinstance(request, AdminRequest):
            return None, request
        if is_loaded_by_other_page(request):
            return None, failure(403, "Pages of other origins may not use the admin")
        request.urlconf = URLS
        return request, None

    async def send_response(self, response: Any, send: Any) -> None:
        for name, value in ISOLATION.items():
            response[name] = value
        await super().send_response(response, send)


def _load() -> Application:
    import_module(URLS)
    return AdminHandler()
