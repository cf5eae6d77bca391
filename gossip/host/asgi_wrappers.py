"""Helpers for the ASGI applications in front of Django: lazy loading and the local-only check."""

import asyncio
from collections.abc import Callable

from django.conf import settings

from gossip.utils.asgi import Application, Receive, Scope, Send
from gossip.utils.loopback import is_forwarded, is_loopback_address


class Lazy:
    """An application that is loaded at its first request. `load` runs in a thread, once.

    If it raises, all requests that wait for it fail, and the next one tries again.
    """

    def __init__(self, load: Callable[[], Application]) -> None:
        self._load = load
        self._loading: asyncio.Task[Application] | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        if self._loading is None or _failed(self._loading):
            self._loading = asyncio.create_task(asyncio.to_thread(self._load))
        # Shielded, because other requests wait for the same task.
        application = await asyncio.shield(self._loading)
        await application(scope, receive, send)


def _failed(loading: asyncio.Task[Application]) -> bool:
    return loading.done() and (loading.cancelled() or loading.exception() is not None)


def is_refused_as_remote(scope: Scope) -> bool:
    """Whether `GOSSIP_HTTP_ACCESS=local` applies, and the request comes from another machine.

    Pass such a request to the API, which serves the health probes and refuses all else.
    """
    if not settings.GOSSIP.local_http:
        return False
    address = (scope.get("client") or ("",))[0]
    names = (name.decode("latin-1") for name, _ in scope["headers"])
    return not is_loopback_address(address) or is_forwarded(names)
