"""Serves a node under the path prefix of `PUBLIC_URL`, such as `https://example.org/node1`.

A proxy may strip the prefix or pass it on. This module makes every path start with the prefix, as
ASGI requires. Django removes `root_path` before it resolves a path, and adds it to generated URLs.
"""

from typing import Final

from django.urls import Resolver404, resolve

from gossip.utils.asgi import Application, Receive, Scope, Send

STRIPPED: Final = b"x-forwarded-prefix"
"""The header that a proxy sends to report that it has stripped a path prefix."""


class Prefixed:
    """ASGI middleware that sets `root_path`, and adds the prefix to paths that don't have it."""

    def __init__(self, application: Application, prefix: str) -> None:
        self._application = application
        self._prefix = prefix

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request or WebSocket."""
        whole = {**scope, "root_path": self._prefix}
        if scope["path"] == self._prefix:
            whole["path"] += "/"
        elif not self._has_prefix(scope):
            whole["path"] = self._prefix + scope["path"]
            if raw := scope.get("raw_path"):
                whole["raw_path"] = self._prefix.encode() + raw
        await self._application(whole, receive, send)

    def _has_prefix(self, scope: Scope) -> bool:
        # If the proxy reports that it stripped the prefix, don't strip it again. Otherwise a client
        # could request `/node1/node1/admin/` to bypass a proxy rule that blocks `/node1/admin/`.
        if any(name == STRIPPED for name, _ in scope["headers"]):
            return False
        path: str = scope["path"]
        # If the whole path is one of the node's routes, treat it as having no prefix. For example,
        # with the prefix `/gossip`, the path `/gossip/health` is the health route itself.
        return path.startswith(f"{self._prefix}/") and not _is_route(path)


def _is_route(path: str) -> bool:
    # Don't count paths under `/v1/` as routes. The Consul-compatible API matches all of them, so a
    # `PUBLIC_URL` prefix of `/v1` would never be recognized.
    if path.startswith("/v1/"):
        return False
    try:
        # Resolve only the node's URLs, because the project's may include a catch-all pattern.
        resolve(path, "gossip.urls")
    except Resolver404:
        return False
    return True
