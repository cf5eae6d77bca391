"""Django's own handler within the node's bounds, and the choice between it and the short path.

The short path is `gossip.api.handler`, which skips `MIDDLEWARE` and starts no thread. It serves the
node's own views, and only while the project's settings have no rule for them.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from math import inf
from typing import Any, Final

from channels.routing import URLRouter
from django.conf import global_settings, settings
from django.core.exceptions import DisallowedHost
from django.core.handlers.asgi import ASGIHandler, ASGIRequest
from django.urls import Resolver404, URLPattern, get_resolver, re_path

from gossip.api import handler
from gossip.api.batches import MAX_BATCH
from gossip.api.middleware import PROBES, HostCheck, add_cors_headers, is_allowed_host
from gossip.api.permissions import ISOLATION, RouteGuard, guard_of, is_loaded_by_other_page
from gossip.api.policies import has_policies
from gossip.api.requests import bare_request, parse_request
from gossip.api.responses import failure
from gossip.api.uploads import Upload, UploadBudget
from gossip.host.asgi_wrappers import Lazy, is_refused_as_remote
from gossip.routing import refuse
from gossip.runtime.websocket import NOT_A_LINK
from gossip.utils.asgi import Application, Message, Receive, Scope, Send
from gossip.utils.loopback import is_loopback_address

NEUTRAL_MIDDLEWARE: Final = frozenset(
    {
        "gossip.api.middleware.HostCheck",
        "django.middleware.security.SecurityMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
        "django.middleware.clickjacking.XFrameOptionsMiddleware",
    }
)
"""Middleware that lets every request through to the node's views, while no setting of it is set.

The list repeats `settings.py` on purpose: whatever the owner adds there must not count as neutral.
"""
_THEIR_SETTINGS: Final = ("SECURE_", "X_FRAME_", "USE_X_", "PREPEND_WWW", "DISALLOWED_USER_AGENTS")
"""How the names of those settings begin."""
AT_ONCE: Final = 4
"""Requests of the admin that run at the same time, each in a thread of its own; others wait."""
BODIES: Final = 8 * 1_048_576
"""Bytes of all bodies under way that no token vouches for, such as those before a login."""
_KIND: Final = "gossip.kind"
"""The key in the scope that says whose view it is: "node", "admin" or "project"."""


def has_rules() -> bool:
    """Whether the project's settings may refuse a request for the node's views, or change it."""
    names = (name for name in dir(global_settings) if name.startswith(_THEIR_SETTINGS))
    return (
        not NEUTRAL_MIDDLEWARE.issuperset(settings.MIDDLEWARE)
        or any(map(settings.is_overridden, names))  # type: ignore[misc]  # not in the stubs
        or has_policies()
        or _max_body() < MAX_BATCH
    )


def http_router() -> Application:
    """Return the application that gives each HTTP request to one of the two handlers."""
    # A mistake in the URLs ends the start, instead of failing each request.
    _ = get_resolver().url_patterns
    short, may_skip = handler.ApiHandler(), not has_rules()
    # An unchanged project may never need the middleware.
    long = Lazy(lambda: ProjectHandler(short)) if may_skip else ProjectHandler(short)

    async def choose(scope: Scope, receive: Receive, send: Send) -> None:
        path = _path_info(scope)
        is_short = (may_skip and short.serves(path)) or (
            # The short path refuses other machines before it reads their bodies.
            is_refused_as_remote(scope) and path.removesuffix("/") not in PROBES
        )
        await (short if is_short else long)(scope, receive, send)

    return choose


def websocket_router(routes: Sequence[URLPattern]) -> Application:
    """Return the application for the project's consumers. It refuses what HTTP would refuse."""
    router = URLRouter([*routes, re_path("", refuse)])  # type: ignore[arg-type]

    async def route(scope: Scope, receive: Receive, send: Send) -> None:
        async def sending(message: Message) -> None:
            await send({**message, NOT_A_LINK: True})

        hosts = (value.decode("latin-1") for name, value in scope["headers"] if name == b"host")
        known = all(is_allowed_host(host, settings.GOSSIP) for host in hosts)
        # Channels raises an error for a path outside `root_path`, or without a slash.
        has_path = scope["path"].startswith(f"{scope.get('root_path', '')}/")
        allowed = known and has_path and not is_refused_as_remote(scope)
        await (router if allowed else refuse)(scope, receive, sending)

    return route


class ProjectRequest(ASGIRequest):
    """A request of `ProjectHandler`. `HostCheck` checks its `Host`."""

    def get_host(self) -> str:
        """Return the host, even if it has an underscore, which Django's own method refuses."""
        with suppress(DisallowedHost):
            return super().get_host()
        host: str = self.META.get("HTTP_HOST", "")
        return host


