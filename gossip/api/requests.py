"""Creates Django request objects, and responds with 400 to requests that Django can't parse.

`ApiRequest` has a faster `headers` mapping, because Django's would take a tenth of a write's time.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from io import BytesIO
from typing import IO, Any

from django.core.exceptions import BadRequest, DisallowedHost
from django.core.handlers.asgi import ASGIRequest
from django.http import HttpResponse
from django.utils.functional import cached_property

from gossip.api.responses import failure
from gossip.utils.asgi import Scope

_UNPREFIXED = ("CONTENT_TYPE", "CONTENT_LENGTH")


def parse_request[R: ASGIRequest](kind: type[R], scope: Scope, body: IO[bytes]) -> R | HttpResponse:
    """Build a request, or return a 400 response for a malformed query string or `Content-Type`.

    Without this check, Django would raise an exception or log a traceback.
    """
    try:
        scope["query_string"].decode()
    except UnicodeDecodeError:
        return failure(400, "The query string is not valid UTF-8")
    try:
        request = kind(scope, body)
        # Check that the declared charset is a text encoding. Django would use any Python codec with
        # that name to decode a form, even `hex`.
        b"\xff".decode(request.encoding or "utf-8", errors="replace")
    except BadRequest, LookupError, TypeError, ValueError:
        # `Content-Type` is the only header that Django parses at this point. The type of the
        # exception depends on the Django version.
        return failure(400, "The header Content-Type is malformed")
    return request


def bare_request(scope: Scope) -> ApiRequest:
    """Build a request without the query string and `Content-Type`, which may be malformed.

    Use this to inspect a request, or to respond to it, outside the middleware.
    """
    headers = [header for header in scope["headers"] if header[0] != b"content-type"]
    return ApiRequest({**scope, "query_string": b"", "headers": headers}, BytesIO())


class _Headers(Mapping[str, str]):
    """A case-insensitive mapping of the HTTP headers in `request.META`."""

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

    # Override `__contains__` and `get` for speed. `Mapping`'s versions raise and catch an exception
    # for each missing header.

    def __contains__(self, name: Any) -> bool:
        return name.lower() in self._by_name

    def get(self, name: str, default: Any = None) -> Any:
        return self._by_name.get(name.lower(), default)


class CheckedRequest(ASGIRequest):
    """A request that leaves the validation of its `Host` header to the `HostCheck` middleware."""

    def get_host(self) -> str:
        """Return the host even if Django would reject it, for example because of an underscore."""
        with suppress(DisallowedHost):
            return super().get_host()
        host: str = self.META.get("HTTP_HOST", "")
        return host


class ApiRequest(CheckedRequest):
    """The request class that `ApiHandler` uses, with faster header lookups."""

    @cached_property
    def headers(self) -> Mapping[str, str]:  # type: ignore[override]
        """The HTTP headers, built from `request.META`."""
        return _Headers(self.META)
