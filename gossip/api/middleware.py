"""Middleware for the node's views: checks of the client's address and `Host` header, and CORS.

All of it is async, so that it doesn't need a thread for each request.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence

from asgiref.sync import markcoroutinefunction
from django.conf import settings
from django.core.exceptions import MiddlewareNotUsed
from django.http import HttpRequest
from django.http.request import validate_host
from django.http.response import HttpResponseBase
from django.utils.cache import patch_vary_headers

from gossip.api.responses import STALE, empty, failure
from gossip.conf import NodeSettings
from gossip.utils.client_identity import Client

type GetResponse = Callable[[HttpRequest], Awaitable[HttpResponseBase]]

# Matches a host with an optional port. Django's `split_domain_port` would reject underscores.
_match_host = re.compile(r"([A-Za-z0-9._-]+|\[[A-Fa-f0-9:.]+\])(?::[0-9]*)?", re.ASCII).fullmatch

PROBES = frozenset({"/health", "/healthz", "/readyz", "/ws"})
"""Paths that accept any client address and any `Host` header.

Peers and orchestrators connect from other machines, using host names that the node can't know.
"""
HEALTH = "/gossip/health"
"""The path of the health report. GET and HEAD requests for it may have any `Host` header."""
NOT_LOCAL = "This node serves only direct requests from its own machine"
NOT_LOCAL_HINT = (
    "Send the request from the node's own machine, directly to localhost. To allow other clients,"
    " the node's operator must give every client a token, and set GOSSIP_HTTP_ACCESS=api."
)

CORS_HEADERS = {
    "Access-Control-Allow-Methods": "GET, HEAD, POST, PUT, DELETE",
    "Access-Control-Allow-Headers": (
        "Authorization, Content-Type, If-Match, If-None-Match, Last-Event-ID, X-Consul-Token"
    ),
    "Access-Control-Expose-Headers": (
        f"Age, ETag, Expires-At, {STALE}, Retry-After, X-Consul-Index,"
        " X-Consul-Results-Filtered-By-ACLs"
    ),
    # Seconds for which a browser may remember a preflight. Chrome's upper bound is 7200.
    "Access-Control-Max-Age": "600",
}


class _Middleware(ABC):
    sync_capable = False
    async_capable = True

    def __init__(self, get_response: GetResponse) -> None:
        self.get_response = get_response
        markcoroutinefunction(self)

    @abstractmethod
    async def __call__(self, request: HttpRequest) -> HttpResponseBase: ...


class LocalCheck(_Middleware):
    """With `GOSSIP_HTTP_ACCESS=local`, rejects non-local requests for any path except `PROBES`."""

    def __init__(self, get_response: GetResponse) -> None:
        super().__init__(get_response)
        if not settings.GOSSIP.local_http:
            raise MiddlewareNotUsed

    async def __call__(self, request: HttpRequest) -> HttpResponseBase:
        if Client.of_request(request).is_local or request.path_info.removesuffix("/") in PROBES:
            return await self.get_response(request)
        return failure(403, NOT_LOCAL, hint=NOT_LOCAL_HINT)


class HostCheck(_Middleware):
    """Rejects requests whose `Host` header isn't allowed, to prevent DNS rebinding attacks."""

    async def __call__(self, request: HttpRequest) -> HttpResponseBase:
        host = asked_host(request.headers, node := settings.GOSSIP)
        if is_allowed_host(host, node) or _accepts_any_host(request):
            return await self.get_response(request)
        setting = "GOSSIP_ALLOWED_HOSTS" if "*" in _listed_hosts(node) else "ALLOWED_HOSTS"
        return failure(400, f"The host '{host}' isn't in {setting}", reason="host")


class Cors(_Middleware):
    """Adds CORS headers for the origins in `GOSSIP_CORS_ORIGINS`. Unused if that setting is empty.

    This middleware runs before `HostCheck`, so that a web page can read why its request was
    rejected instead of seeing only a network error.
    """

    def __init__(self, get_response: GetResponse) -> None:
        super().__init__(get_response)
        if not settings.GOSSIP.cors_origins:
            raise MiddlewareNotUsed

    async def __call__(self, request: HttpRequest) -> HttpResponseBase:
        if request.method == "OPTIONS" and "Access-Control-Request-Method" in request.headers:
            return add_cors_headers(request, empty(204, {}))
        return add_cors_headers(request, await self.get_response(request))


def add_cors_headers(request: HttpRequest, response: HttpResponseBase) -> HttpResponseBase:
    """Add CORS headers to the response if the request's origin is in `GOSSIP_CORS_ORIGINS`."""
    origins: frozenset[str] = settings.GOSSIP.cors_origins
    if not origins:
        return response
    patch_vary_headers(response, ("Origin",))
    origin = request.headers.get("Origin", "")
    if origin in origins:
        response["Access-Control-Allow-Origin"] = origin
        for name, value in CORS_HEADERS.items():
            response[name] = value
    return response


def asked_host(headers: Mapping[str, str], node: NodeSettings) -> str | None:
    """Return the host that the client requested, which is normally the `Host` header.

    A standalone node with `USE_X_FORWARDED_HOST` prefers the `X-Forwarded-Host` header.
    """
    host, forwarded = headers.get("Host"), headers.get("X-Forwarded-Host")
    if forwarded is None or node.embedded or not settings.USE_X_FORWARDED_HOST:
        return host
    # A web page can set `X-Forwarded-Host` itself, so use that header only if the browser's `Host`
    # header is allowed too.
    return forwarded if is_allowed_host(host, node, proxied=True) else host


def is_allowed_host(host: str | None, node: NodeSettings, *, proxied: bool = False) -> bool:
    """Return True if the node accepts this value of the `Host` header.

    Pass `proxied=True` if the request also has a trusted `X-Forwarded-Host` header. IP addresses
    and the node's own host names are then accepted even if they aren't in `ALLOWED_HOSTS`.
    """
    if host is None:
        # HTTP/1.0 health checks may omit `Host`. Allowing that is safe, as browsers always send it.
        return True
    if (named := _match_host(host)) is None:
        return False
    listed = _listed_hosts(node)
    if (proxied or "*" in listed) and node.answers_to(named[1]):
        return True
    # Use Django's undocumented function, so that the patterns match in the same way as in Django.
    return validate_host(named[1].lower().removesuffix("."), set(listed) - {"*"})


def _listed_hosts(node: NodeSettings) -> Sequence[str]:
    """Return the `ALLOWED_HOSTS` patterns that apply to the node's views.

    Unlike in Django, `*` doesn't allow every host. It allows IP addresses, localhost, the hosts of
    the node's public URLs, and `GOSSIP_ALLOWED_HOSTS`.
    """
    if node.embedded:
        return ["*"]
    # If `ALLOWED_HOSTS` is empty, use the same default as Django.
    return settings.ALLOWED_HOSTS or (
        [".localhost", "127.0.0.1", "[::1]"] if settings.DEBUG else []
    )


def _accepts_any_host(request: HttpRequest) -> bool:
    path = request.path_info.removesuffix("/")
    return path in PROBES or (path == HEALTH and request.method in {"GET", "HEAD"})