class AdminRequest(ProjectRequest):
    """A request as the browser sent it to a proxy."""

    def __init__(self, scope: Scope, body_file: Any) -> None:
        super().__init__(scope, body_file)
        # A proxy on this machine has many clients, and appends the address of each. From any other
        # machine, the header may be forged. `REMOTE_HOST` stays the address that connected.
        seen = self.headers.get("X-Forwarded-For", "").rpartition(",")[2].strip()
        if seen and is_loopback_address(self.META.get("REMOTE_ADDR", "")):
            self.META["REMOTE_ADDR"] = seen

    @property
    def scheme(self) -> str:
        """`https` if the `Origin` of a form says so for this host.

        Not every proxy reports TLS, and one behind another may report the opposite. Other sites
        cannot forge this, because the browser sets the origin of the page that sends a form.
        """
        by_tls = self.headers.get("Origin") == f"https://{self.META.get('HTTP_HOST')}"
        return "https" if by_tls else str(super().scheme)


class ProjectHandler(ASGIHandler):
    """Django's handler, behind the node's own middleware and its bounds on bodies."""

    def __init__(self, short: handler.ApiHandler) -> None:
        super().__init__()
        self._short = short
        self._for_node = handler.with_middleware(super().get_response_async)
        # Whatever `MIDDLEWARE` has, or in whichever order. GOSSIP_CORS_ORIGINS is for our views.
        self._for_others = HostCheck(super().get_response_async)
        self._budget = UploadBudget(max(BODIES, 3 * _max_body()))
        self._slots = asyncio.Semaphore(AT_ONCE)
        self._tasks: set[asyncio.Task[list[Message]]] = set()

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Handle one request. A slow client holds no thread while it sends."""
        guard, kind = None, "node"
        with suppress(Resolver404):
            match = self._short.route(_path_info(scope))
            if (guard := guard_of(match.func)) is None:
                kind = "admin" if "admin" in {*match.app_names, match.url_name} else "project"
        scope = {**scope, _KIND: kind}
        with self._upload(scope, receive, guard) as upload:
            if (refused := await upload.read()) is not None:
                if not upload.aborted:
                    add_cors_headers(bare_request(scope), refused)
                    await self.send_response(refused, upload.sender(refused, send))
            elif kind == "admin":
                await self._serve_admin(scope, upload, send)
            else:
                await self._serve(scope, upload.replay(receive), send)

    def _upload(self, scope: Scope, receive: Receive, guard: RouteGuard | None) -> Upload:
        if guard is None:
            return Upload(scope, receive, _max_body(), self._budget)
        # A client that may not write must not use up the budget of those that may.
        request = bare_request(scope)
        may_write = request.method in {"POST", "PUT"} and guard.refusal(request) is None
        budget = self._short.budget if may_write else self._budget
        return Upload(scope, receive, min(handler.max_body(scope), _max_body()), budget)

    async def _serve(self, scope: Any, receive: Any, send: Send) -> None:
        responded = False

        async def sending(message: Any) -> None:
            nonlocal responded
            responded = True
            await send(message)

        try:
            await super().__call__(scope, receive, sending)
        except asyncio.CancelledError:
            if not responded:
                await self.send_response(handler.stopping(scope), send)
            raise

    async def _serve_admin(self, scope: Scope, upload: Upload, send: Send) -> None:
        # Shielded: the thread cannot be stopped, so it keeps its slot if the client leaves.
        task = asyncio.create_task(self._buffered_response(scope, upload.replay(asyncio.Future)))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        for message in await asyncio.shield(task):
            await send(message)

    async def _buffered_response(self, scope: Any, receive: Any) -> list[Message]:
        outgoing: list[Message] = []

        async def send(message: Any) -> None:
            outgoing.append(message)

        async with self._slots:
            await super().__call__(scope, receive, send)
        return outgoing

    def create_request(self, scope: Any, body_file: Any) -> Any:
        kind = AdminRequest if scope[_KIND] == "admin" else ProjectRequest
        request = parse_request(kind, scope, body_file)
        if isinstance(request, ProjectRequest):
            return request, None
        return None, add_cors_headers(bare_request(scope), request)

    async def get_response_async(self, request: Any) -> Any:
        if (kind := request.scope[_KIND]) != "admin":
            return await (self._for_node if kind == "node" else self._for_others)(request)
        if is_loaded_by_other_page(request):
            response: Any = failure(403, "Pages of other origins may not use the admin")
        else:
            response = await self._for_others(request)
        for name, value in ISOLATION.items():
            response[name] = value
        return response


def _path_info(scope: Scope) -> str:
    path: str = scope["path"]
    return path.removeprefix(settings.FORCE_SCRIPT_NAME or scope.get("root_path", ""))


def _max_body() -> float:
    """Return the bytes of a body that the project allows."""
    limit = getattr(settings, "DATA_UPLOAD_MAX_MEMORY_SIZE", None)
    return inf if limit is None else limit
