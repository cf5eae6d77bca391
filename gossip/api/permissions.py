"""Authentication and authorization of HTTP requests: tokens, their scopes, and loopback clients.

Each route declares an `AccessLevel` for each of its methods, and its `RouteGuard` rejects all other
methods. The guard's check doesn't use the body, so the body of a rejected request needn't be
stored. The view then uses `require_right` to check individual keys, topics and tags. `slices` and
`batch` filter listings and streams by the token's scope, and `while_valid` ends a stream when its
token is revoked.

If the node has any tokens, writing requires one. Without tokens, only clients on this machine may
write, and only if other machines can't reach the HTTP API. So a first try with curl just works, but
a node that is exposed or behind a proxy isn't open to the world. Web pages from other origins may
not write, even with a token, unless their origin is in `GOSSIP_CORS_ORIGINS`. Listening to messages
follows the same rules as writing, because messages are meant for the cluster's own programs.

Anyone may read, unless `GOSSIP_READ_ACCESS=token` or `GOSSIP_HTTP_ACCESS=local`. The exception is
web pages from other origins. A browser hides the response from such a page, but the page can still
tell whether a script or frame has loaded, which is enough to discover the names of keys. So the
guard rejects reads that are cross-origin according to `Sec-Fetch-Site`, except for links and
permitted CORS requests. Browsers send that header only over TLS and to loopback addresses, so
responses to reads also have the `ISOLATION` headers, which make the browser itself block the load.
"""

import asyncio
import base64
import binascii
import hmac
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AbstractContextManager, suppress
from enum import StrEnum, auto
from functools import partial, wraps
from typing import Any, Final, TypeAlias, TypeVar

from asgiref.sync import sync_to_async
from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.http.response import HttpResponseBase
from rest_framework.exceptions import NotAuthenticated, PermissionDenied

from gossip import services
from gossip.api import policies
from gossip.api.exceptions import RETRY_AFTER, OutOfScope
from gossip.api.middleware import NOT_LOCAL, NOT_LOCAL_HINT, is_allowed_host
from gossip.api.responses import empty, failure, retry_response
from gossip.conf import NodeSettings
from gossip.conf.tokens import UNLIMITED, Right, Rights, tokens_file
from gossip.core.errors import ConfigurationError
from gossip.services import LIMITS, Change, Entry, Gap, Message, Subscription, WatchEnded
from gossip.services.reads import Listing, aslices_of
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

REVOKED: Final = "the token was removed, or its rights have changed"
AROUND_VIEW: Final = "gossip.around_view"
"""The ASGI scope key of an optional hook that wraps the view.

After the access checks, `guarded` awaits `hook(call_view)` instead of calling the view directly.
"""

View: TypeAlias = Callable[..., Awaitable[HttpResponseBase]]
T = TypeVar("T", bound=Change | Message | Gap)


class AccessLevel(StrEnum):
    """The access that a client needs to use one HTTP method of a route."""

    PROBE = auto()
    """Open to everyone, even to other machines when `GOSSIP_HTTP_ACCESS=local`."""
    NOTHING = auto()
    READ = auto()
    """Read access. If the node requires a token for reads, any valid token is accepted.

    A view that returns keys must then apply the token's scope.
    """
    READ_ALL = auto()
    """Read access to everything.

    If the node requires a token for reads, a token with a limited scope is rejected.
    """
    WRITE = auto()
    WRITE_ALL = auto()
    SEND = auto()
    LISTEN = auto()
    TAGS = auto()


