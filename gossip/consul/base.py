"""Base classes of the views below `/v1/`: option checks, errors and Consul's response headers."""

import re
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager
from functools import cached_property
from typing import Any, ClassVar, Final

from django.http.response import HttpResponseBase
from rest_framework.exceptions import APIException, ParseError
from rest_framework.request import Request

from gossip import services
from gossip.api import parsers
from gossip.api.access_rules import AccessLevel
from gossip.api.responses import PIECE, chunked, empty, json_text
from gossip.api.scopes import rights_of
from gossip.api.views.base import NodeView
from gossip.consul import blocking

DATACENTER: Final = "dc1"
DEFAULT_WAIT, MAX_WAIT = 300.0, 600.0
"""The default and maximum `wait` of a blocking query, in seconds. Both are the same as in Consul.
"""

_IGNORED_OPTIONS: Final = frozenset(
    {"cached", "consistent", "leader", "max_stale", "stale"}
    | {"merge-central-config", "near", "pretty"}
)
"""Options that are safe to ignore, because they don't affect which data is read or written.

In Consul, they choose the responding server, service mesh defaults, sort order or indentation.
"""
_IGNORED_IF_EMPTY: Final = frozenset({"filter", "ns", "partition", "peer", "token"})
_REGISTRATION: Final = re.compile(r"/v1/(agent/(service|check)|catalog)/(de)?register")
_SECONDS: Final = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600}
_SPAN: Final = rf"([0-9]{{1,18}}(?:\.[0-9]{{1,18}})?)({'|'.join(_SECONDS)})"


class UnsupportedFeature(APIException):
    """A 501 for a Consul feature that the node doesn't support.

    A 404 would be misleading, because clients interpret it as a missing key or session.
    """

    status_code = 501

    def __init__(self, what: str) -> None:
        super().__init__(f"This is gossipnode, not Consul: it does not support {what}")


class ConsulView(NodeView):
    """A view that rejects unsupported options, unless they are known to be safe to ignore."""

    checks_query = False

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        super().initial(request, *args, **kwargs)
        method = "GET" if request.method == "HEAD" else request.method or ""
        known = {
            "dc",
            # Consul's Go library adds `wait` even to writes once its `WaitTime` is set.
            "wait",
            *self.parameters.get(method, ()),
            *(("index",) if method == "GET" else ()),
        }
        for name, values in request.GET.lists():
            if _is_ignored(name, values):
                continue
            if name in {"acquire", "release"}:
                raise UnsupportedFeature("sessions and locks")
            if name not in known:
                raise UnsupportedFeature(f"the option {name[:64]!r} in this request")
            if len(values) > 1 and name != "tag":
                raise ParseError(f"`{name}` is given twice")
        if method != "GET":
            # A write doesn't wait, but Consul still rejects a malformed duration.
            _wait(request.GET.get("wait", ""))
        if request.GET.get("dc", "") not in {"", DATACENTER}:
            raise UnsupportedFeature(f"datacenters other than {DATACENTER}")
        if any(request.headers.get(f"X-Consul-{name}") for name in ("Namespace", "Partition")):
            raise UnsupportedFeature("namespaces and partitions")


class UnsupportedView(ConsulView):
    """Responds with 501 to every path under `/v1/` that has no other view."""

    needs: ClassVar = {
        "GET": AccessLevel.READ,
        **dict.fromkeys(("PUT", "POST", "DELETE"), AccessLevel.WRITE),
    }

    def initial(self, request: Request, *_args: Any, **_kwargs: Any) -> None:
        if "/v1/session/" in request.path:
            raise UnsupportedFeature("sessions and locks")
        if _REGISTRATION.search(request.path):
            raise UnsupportedFeature(
                "registration. Use tags, as in `gossipnode tag shop http://shop1:8080 --ttl 15`"
            )
        raise UnsupportedFeature(f"{request.method} {request.path[:200]!r}")

    async def get(self, _request: Request) -> HttpResponseBase:
        raise AssertionError("initial() should have rejected this request.")

    put = post = delete = get


