"""The guard that checks each HTTP request before its view runs.

Each route declares an `AccessLevel` for each of its methods, and its `RouteGuard` rejects all other
methods. The guard's check doesn't use the body, so the body of a rejected request needn't be
stored. `access_rules` decides whether the client has the required access. The view then uses
`scopes` to check individual keys, topics and tags.
"""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial, wraps
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.http.response import HttpResponseBase
from rest_framework.exceptions import NotAuthenticated, PermissionDenied

from gossip.api import access_rules, policies
from gossip.api.access_rules import OPEN_LEVELS, READ_LEVELS, AccessLevel, authorize, valid_token
from gossip.api.exceptions import RETRY_AFTER, OtherUser, OutOfScope
from gossip.api.middleware import NOT_LOCAL, NOT_LOCAL_HINT
from gossip.api.responses import empty, failure, retry_response
from gossip.api.scopes import RIGHTS
from gossip.conf import NodeSettings
from gossip.core.errors import ConfigurationError
from gossip.logs.logger import ThrottledWarnings
from gossip.utils.client_identity import Client

BEARER_CHALLENGE = 'Bearer realm="gossip"'
BASIC_CHALLENGE = 'Basic realm="gossip", charset="UTF-8"'
"""The `WWW-Authenticate` header for reads. It makes a browser ask for the token as a password.

The browser then sends the password with every request from the node's pages. That includes event
streams, for which scripts can't set headers. We use Basic authentication rather than a cookie,
because a cookie would need a login page.
"""

ISOLATION: Final = {"Cross-Origin-Resource-Policy": "same-origin", "X-Frame-Options": "DENY"}
"""Headers that stop web pages from other origins from embedding a response.

The first covers scripts, styles and images, and the second covers frames and objects. Neither
affects links or CORS requests.
"""

AROUND_VIEW: Final = "gossip.around_view"
"""The ASGI scope key of an optional hook that wraps the view.

After the access checks, `guarded` awaits `hook(call_view)` instead of calling the view directly.
"""

View = Callable[..., Awaitable[HttpResponseBase]]
_METHOD_ORDER: Final = ("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS")
_PLAIN_TEXT: Final = "text/plain; charset=utf-8"
_ADMITTED: Final = "gossip.admitted"
"""The `request.META` key that records a passed access check, so that it needn't be repeated.

The value is a pair: the `RouteGuard` that allowed the request, and the node's settings at the time.
"""

_warnings: Final = ThrottledWarnings()


