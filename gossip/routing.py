"""Routes WebSocket connections: peers reach `GossipConsumer` at `/ws`."""

import re
from urllib.parse import unquote, urlsplit

from channels.routing import ProtocolTypeRouter, URLRouter
from django.conf import settings
from django.urls import path, re_path

from gossip.consumers import GossipConsumer
from gossip.logs.logger import get_logger
from gossip.runtime.websocket import PATH
from gossip.utils.asgi import Application, Receive, Scope, Send

websocket_urlpatterns = [path("ws", GossipConsumer.as_asgi())]

_log = get_logger()


def websocket_application(
    elsewhere: Application | None = None, *, standalone: bool = False
) -> Application:
    """Return the ASGI application for WebSockets.

    Peers connect at the path of `GOSSIP_PUBLIC_URL`, or at `/ws` by default. Other connections go
    to `elsewhere`, or are rejected if it is None.

    A proxy may strip a path prefix, so `/ws` normally accepts peers even if the URL has another
    path. However, if a site passes `elsewhere`, that extra route is left out, because the site may
    have its own consumer at `/ws`.
    """
    public = unquote(urlsplit(settings.GOSSIP.gossip_public_url or "").path) or PATH
    paths = {public, PATH} if elsewhere is None or standalone else {public}
    if _has_route(elsewhere, public):
        _log.warning(
            "websocket_path_taken",
            path=public,
            detail="The node uses this path for connections from peers, so your project's WebSocket"
            " route at the same path is unreachable.",
            remedy="Use a different path in GOSSIP_PUBLIC_URL, such as /gossip/ws.",
        )
    prefixes = (re.escape(each.removesuffix("ws").lstrip("/")) for each in paths)
    peers = URLRouter([re_path(f"^{each}", URLRouter(websocket_urlpatterns)) for each in prefixes])
    others = elsewhere or refuse

    async def application(scope: Scope, receive: Receive, send: Send) -> None:
        # Dispatch by hand instead of using a catch-all route, because `URLRouter` modifies the
        # scope and raises an error for a path outside `root_path`. Clear `root_path`, because our
        # patterns match the full path that peers connect to.
        if scope["path"] in paths:
            await peers({**scope, "root_path": ""}, receive, send)
        else:
            await others(scope, receive, send)

    return application


async def refuse(_scope: Scope, receive: Receive, send: Send) -> None:
    """Refuse the handshake of a WebSocket."""
    await receive()
    await send({"type": "websocket.close"})


def _has_route(application: object, path: str) -> bool:
    """Return True if the application's Channels routers have a WebSocket consumer at `path`."""
    router = _url_router(application)
    for route in router.routes if router else ():
        match = route.pattern.match(path.lstrip("/"))
        if match and (_url_router(route.callback) is None or _has_route(route.callback, match[0])):
            return True
    return False


def _url_router(application: object) -> URLRouter | None:
    """Unwrap any middleware and return the `URLRouter` for WebSockets, or None if none is found."""
    if application is None or isinstance(application, URLRouter):
        return application
    if isinstance(application, ProtocolTypeRouter):
        return _url_router(application.application_mapping.get("websocket"))
    # ASGI middleware usually stores the wrapped application in one of these attributes.
    wrapped = (getattr(application, name, None) for name in ("inner", "application", "app"))
    return _url_router(next(filter(None, wrapped), None))
