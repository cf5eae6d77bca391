"""The base class of all views."""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from typing import Any, ClassVar, Final, TypeAlias

from django.core.handlers.asgi import ASGIRequest
from django.db import connections
from django.db.transaction import non_atomic_requests
from django.http import HttpRequest, HttpResponse, StreamingHttpResponse
from django.http.response import HttpResponseBase
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from gossip import services
from gossip.api import options
from gossip.api.exceptions import EXPECTED, exception_handler
from gossip.api.permissions import AccessLevel
from gossip.api.responses import STALE, FirstRenderer, JSONRenderer, empty, json_text
from gossip.services.cluster import mark

Handler: TypeAlias = Callable[..., Awaitable[HttpResponseBase]]

FRESH: Final = 2.0
"""Seconds for which the last report of the node counts as current."""

_RENDERER: Final = JSONRenderer()
_NEGOTIATOR: Final = FirstRenderer()


def outside_transactions(view: Callable[..., Any]) -> Callable[..., Any]:
    """Exempt a view from `ATOMIC_REQUESTS` of a host project: it touches no database."""
    for alias in connections:
        view = non_atomic_requests(using=alias)(view)
    return view


class NodeView(APIView):
    """An `APIView` whose handlers are coroutines.

    A request that waits for its commit holds a coroutine, not a thread. The docstring of a handler
    is its summary in the OpenAPI document.
    """

    # Each policy is set here, so that `REST_FRAMEWORK` of a host project does not apply.
    authentication_classes = ()
    permission_classes = ()
    throttle_classes = ()
    parser_classes = ()
    renderer_classes = (JSONRenderer,)
    content_negotiation_class = FirstRenderer
    versioning_class = None
    # The OpenAPI document of a host project leaves our views out.
    schema = None

    needs: ClassVar[Mapping[str, AccessLevel]] = {}
    """What each method needs. `gossip.api.urls` serves no other method."""
    parameters: ClassVar[Mapping[str, Collection[str]]] = {}
    """The names that each method takes in its query. `GET` takes the fields of `query`."""
    checks_query = True
    """Whether near misses of these names are refused. A probe takes any query."""
    checks_data_options = False
    """Whether `GET` refuses the options of the data that it does not take, such as `limit`."""
    sends_age = True
    """Whether responses get `Age`: in another process, the node's data may be old."""
    sends_stale = True
    """Whether responses are about keys or members, and get `Gossip-Stale` if that applies."""
    lists_keys = False
    """Whether `GET` lists keys, and may omit some."""

    async def dispatch(  # type: ignore[override]  # Django awaits the views of a class like this
        self, request: HttpRequest, *args: Any, **kwargs: Any
    ) -> HttpResponseBase:
        self.request = self.initialize_request(request, *args, **kwargs)
        self.headers: dict[str, str] = {}
        try:
            handler: Handler = getattr(self, (request.method or "").lower())
            self.initial(self.request, *args, **kwargs)
            if request.META.get("QUERY_STRING"):
                self._check_query(request)
            response = await handler(self.request, *args, **kwargs)
            if isinstance(response, Response):
                response = _rendered(self.finalize_response(self.request, response))
            elif isinstance(response, StreamingHttpResponse):
                response = await _deliverable(request, response)
            if self.sends_age and request.method in {"GET", "HEAD"}:
                _add_age(response)
        except EXPECTED as error:
            response = self.handle_exception(error)
        # Without these cycles the request is freed at once, and not by the garbage collector.
        self.request.parser_context = {}
        vars(self).pop("head", None)
        if self.sends_stale:
            listing = self.lists_keys and request.method in {"GET", "HEAD"}
            if stale := mark(listing=listing):
                # WSGI takes no subclass of `str`.
                response.headers[STALE] = str(stale)
        if request.method == "HEAD":
            return empty(response.status_code, response.headers)
        return response

    async def options(  # type: ignore[override]
        self, _request: Request, *_args: Any, **_kwargs: Any
    ) -> HttpResponseBase:
        return empty(204, {"Allow": ", ".join(self.allowed_methods)})

    def initialize_request(self, request: HttpRequest, *_args: Any, **_kwargs: Any) -> Request:
        """Wrap the request, without parsers and authenticators."""
        wrapped = Request(request, negotiator=_NEGOTIATOR)
        # REST framework finds these too, but only after an exception at each use.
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

    def perform_content_negotiation(
        self,
        request: Request,  # noqa: ARG002  (DRF's signature)
        force: bool = False,  # noqa: ARG002
    ) -> tuple[JSONRenderer, str]:
        """Return the only renderer."""
        return _RENDERER, _RENDERER.media_type

    def perform_authentication(self, request: Request) -> None:
        """Do nothing: users would need Django's apps for them."""

    def get_exception_handler(self) -> Callable[..., HttpResponse | None]:
        return exception_handler

    def _check_query(self, request: HttpRequest) -> None:
        # A preflight has the query of another request.
        if request.method == "OPTIONS" or not self.checks_query:
            return
        known = self.parameters.get(request.method or "", ())
        if request.method in {"GET", "HEAD"} and (query := getattr(self, "query", None)):
            known = query.fields
        options.check(request, known, checks_data_options=self.checks_data_options)


def _rendered(response: Response) -> HttpResponse:
    """Return a plain response: Django would start a thread for one that has a method `render`."""
    return json_text(response.rendered_content, response.status_code, response.headers)


async def _deliverable(request: HttpRequest, response: StreamingHttpResponse) -> HttpResponseBase:
    """Return the stream in a form that the server and middleware of a host project pass on."""
    if isinstance(request, ASGIRequest):
        # `GZipMiddleware` would make each part a gzip file of its own, and many clients read only
        # the first. The other way to stop it is `Content-Encoding`, which peers refuse.
        request.META.pop("HTTP_ACCEPT_ENCODING", None)
        return response
    # Under WSGI the event loop ends with the view.
    parts: AsyncIterator[bytes] = aiter(response)
    return HttpResponse(b"".join([part async for part in parts]), headers=response.headers)


def _add_age(response: HttpResponseBase) -> None:
    """Add the `Age` of a response that is older than `FRESH` (RFC 9111, 5.1)."""
    age = services.stale_for()
    if age > FRESH:
        response.headers["Age"] = str(int(age))