_OPEN: Final = frozenset({AccessLevel.PROBE, AccessLevel.NOTHING})
_UNSCOPED: Final = frozenset({AccessLevel.READ_ALL, AccessLevel.WRITE_ALL})
_READS: Final = frozenset({AccessLevel.READ, AccessLevel.READ_ALL})
_REQUIRED_RIGHTS: Final[Mapping[AccessLevel, tuple[Right, ...]]] = {
    AccessLevel.WRITE: ("write",),
    # The `listen` right is enough here, because listeners may reply to queries.
    AccessLevel.SEND: ("send", "listen"),
    AccessLevel.LISTEN: ("listen",),
    AccessLevel.TAGS: ("tags",),
}
_METHOD_ORDER: Final = ("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS")
_RIGHTS: Final = "gossip.rights"
"""The `request.META` key of the client's `Rights`.

A client can't forge it with a header, because Django prefixes header names with `HTTP_`.
"""
_ADMITTED: Final = "gossip.admitted"
"""The `request.META` key that records a passed access check, so that it needn't be repeated.

The value is a pair: the `RouteGuard` that allowed the request, and the node's settings at the time.
"""


class RouteGuard:
    """The access check of one route. It looks at a request's method and headers, not its body."""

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
        if self._needs[request.method or ""] in _OPEN:
            return None
        token = _valid_token(request, settings.GOSSIP)
        if (theirs := await sync_to_async(policies.refusal)(request, arguments, token)) is None:
            return None
        headers = {name: value for name, value in theirs.items() if name != "Content-Type"}
        data = getattr(theirs, "data", None)
        why = (isinstance(data, dict) and data.get("detail")) or theirs.reason_phrase
        return self._refuse(request, theirs.status_code, str(why), self._allow | headers)

    def isolate(self, request: HttpRequest, response: HttpResponseBase) -> None:
        """Add the `ISOLATION` headers to the response if the request needs read access."""
        if self._needs.get(request.method or "") in _READS:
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
            request.META[_RIGHTS] = _authorize(request, need, node)
        except NotAuthenticated as error:
            challenge = {
                "WWW-Authenticate": BASIC_CHALLENGE if need in _READS else BEARER_CHALLENGE
            }
            return self._refuse(request, 401, str(error), challenge)
        except PermissionDenied as error:
            return self._refuse(request, 403, str(error), hint=getattr(error, "hint", ""))
        except ConfigurationError:
            # The tokens file can't be loaded. This happens only in a Django site, which keeps
            # running when its node fails to start. The node's log has the details.
            why = "GOSSIP_TOKENS_FILE cannot be used"
            return retry_response(request, why) or self._refuse(request, 503, why, RETRY_AFTER)
        request.META[_ADMITTED] = self, node
        return None

    def _refuse(
        self,
        request: HttpRequest,
        status: int,
        why: str,
        headers: Mapping[str, str] | None = None,
        hint: str = "",
    ) -> HttpResponse:
        # A 404 comes from one of the project's permission classes. The path does exist.
        reason = "forbidden" if status == 404 else ""
        headers = {**self._headers, **(headers or {})}
        refused = failure(status, why, headers=headers, reason=reason, hint=hint)
        _keep_from_caches(refused)
        return empty(status, refused.headers) if request.method == "HEAD" else refused


def guarded(
    view: Callable[..., Any],
    needs: Mapping[str, AccessLevel],
    headers: Mapping[str, str] | None = None,
    guard_class: type[RouteGuard] = RouteGuard,
) -> View:
    """Wrap a view so that a `RouteGuard` checks each request. `guard_of` returns that guard."""
    guard = guard_class(needs, headers or {})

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


def rights_of(request: HttpRequest) -> Rights:
    """Return the client's rights, which `RouteGuard` stored when it allowed the request."""
    rights: Rights = request.META[_RIGHTS]
    return rights


def require_right(request: HttpRequest, right: Right, subject: str) -> None:
    """Raise `OutOfScope` unless the request has this right for this key, topic or tag."""
    rights: Rights = request.META[_RIGHTS]
    if not rights.allows(right, subject):
        shown = subject[: LIMITS.key]
        key = shown if right in {"read", "write"} else None
        raise OutOfScope(f"Token '{rights.name}' lacks the right `{right}` for '{shown}'", key)