class QueryView(ConsulView):
    """A view whose `GET` may be a blocking query."""

    needs: ClassVar[Mapping[str, AccessLevel]] = {"GET": AccessLevel.READ}
    is_one_key = False

    @cached_property
    def subject(self) -> str | None:
        """The key or service name in the path, or None if the path has neither.

        A trailing slash is significant in Consul's keys.
        """
        if (decoded := self.kwargs.get("key", self.kwargs.get("name"))) is None:
            return None
        return parsers.key_in_path(self.request, decoded, keep_slash=True)

    def body(self) -> AsyncIterator[bytes]:
        """Yield the response body in parts, or yield nothing for a 404.

        The same data must produce the same bytes on every node, because the index is their hash.
        """
        raise NotImplementedError

    def watch(self) -> AbstractAsyncContextManager[services.Watch]:
        """Start a watch for all changes that could affect the response body."""
        raise NotImplementedError

    def concerns(self) -> blocking.Concerns:
        """Return a predicate that is true for changes that could affect the last response body."""
        return blocking.any_change

    def version(self) -> int:
        """Return the version of the key that `body()` last read, or 0 if the key had no value.

        This is called only if `is_one_key` is true.
        """
        raise NotImplementedError

    async def get(self, request: Request, **_path: str) -> HttpResponseBase:
        index, wait = integer(request, "index") or 0, _wait(request.GET.get("wait", ""))
        own = self.parameters.get("GET", ())
        options = tuple((n, *v) for n, v in sorted(request.GET.lists()) if n in own)
        # Include the client's rights, so that clients with different permissions never share a
        # result. `id()` is safe here, because a token's `Rights` object outlives the requests that
        # use it.
        identity = request.path, self.subject, options, id(rights_of(request))
        version = self.version if self.is_one_key else None
        query = blocking.BlockingQuery(identity, self.body, self.concerns, version)
        if index:
            if not hasattr(request, "scope"):
                raise UnsupportedFeature(
                    "blocking queries under WSGI, where each would hold a thread"
                )
            async with self.watch() as watch:
                result, index = await query.wait(request, watch, index, wait)
        else:
            result = await query.read()
            index = result.index_after(0)
        response = _response(result)
        response["X-Consul-Index"] = str(index)
        response["X-Consul-KnownLeader"] = "true"
        response["X-Consul-LastContact"] = str(int(services.stale_for() * 1000))
        return response


def integer(request: Request, name: str) -> int | None:
    """Parse a query parameter as an unsigned 64-bit integer.

    Return None if the parameter is missing, or if it is `index` and is empty.
    """
    if (text := request.GET.get(name)) is None or (name == "index" and not text):
        return None
    if not re.fullmatch("[0-9]{1,20}", text) or int(text) >= 2**64:
        raise ParseError(f"`{name}` must be an integer from 0 to 2^64 - 1")
    return int(text)


def _is_ignored(name: str, values: list[str]) -> bool:
    """Return True if a request can ignore this option without reading or writing the wrong data."""
    return name in _IGNORED_OPTIONS or (name in _IGNORED_IF_EMPTY and not any(values))


def _wait(text: str) -> float:
    """Parse a `wait` duration in Go's notation, such as `1m30s`, and return it in seconds.

    An empty or zero duration means `DEFAULT_WAIT`, and the result is at most `MAX_WAIT`.
    """
    if not re.fullmatch(f"0|(?:{_SPAN}){{0,7}}", text):
        raise ParseError("`wait` must be a duration such as 500ms, 10s or 1m30s")
    seconds = sum(float(count) * _SECONDS[unit] for count, unit in re.findall(_SPAN, text))
    return min(seconds or DEFAULT_WAIT, MAX_WAIT)


def _response(result: blocking.Result) -> HttpResponseBase:
    """Build the HTTP response for a result. The response is never compressed."""
    if not result.parts:
        return empty(404, {"Content-Length": "0"})
    if result.size <= PIECE:
        return json_text(b"".join(result.parts))

    async def steps() -> AsyncIterator[list[bytes]]:
        # This closure keeps `result` alive while the response is being sent, so that its size still
        # counts towards the memory limit for responses (`blocking.MAX_HELD_BYTES`).
        for part in result.parts:
            yield [part]

    return chunked(steps(), "application/json")
