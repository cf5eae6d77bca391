"""Helpers for the ASGI applications in front of Django: lazy loading and the local-only check."""

import asyncio
from collections.abc import Callable

from django.conf import settings

from gossip.utils.asgi import Application, Receive, Scope, Send
from gossip.utils.client_identity import Client


class Lazy:
    """An ASGI application that is loaded on its first request, by calling `load` in a thread.

    If `load` raises an exception, all waiting requests fail, and the next request tries again.
    """

    def __init__(self, load: Callable[[], Application]) -> None:
        self._load = load
        self._loading: asyncio.Task[Application] | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        if self._loading is None or _failed(self._loading):
            self._loading = asyncio.create_task(asyncio.to_thread(self._load))
        # Shield the task from cancellation, because other requests may be waiting for it too.
        application = await asyncio.shield(self._loading)
        await application(scope, receive, send)


def _failed(loading: asyncio.Task[Application]) -> bool:
    return loading.done() and (loading.cancelled() or loading.exception() is not None)


def is_refused_as_remote(scope: Scope) -> bool:
    """Return True if `GOSSIP_HTTP_ACCESS=local` applies and the client's address isn't loopback.

    A request that a proxy has forwarded counts as remote too. The caller should pass a remote HTTP
    request to the API, which serves the health probes and rejects everything else.
    """
    return bool(settings.GOSSIP.local_http) and not Client.of_scope(scope).is_local