def require_readable(rights: Rights, prefix: str) -> None:
    """Raise `OutOfScope` if all keys with this prefix are outside the client's read scope.

    Without this error, the client would get an empty listing or a watch without events, and would
    wrongly conclude that there are no such keys.
    """
    if not rights.within("read", prefix):
        below = f" that begins with '{prefix[: LIMITS.key]}'" if prefix else ""
        raise OutOfScope(f"Token '{rights.name}' lacks the right `read` for any key{below}")


def require_unscoped(request: HttpRequest) -> None:
    """Raise `OutOfScope` if the client's rights for this request are limited by a scope."""
    _check_unscoped(rights_of(request))


def _authorize(request: HttpRequest, need: AccessLevel, node: NodeSettings) -> Rights:
    if need in _OPEN:
        return UNLIMITED
    if need in _READS:
        rights = _reader_rights(request, node)
    else:
        rights = (
            _listener_rights(request, node)
            if need is AccessLevel.LISTEN
            else _writer_rights(request, node)
        )
    if need in _UNSCOPED:
        _check_unscoped(rights)
    if need in _REQUIRED_RIGHTS and not any(map(rights.has, _REQUIRED_RIGHTS[need])):
        raise OutOfScope(f"Token '{rights.name}' lacks the right `{_REQUIRED_RIGHTS[need][0]}`")
    return rights


def _check_unscoped(rights: Rights) -> None:
    if rights.scope is not None:
        raise OutOfScope(f"Token '{rights.name}' has a scope: this needs a token without one")


def _reader_rights(request: HttpRequest, node: NodeSettings) -> Rights:
    if is_loaded_by_other_page(request) and not _may_use_cors(request, node):
        raise PermissionDenied("Pages of other origins may not read: see GOSSIP_CORS_ORIGINS")
    if not node.reads_need_token:
        return UNLIMITED
    token = _bearer(request) or _password(request)
    if _is_one_of(token, node.api_tokens | node.read_tokens):
        return UNLIMITED
    if rights := _scoped_rights(token, node):
        return rights
    raise NotAuthenticated(
        f"Reading needs a token of GOSSIP_API_TOKENS or GOSSIP_READ_TOKENS{_or_file(node)}, as"
        f" bearer token or as the password of any user{_authorization_hint(request)}"
    )


def _listener_rights(request: HttpRequest, node: NodeSettings) -> Rights:
    # Reject a page from another origin that loads the message stream as an image or a frame. Such
    # requests have no `Origin` header. The page couldn't read the stream, but the request would
    # count towards the node's limit on listeners.
    if _is_cross_origin(request) and "Origin" not in request.headers:
        raise PermissionDenied("Pages of other sites may not listen: see GOSSIP_CORS_ORIGINS")
    try:
        return _writer_rights(request, node)
    except (NotAuthenticated, PermissionDenied) as refusal:
        raise type(refusal)(f"Listening needs the right to write. {refusal.detail}") from None


def _writer_rights(request: HttpRequest, node: NodeSettings) -> Rights:
    """Authorize a write, and return the client's rights.

    The token must be a bearer token. A Basic authentication password isn't enough, because browsers
    add it automatically, even to requests from other sites.
    """
    origin = request.headers.get("Origin")
    if origin is not None and not _is_allowed_origin(origin, request, node):
        raise PermissionDenied(f"Pages of {origin} may not write: see GOSSIP_CORS_ORIGINS")
    if not node.has_tokens:
        _check_tokenless_write(request, node)
        return UNLIMITED
    token = _bearer(request)
    if _is_one_of(token, node.api_tokens):
        return UNLIMITED
    if _is_one_of(token, node.read_tokens):
        raise OutOfScope("This token can only read: writing needs one of GOSSIP_API_TOKENS")
    if rights := _scoped_rights(token, node):
        return rights
    raise NotAuthenticated(
        f"Writing needs a bearer token of GOSSIP_API_TOKENS{_or_file(node)}"
        f"{_authorization_hint(request)}"
    )


