"""Creates Django's requests, and refuses what it cannot parse.

Those of the API have headers that are cheap to look up: Django's take a tenth of a write's time.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from io import BytesIO
from typing import IO, Any, TypeVar

from django.core.exceptions import BadRequest, DisallowedHost
from django.core.handlers.asgi import ASGIRequest
from django.http import HttpResponse
from django.utils.functional import cached_property

from gossip.api.responses import failure
from gossip.utils.asgi import Scope

R = TypeVar("R", bound=ASGIRequest)

_UNPREFIXED = ("CONTENT_TYPE", "CONTENT_LENGTH")


def parse_request(kind: type[R], scope: Scope, body: IO[bytes]) -> R | HttpResponse:
    """Return the request, or a 400. Django's own handlers would log a traceback, or raise."""
    try:
        scope["query_string"].decode()
    except UnicodeDecodeError:
        return failure(400, "The query string is not valid UTF-8")
    try:
        request = kind(scope, body)
        # Django decodes forms with any codec that Python has by this name, even `hex`.
        b"\xff".decode(request.encoding or "utf-8", errors="replace")
    except (BadRequest, LookupError, TypeError, ValueError):
        # It parses no other header so early. Which error it raises depends on its version.
        return failure(400, "The header Content-Type is malformed")
    return request


def bare_request(scope: Scope) -> "ApiRequest":
    """Return a request without what may be malformed, for a decision outside the middleware."""
    headers = [header for header in scope["headers"] if header[0] != b"content-type"]
    return ApiRequest({**scope, "query_string": b"", "headers": headers}, BytesIO())


class _Headers(Mapping[str, str]):
    """The headers in `META`, by names in any case."""

    def __init__(self, meta: dict[str, Any]) -> None:
        self._by_name: dict[str, str] = {
            name.removeprefix("HTTP_").replace("_", "-").lower(): value
            for name, value in meta.items()
            if name[:5] == "HTTP_" or name in _UNPREFIXED
        }

    def __getitem__(self, name: str) -> str:
        return self._by_name[name.lower()]

    def __iter__(self) -> Iterator[str]:
        return iter(self._by_name)

    def __len__(self) -> int:
        return len(self._by_name)

    # Those of `Mapping` raise and catch an exception for each header that is absent.

    def __contains__(self, name: Any) -> bool:
        return name.lower() in self._by_name

    def get(self, name: str, default: Any = None) -> Any:
        return self._by_name.get(name.lower(), default)


class CheckedRequest(ASGIRequest):
    """A request whose `Host` is left to `HostCheck`."""

    def get_host(self) -> str:
        """Return the host, even if it has an underscore, which Django's own method refuses."""
        with suppress(DisallowedHost):
            return super().get_host()
        host: str = self.META.get("HTTP_HOST", "")
        return host


class ApiRequest(CheckedRequest):
    """A request of `ApiHandler`."""

    @cached_property
    def headers(self) -> Mapping[str, str]:  # type: ignore[override]
        """The headers, which Django has read into `META`."""
        return _Headers(self.META)