class RouteGuard:
    """The access check of one route. It looks at a request's method and headers, not its body."""

    serves_page = False
    """Whether people open the route in a browser, and should receive refusals as plain text."""

    def __init__(self, needs: Mapping[str, AccessLevel], headers: Mapping[str, str]) -> None:
        """Create a guard. `needs` maps each HTTP method to the access level that it requires.

        `HEAD` requires the same level as `GET`. `headers` are added to the guard's own error
        responses.
        """
        self._needs = {**needs, "HEAD": needs["GET"]} if "GET" in needs else needs
        self._headers = headers
        self._allow = {"Allow": ", ".join(sorted(self._needs, key=_METHOD_ORDER.index))}
        self.view: View | None = None
        """The view function that runs this guard. `guarded()` sets it."""

    def refusal(self, request: HttpRequest) -> HttpResponse | None:
        """Return an error response, or None if the request is allowed.

        For an allowed request, this stores the client's rights for `rights_of`.
        """
        node = settings.GOSSIP
        # For a POST or PUT, this method may run twice: by `ApiHandler` before the body arrives,
        # and then by the view. Skip the second check unless the node's settings have changed. If
        # `GOSSIP_TOKENS_FILE` is set, always check again, because the token may have been revoked.
        guard, checked_with = request.META.get(_ADMITTED, (None, None))
        if guard is self and checked_with is node and not node.tokens_file:
            return None
        return self._check(request, node)

    async def project_refusal(
        self, request: HttpRequest, arguments: dict[str, str]
    ) -> HttpResponse | None:
        """Apply the project's REST framework policies, and return an error response or None.

        The response has REST framework's status and headers, but the node's JSON error format.
        """
        if self._needs[request.method or ""] in OPEN_LEVELS:
            return None
        token = valid_token(request, settings.GOSSIP)
        if (theirs := await sync_to_async(policies.refusal)(request, arguments, token)) is None:
            return None
        headers = {name: value for name, value in theirs.items() if name != "Content-Type"}
        data = getattr(theirs, "data", None)
        why = (isinstance(data, dict) and data.get("detail")) or theirs.reason_phrase
        return self._refuse(request, theirs.status_code, str(why), self._allow | headers)

    def isolate(self, request: HttpRequest, response: HttpResponseBase) -> None:
        """Add the `ISOLATION` headers to the response if the request needs read access."""
        if self._needs.get(request.method or "") in READ_LEVELS:
            for name, value in ISOLATION.items():
                response[name] = value

    def _check(self, request: HttpRequest, node: NodeSettings) -> HttpResponse | None:
        need = self._needs.get(request.method or "")
        must_be_local = node.local_http and need is not AccessLevel.PROBE
        if must_be_local and not Client.of_request(request).is_local:
            return self._refuse(request, 403, NOT_LOCAL, hint=NOT_LOCAL_HINT)
        if need is None:
            why = f'Method "{request.method}" not allowed.'
            return self._refuse(request, 405, why, self._allow)
        try:
            request.META[RIGHTS] = authorize(request, need, node)
        except NotAuthenticated as error:
            return self._unauthenticated(request, need, str(error))
        except PermissionDenied as error:
            if isinstance(error, OtherUser):
                # The client may never read the response.
                _warnings.warn("client_refused", detail=f"{error}. {error.hint}")
            # A browser asks for another password only after a 401 response.
            asks_again = isinstance(error, OutOfScope) and self._shows_page(request)
            challenge = {"WWW-Authenticate": BASIC_CHALLENGE} if asks_again else {}
            status = 401 if asks_again else 403
            return self._refuse(request, status, str(error), challenge, getattr(error, "hint", ""))
        except (ConfigurationError, OSError) as error:
            # The tokens file fails to load only in a Django site, which keeps running when its node
            # fails to start. The node's log has the details.
            why = "The node can't load GOSSIP_TOKENS_FILE"
            if isinstance(error, OSError):
                why = f"The node can't look up the caller's user at the moment ({error.strerror})"
            return retry_response(request, why) or self._refuse(request, 503, why, RETRY_AFTER)
        request.META[_ADMITTED] = self, node
        return None

    def _unauthenticated(self, request: HttpRequest, need: AccessLevel, why: str) -> HttpResponse:
        page = request.headers.get("Gossip-Page")
        if page and (need not in READ_LEVELS or access_rules.bearer_token(request)):
            # This request is from the status page or the API docs. After a 401, the browser would
            # drop the login with which it reads that page.
            hint = "Click Authorize at the top of this page, and enter a token." * (page == "docs")
            return failure(403, why, reason="unauthenticated", hint=hint)
        challenge = BASIC_CHALLENGE if need in READ_LEVELS else BEARER_CHALLENGE
        return self._refuse(request, 401, why, {"WWW-Authenticate": challenge})

    def _shows_page(self, request: HttpRequest) -> bool:
        return self.serves_page and "text/html" in request.headers.get("Accept", "")

    def _refuse(
        self,
        request: HttpRequest,
        status: int,
        why: str,
        headers: Mapping[str, str] = frozendict(),
        hint: str = "",
    ) -> HttpResponse:
        # A 404 comes from one of the project's permission classes. The path does exist.
        reason = "forbidden" if status == 404 else ""
        headers = {**self._headers, **headers}
        refused = failure(status, why, headers=headers, reason=reason, hint=hint)
        if self._shows_page(request):
            refused = HttpResponse(f"{why}\n{hint}", _PLAIN_TEXT, status, headers=headers)
        _keep_from_caches(refused)
        return empty(status, refused.headers) if request.method == "HEAD" else refused


def guarded(
    view: Callable[..., Any],
    needs: Mapping[str, AccessLevel],
    headers: Mapping[str, str] = frozendict(),
    guard_class: type[RouteGuard] = RouteGuard,
) -> View:
    """Wrap a view so that a `RouteGuard` checks each request. `guard_of` returns that guard."""
    guard = guard_class(needs, headers)

    @wraps(view)
    async def checked(request: HttpRequest, **arguments: str) -> HttpResponseBase:
        refused = guard.refusal(request)
        if refused is None and policies.has_policies():
            refused = await guard.project_refusal(request, arguments)
        if refused is not None:
            return _uncompressed(request, refused)
        call = partial(view, request, **arguments)
        around = getattr(request, "scope", {}).get(AROUND_VIEW)
        response: HttpResponseBase = await (around(call) if around else call())
        _keep_from_caches(response)
        guard.isolate(request, response)
        return response if response.status_code < 400 else _uncompressed(request, response)

    # Exempt the view from Django's CSRF check. The guard checks tokens and `Origin` instead.
    vars(checked).update(guard=guard, csrf_exempt=True)
    guard.view = checked
    return checked


def _uncompressed(request: HttpRequest, error: HttpResponseBase) -> HttpResponseBase:
    """Stop `GZipMiddleware` from compressing an error response, and return that response.

    A proxy that has retried a write must edit the error to say that the first attempt may have been
    stored. nginx can't edit a compressed body.
    """
    request.META.pop("HTTP_ACCEPT_ENCODING", None)
    return error


def _keep_from_caches(response: HttpResponseBase) -> None:
    # Without `Cache-Control`, caches choose how long to keep a response, even a 404. Add `private`
    # too, because the page cache in some Django releases respects only that directive, and would
    # otherwise serve the response to a client without a token.
    response["Cache-Control"] = f"{response.get('Cache-Control', 'no-cache')}, private"


def guard_of(view: Callable[..., Any]) -> RouteGuard | None:
    """Return a view's `RouteGuard`, or None if the view wasn't wrapped by `guarded`."""
    return getattr(view, "guard", None)