def _check_tokenless_write(request: HttpRequest, node: NodeSettings) -> None:
    if not (node.local_http or node.binds_itself or node.host_given or node.embedded):
        raise PermissionDenied(
            "This server does not tell where it listens: set HOST to the address that it binds,"
            " or GOSSIP_API_TOKENS to write"
        )
    if not (node.local_http or node.bound_to_loopback):
        why = "This site" if node.embedded else "This node (HOST, PUBLIC_URL, GOSSIP_PUBLIC_URL)"
        raise PermissionDenied(
            f"{why} may be reachable from other machines: set GOSSIP_API_TOKENS to write"
        )
    client = Client.of_request(request)
    if not client.is_on_loopback:
        raise PermissionDenied("Only this machine may write: set GOSSIP_API_TOKENS for others")
    if not is_allowed_host(request.headers.get("Host"), node):
        # `HostCheck` normally rejects this earlier, but a project may use other middleware.
        raise PermissionDenied("This host is not ours: name it in GOSSIP_ALLOWED_HOSTS")
    if client.is_forwarded:
        raise PermissionDenied("This came through a proxy: set GOSSIP_API_TOKENS to write")


def _valid_token(request: HttpRequest, node: NodeSettings) -> policies.Token | None:
    """Return the request's token if it is one of the node's tokens, or None otherwise.

    Call this only after `RouteGuard` has allowed the request.
    """
    if (rights := _token_rights(_bearer(request) or _password(request), node)) is None:
        return None
    return policies.Token(rights.name, is_enforced=rights.scope == rights_of(request).scope)


def may_identify_user(request: HttpRequest) -> bool:
    """Return True if authenticating this request might query the project's user database.

    A request with a session cookie might do so. So might one with any other cookie or an
    `Authorization` header, which the project's authentication classes could use. These other
    credentials are disregarded if the request has one of the node's bearer tokens.
    """
    if settings.SESSION_COOKIE_NAME in request.COOKIES:
        return True
    # Ignore an unreadable tokens file here. `RouteGuard` responds with an error if it needs the
    # file.
    with suppress(ConfigurationError):
        if _token_rights(_bearer(request), settings.GOSSIP) is not None:
            return False
    return "Cookie" in request.headers or "Authorization" in request.headers


def _token_rights(token: bytes, node: NodeSettings) -> Rights | None:
    """Return the rights of a token, or None if it is not one of the node's tokens."""
    if not token:
        return None
    is_unscoped = _is_one_of(token, node.api_tokens | node.read_tokens)
    return UNLIMITED if is_unscoped else _scoped_rights(token, node)


def _scoped_rights(token: bytes, node: NodeSettings) -> Rights | None:
    file = tokens_file(node)
    return file.find(token) if file else None


def _or_file(node: NodeSettings) -> str:
    return " or GOSSIP_TOKENS_FILE" if node.tokens_file else ""


def is_loaded_by_other_page(request: HttpRequest) -> bool:
    """Return True if the browser reports a cross-origin request, except a top-level navigation."""
    return _is_cross_origin(request) and not _is_link(request)


def _is_cross_origin(request: HttpRequest) -> bool:
    # `same-site` is also a different origin: another port of this host, or another subdomain.
    return request.headers.get("Sec-Fetch-Site") in {"cross-site", "same-site"}


def _is_link(request: HttpRequest) -> bool:
    """Whether the browser will show the response in a window of its own, not in a frame."""
    navigates = request.headers.get("Sec-Fetch-Mode") == "navigate"
    # The destination is `empty` if a service worker of the Django site forwarded the request.
    return navigates and request.headers.get("Sec-Fetch-Dest") in {"document", "empty"}


