"""Serves a node below a path of another site, such as `https://example.org/node1` (`PUBLIC_URL`).

A proxy may strip that prefix or pass it on. Inside, every path begins with it, as ASGI demands:
Django strips `root_path` when it looks up a path, and adds it to links.
"""

from typing import Final

from django.urls import Resolver404, resolve

from gossip.utils.asgi import Application, Receive, Scope, Send

STRIPPED: Final = b"x-forwarded-prefix"
"""The header with which proxies say that they strip a prefix."""


class Prefixed:
    """Gives every request the path that the client sees, with the prefix."""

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
        # A proxy that strips the prefix may block paths such as `/node1/admin/`. Nobody may get
        # around that with `/node1/node1/admin/`.
        if any(name == STRIPPED for name, _ in scope["headers"]):
            return False
        path: str = scope["path"]
        # If the prefix is `/gossip`, our own `/gossip/health` looks as if it had the prefix.
        return path.startswith(f"{self._prefix}/") and not _is_route(path)


def _is_route(path: str) -> bool:
    # Consul's interface takes every path below `/v1/`, which may as well be the prefix.
    if path.startswith("/v1/"):
        return False
    try:
        # The project's own URLs may have a pattern that takes every path.
        resolve(path, "gossip.urls")
    except Resolver404:
        return False
    return True
