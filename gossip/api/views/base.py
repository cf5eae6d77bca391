"""The base class of the API's views."""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from typing import Any, ClassVar, Final

from django.core.handlers.asgi import ASGIRequest
from django.db import connections
from django.db.transaction import non_atomic_requests
from django.http import HttpRequest, HttpResponse, StreamingHttpResponse
from django.http.response import HttpResponseBase
from rest_framework.renderers import JSONRenderer
from rest_framework.request import Request
from rest_framework.views import APIView

from gossip import services
from gossip.api import options, parsers
from gossip.api.access_rules import AccessLevel
from gossip.api.exceptions import EXPECTED, exception_handler
from gossip.api.responses import STALE, FirstRenderer, empty
from gossip.services.cluster import mark

type Handler = Callable[..., Awaitable[HttpResponseBase]]

MAX_FRESH_AGE: Final = 2.0
"""The threshold in seconds for the `Age` header.

A web process adds the header to reads once it has been out of contact with the node for this long.
"""

_KEY_ARGUMENTS: Final = ("key", "name", "id")
"""The URL arguments that views pass to `parsers.key_in_path`."""
_NEGOTIATOR: Final = FirstRenderer()


def outside_transactions(view: Callable[..., Any]) -> Callable[..., Any]:
    """Exempt a view from `ATOMIC_REQUESTS`, which Django doesn't allow for async views."""
    for alias in connections:
        view = non_atomic_requests(using=alias)(view)
    return view