def _may_use_cors(request: HttpRequest, node: NodeSettings) -> bool:
    """Return True if this cross-origin read is a CORS request from an accepted origin.

    Browsers send `Origin` with a read only if it is a CORS request. A node that is embedded in a
    Django site accepts any origin here, and leaves the decision to the site's CORS middleware.
    """
    origin = request.headers.get("Origin")
    return origin is not None and (node.embedded or _is_allowed_origin(origin, request, node))


def _is_allowed_origin(origin: str, request: HttpRequest, node: NodeSettings) -> bool:
    # Treat the request's `Host` as our own origin. This is safe even if `Host` is an attacker's
    # domain: a write must also have a bearer token, or pass the `Host` check in
    # `_check_tokenless_write`.
    #
    # Always accept the `https` origin too, because a proxy that terminates TLS may not report the
    # original scheme.
    host = request.headers.get("Host", "")
    own = {node.public_origin, f"{request.scheme}://{host}", f"https://{host}"}
    return origin in node.cors_origins | own


def _authorization_hint(request: HttpRequest) -> str:
    """Return a suffix for an error message, explaining what is wrong with `Authorization`."""
    match _authorization(request)[0]:
        case "":
            return ""
        case "bearer":
            return ", and this one is not among them"
        case _:
            return ": `Authorization` holds something else, perhaps the login of a proxy"


def _bearer(request: HttpRequest) -> bytes:
    scheme, given = _authorization(request)
    return given.encode() if scheme == "bearer" else b""


def _password(request: HttpRequest) -> bytes:
    scheme, given = _authorization(request)
    try:
        return base64.b64decode(given.encode()).partition(b":")[2] if scheme == "basic" else b""
    except binascii.Error:
        return b""


def _authorization(request: HttpRequest) -> tuple[str, str]:
    """Split the `Authorization` header into its scheme, in lower case, and its credentials."""
    scheme, _, given = request.headers.get("Authorization", "").partition(" ")
    return scheme.lower(), given.strip()


def _is_one_of(given: bytes, tokens: frozenset[str]) -> bool:
    # Compare with every token instead of stopping at a match, to prevent timing attacks.
    equal = [hmac.compare_digest(given, token.encode()) for token in tokens]
    return any(equal)


def slices(rights: Rights, **options: Any) -> AsyncIterator[list[Entry]]:
    """List the entries that the client may read, in chunks. `options` are the `Listing` fields.

    `limit` counts only readable keys. Raises `OutOfScope` if the client may not read any key with
    the prefix.
    """
    wanted = Listing(**options)
    require_readable(rights, wanted.prefix)
    return aslices_of(wanted) if rights.scope is None else _scoped_slices(rights, wanted)


async def batch(
    rights: Rights, right: Right, subscription: Subscription[T], deadline: float | None = None
) -> list[T]:
    """Wait for the next changes or messages, leaving out those outside the client's scope."""
    while True:
        items = await subscription.batch(deadline)
        if rights.scope is not None:
            items = [item for item in items if item.key is None or rights.allows(right, item.key)]
        if items or (deadline is not None and deadline <= asyncio.get_running_loop().time()):
            return items
        # Let other tasks run. `subscription.batch` doesn't suspend while it has queued items.
        await asyncio.sleep(0)


def while_valid(rights: Rights, subscription: Subscription[Any]) -> AbstractContextManager[None]:
    """End the subscription if its token is revoked during the block."""
    return rights.on_revoke(lambda: subscription.end(WatchEnded("refused", REVOKED)))


async def _scoped_slices(rights: Rights, wanted: Listing) -> AsyncIterator[list[Entry]]:
    limit = wanted.limit
    for each in rights.within("read", wanted.prefix):
        async for step in aslices_of(wanted._replace(prefix=each, limit=limit)):
            if rights.revoked.is_set():
                raise services.Unavailable(REVOKED)
            if limit is not None:
                limit -= len(step)
            yield step
        if limit == 0:
            return