class NodeView(APIView):
    """An `APIView` whose handler methods are coroutines.

    A request therefore doesn't occupy a thread while it waits for a write to be committed. The
    OpenAPI document uses the docstrings of handler methods as the summaries of its operations.
    """

    # Set these policies explicitly, so that the site's `REST_FRAMEWORK` defaults don't apply.
    authentication_classes = ()
    parser_classes = ()
    renderer_classes = (JSONRenderer,)
    # Exclude the node's views from any OpenAPI document that the site generates for its own API.
    schema = None

    needs: ClassVar[Mapping[str, AccessLevel]] = {}
    """The access level that each HTTP method requires.

    `HEAD` requires the same as `GET`. `gossip.api.urls` adds `OPTIONS` to its routes.
    """
    parameters: ClassVar[Mapping[str, Collection[str]]] = {}
    """The query parameters that each HTTP method accepts.

    For `GET`, set the view's `query` attribute to a serializer instead. Its fields are the accepted
    parameters.
    """
    checks_query = True
    """Whether to reject misspelt query parameters. Health probes accept any query string."""
    checks_data_options = False
    """Whether `GET` rejects, rather than ignores, misplaced options from `options.ACCEPTED_BY`.

    For example, `?limit=` is meant for listings, so it is rejected when reading a single key.
    """
    sends_age = True
    """Whether reads get an `Age` header while this process is out of contact with the node."""
    sends_stale = True
    """Whether to send `Gossip-Stale` when the node's keys or members may be out of date."""
    lists_keys = False
    """Whether `GET` returns a listing of keys, which may need `Gossip-Stale: partial`."""
    stale: str | None = None
    """The `Gossip-Stale` value of a listing, saved before a later call to the node replaces it."""
    inconclusive_errors: tuple[type[Exception], ...] = ()
    """The exceptions after which the response must have `"effect": "unknown"`.

    An exception normally tells whether anything was changed. A handler sets this attribute before
    a call for which that isn't true, such as one that writes in several steps.
    """

    async def dispatch(  # type: ignore[override]  # Django awaits the views of a class like this
        self, request: HttpRequest, *args: Any, **kwargs: Any
    ) -> HttpResponseBase:
        # DRF can't dispatch async views, so this method replaces its `dispatch`.
        self.request = self.initialize_request(request, *args, **kwargs)
        try:
            handler: Handler = getattr(self, (request.method or "").lower())
            self.initial(self.request, *args, **kwargs)
            if kwargs.keys().isdisjoint(_KEY_ARGUMENTS):
                parsers.refuse_lost_key(request)
            if request.META.get("QUERY_STRING"):
                self._check_query(request)
            response = await handler(self.request, *args, **kwargs)
            if isinstance(response, StreamingHttpResponse):
                response = await _deliverable(request, response)
            if self.sends_age and request.method in {"GET", "HEAD"}:
                _add_age(response)
        except EXPECTED as error:
            response = self.handle_exception(error)
        # Break reference cycles, so that the request is freed without the garbage collector.
        self.request.parser_context = {}
        vars(self).pop("head", None)
        if self.sends_stale:
            listing = self.lists_keys and request.method in {"GET", "HEAD"}
            if stale := self.stale or mark(listing=listing):
                # Convert the enum to a plain `str`, because WSGI rejects subclasses of `str`.
                _flag_as_outdated(response, STALE, str(stale))
        if request.method == "HEAD":
            return empty(response.status_code, response.headers)
        return response

    async def options(  # type: ignore[override]
        self, _request: Request, *_args: Any, **_kwargs: Any
    ) -> HttpResponseBase:
        return empty(204, {"Allow": ", ".join(self.allowed_methods)})

    def initialize_request(self, request: HttpRequest, *_args: Any, **_kwargs: Any) -> Request:
        """Wrap Django's request in a DRF `Request` that has no parsers or authenticators."""
        wrapped = Request(request, negotiator=_NEGOTIATOR)
        # Copy the frequently used attributes, for speed. DRF would proxy them, but only after a
        # failed attribute lookup each time.
        vars(wrapped).update(
            method=request.method,
            path=request.path,
            headers=request.headers,
            META=request.META,
            read=request.read,
            content_params=request.content_params,
        )
        if hasattr(request, "scope"):
            vars(wrapped)["scope"] = request.scope
        return wrapped

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Skip DRF's checks before a handler, because `RouteGuard` has authorized the request.

        DRF's authentication would also require `django.contrib.auth` to be installed.
        """

    def get_exception_handler(self) -> Callable[..., HttpResponse | None]:
        return exception_handler

    def _check_query(self, request: HttpRequest) -> None:
        # Skip OPTIONS, because a CORS preflight carries the query string of the actual request.
        if request.method == "OPTIONS" or not self.checks_query:
            return
        known = self.parameters.get(request.method or "", ())
        if request.method in {"GET", "HEAD"} and (query := getattr(self, "query", None)):
            known = query.fields
        options.check(request, known, checks_data_options=self.checks_data_options)


async def _deliverable(request: HttpRequest, response: StreamingHttpResponse) -> HttpResponseBase:
    """Adapt a streaming response so that it works with the site's server and middleware."""
    if isinstance(request, ASGIRequest):
        # Stop `GZipMiddleware` from compressing the stream. It would make each part a separate gzip
        # file, and many clients read only the first. Setting `Content-Encoding` would also stop it,
        # but peers reject responses with that header.
        request.META.pop("HTTP_ACCEPT_ENCODING", None)
        return response
    # Under WSGI, the event loop closes when the view returns, so read the whole stream now.
    parts: AsyncIterator[bytes] = aiter(response)
    return HttpResponse(b"".join([part async for part in parts]), headers=response.headers)


def _add_age(response: HttpResponseBase) -> None:
    """Add an `Age` header (RFC 9111, 5.1) if this process has lost contact with the node.

    The value is the number of seconds without contact. No header is added for up to `MAX_FRESH_AGE`
    seconds.
    """
    age = services.stale_for()
    if age > MAX_FRESH_AGE:
        _flag_as_outdated(response, "Age", str(int(age)))


def _flag_as_outdated(response: HttpResponseBase, header: str, value: str) -> None:
    """Add a header that warns of old data, and keep the response out of caches.

    A later 304 response couldn't remove the header from a browser's copy (RFC 9111, 3.2).
    """
    response.headers[header] = value
    response.headers.setdefault("Cache-Control", "no-store")
