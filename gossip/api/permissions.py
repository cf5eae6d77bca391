"""Authentication and authorization of HTTP requests: tokens, their scopes, and loopback clients.

Each route declares an `AccessLevel` for each method, and `RouteGuard` refuses all other methods. It
decides by the headers alone, so a refused body is never kept. The view then calls `require_right`
for each key, topic or tag that the request names. `slices` and `batch` filter listings and streams
by the token's scope, and `while_valid` ends a stream when its token is revoked.

Writing needs a token once the node has any. Without tokens, only this machine may write, and only
while no other machine reaches the interface. So a first try with curl just works, and an exposed
node, or one behind a proxy, is not open to the world. Pages of other sites may not write, even with
a token, unless `GOSSIP_CORS_ORIGINS` has their origin. Listening follows the rules of writing:
messages are meant for the programs of the cluster.

Everybody may read everything, unless `GOSSIP_READ_ACCESS=token`. Pages of other origins are the
exception. A browser hides our responses from them, but not whether a script or a frame has loaded,
and that is enough to spell out the names of keys. So the guard refuses what `Sec-Fetch-Site` shows
to come from such a page. Browsers send that header only over TLS and to loopback, so responses also
have `ISOLATION`, with which the browser itself refuses.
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
from gossip.api.middleware import NOT_LOCAL, is_allowed_host, is_local
from gossip.api.responses import empty, failure, retry_response
from gossip.conf import NodeSettings
from gossip.conf.tokens import UNLIMITED, Right, Rights, tokens_file
from gossip.core.errors import ConfigurationError
from gossip.services import LIMITS, Change, Entry, Gap, Message, Subscription, WatchEnded
from gossip.services.data import Listing, aslices_of
from gossip.utils.loopback import is_forwarded, is_loopback_address

BEARER_CHALLENGE = 'Bearer realm="gossip"'
BASIC_CHALLENGE = 'Basic realm="gossip", charset="UTF-8"'
"""The challenge for reads. A browser asks for the password and sends it with all that our pages
load, events included: scripts cannot set a header on an `EventSource`. A cookie would need a login
page, and browsers would send it with requests from other sites."""

ISOLATION: Final = {"Cross-Origin-Resource-Policy": "same-origin", "X-Frame-Options": "DENY"}
"""Headers that keep other pages from loading a response. The first covers scripts, styles and
images, the second frames and objects. Neither applies to a link or to a request with CORS."""

REVOKED: Final = "the token was removed, or its rights have changed"
AROUND_VIEW: Final = "gossip.around_view"
"""The key in the scope of a function through which a handler wants the view to be called."""

View: TypeAlias = Callable[..., Awaitable[HttpResponseBase]]
T = TypeVar("T", bound=Change | Message | Gap)


class AccessLevel(StrEnum):
    """What a method of a route needs."""

    PROBE = auto()
    """Nothing, even from another machine."""
    NOTHING = auto()
    READ = auto()
    """Any token, if reading needs one. The view checks the keys."""
    READ_ALL = auto()
    """A token without a scope, if reading needs one."""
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
    # A listener may reply.
    AccessLevel.SEND: ("send", "listen"),
    AccessLevel.LISTEN: ("listen",),
    AccessLevel.TAGS: ("tags",),
}
_METHOD_ORDER: Final = ("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS")
_RIGHTS: Final = "gossip.rights"
"""The key in `META`. No header can set it: those begin with `HTTP_`."""
_ADMITTED: Final = "gossip.admitted"
"""The key in `META` of the guard that has let the request through, and its settings."""


class RouteGuard:
    """Checks the requests of one route."""

    def __init__(self, needs: Mapping[str, AccessLevel], headers: Mapping[str, str]) -> None:
        """`needs` by method; `HEAD` needs what `GET` does. `headers` are for refusals."""
        self._needs = {**needs, "HEAD": needs["GET"]} if "GET" in needs else needs
        self._headers = headers
        self._allow = {"Allow": ", ".join(sorted(self._needs, key=_METHOD_ORDER.index))}
        self.view: View | None = None
        """The view that `guarded` has made with this guard."""

    def refusal(self, request: HttpRequest) -> HttpResponse | None:
        """Return the error response, or None if the request is allowed and `rights_of` is set."""
        node = settings.GOSSIP
        # The handler checks before the body, the view after it. Meanwhile only the settings and
        # the file of tokens can change.
        guard, checked_with = request.META.get(_ADMITTED, (None, None))
        if guard is self and checked_with is node and not node.tokens_file:
            return None
        return self._check(request, node)

    async def project_refusal(
        self, request: HttpRequest, arguments: dict[str, str]
    ) -> HttpResponse | None:
        """Return the refusal by the project's policies, with their headers but in our format."""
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
        """Add `ISOLATION` to the response of a read."""
        if self._needs.get(request.method or "") in _READS:
            for name, value in ISOLATION.items():
                response[name] = value

    def _check(self, request: HttpRequest, node: NodeSettings) -> HttpResponse | None:
        need = self._needs.get(request.method or "")
        if node.local_http and need is not AccessLevel.PROBE and not is_local(request):
            return self._refuse(request, 403, NOT_LOCAL)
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
            return self._refuse(request, 403, str(error))
        except ConfigurationError:
            # Only in a site, which goes on without its node. The log of the node has the reason.
            why = "GOSSIP_TOKENS_FILE cannot be used"
            return retry_response(request, why) or self._refuse(request, 503, why, RETRY_AFTER)
        request.META[_ADMITTED] = self, node
        return None

    def _refuse(
        self, request: HttpRequest, status: int, why: str, headers: Mapping[str, str] | None = None
    ) -> HttpResponse:
        refused = failure(status, why, headers={**self._headers, **(headers or {})})
        _keep_from_caches(refused)
        return empty(status, refused.headers) if request.method == "HEAD" else refused


def guarded(
    view: Callable[..., Any],
    needs: Mapping[str, AccessLevel],
    headers: Mapping[str, str] | None = None,
    guard_class: type[RouteGuard] = RouteGuard,
) -> View:
    """Return the view behind a `RouteGuard`, which `guard_of` finds."""
    guard = guard_class(needs, headers or {})

    @wraps(view)
    async def checked(request: HttpRequest, **arguments: str) -> HttpResponseBase:
        refused = guard.refusal(request)
        if refused is None and policies.has_policies():
            refused = await guard.project_refusal(request, arguments)
        if refused is not None:
            return refused
        call = partial(view, request, **arguments)
        around = getattr(request, "scope", {}).get(AROUND_VIEW)
        response: HttpResponseBase = await (around(call) if around else call())
        _keep_from_caches(response)
        guard.isolate(request, response)
        return response

    # Tokens and the header `Origin` do the work of Django's protection against CSRF.
    vars(checked).update(guard=guard, csrf_exempt=True)
    guard.view = checked
    return checked


def _keep_from_caches(response: HttpResponseBase) -> None:
    # Otherwise caches may keep any response for as long as they like, even a 404. The page cache of
    # some releases of Django heeds only `private`, and would serve a client that has no token.
    response["Cache-Control"] = f"{response.get('Cache-Control', 'no-cache')}, private"


def guard_of(view: Callable[..., Any]) -> RouteGuard | None:
    """Return the guard of a view; None if it declares no access levels."""
    return getattr(view, "guard", None)


def rights_of(request: HttpRequest) -> Rights:
    """Return the rights with which the guard let this request through."""
    rights: Rights = request.META[_RIGHTS]
    return rights


def require_right(request: HttpRequest, right: Right, subject: str) -> None:
    """Raise `OutOfScope` unless the request has this right for this key, topic or tag."""
    rights = rights_of(request)
    if not rights.allows(right, subject):
        shown = subject[: LIMITS.key]
        key = shown if right in {"read", "write"} else None
        raise OutOfScope(f"Token '{rights.name}' lacks the right `{right}` for '{shown}'", key)


def require_readable(rights: Rights, prefix: str) -> None:
    """Raise `OutOfScope` if the client may read no key with this prefix.

    It would take an empty listing, or a silent watch, for the state of the cluster.
    """
    if not rights.within("read", prefix):
        below = f" that begins with '{prefix[: LIMITS.key]}'" if prefix else ""
        raise OutOfScope(f"Token '{rights.name}' lacks the right `read` for any key{below}")


def require_unscoped(request: HttpRequest) -> None:
    """Raise `OutOfScope` if the token of the request has a scope."""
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
    # A browser sends no `Origin` for an image or a frame. The page could not read the stream, but
    # it would take the place of a listener.
    if _is_cross_origin(request) and "Origin" not in request.headers:
        raise PermissionDenied("Pages of other sites may not listen: see GOSSIP_CORS_ORIGINS")
    try:
        return _writer_rights(request, node)
    except (NotAuthenticated, PermissionDenied) as refusal:
        raise type(refusal)(f"Listening needs the right to write. {refusal.detail}") from None


def _writer_rights(request: HttpRequest, node: NodeSettings) -> Rights:
    """Return the rights of a writer's bearer token.

    A password is not enough here: browsers send it by themselves, for pages of any site.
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
        raise PermissionDenied("This token can only read: writing needs one of GOSSIP_API_TOKENS")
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
    if not is_loopback_address(request.META.get("REMOTE_ADDR", "")):
        raise PermissionDenied("Only this machine may write: set GOSSIP_API_TOKENS for others")
    if not is_allowed_host(request.headers.get("Host"), node):
        # `HostCheck` has refused this already, unless a project has middleware of its own.
        raise PermissionDenied("This host is not ours: name it in GOSSIP_ALLOWED_HOSTS")
    if is_forwarded(request.headers):
        raise PermissionDenied("This came through a proxy: set GOSSIP_API_TOKENS to write")


def _valid_token(request: HttpRequest, node: NodeSettings) -> policies.Token | None:
    """Return the node's token in `Authorization` of a request that the guard has let through."""
    if (rights := _token_rights(_bearer(request) or _password(request), node)) is None:
        return None
    return policies.Token(rights.name, is_enforced=rights.scope == rights_of(request).scope)


def may_identify_user(request: HttpRequest) -> bool:
    """Return True if the project may look up a user in its database for this request.

    This is the case if the request has a session cookie. Any other cookie or `Authorization` header
    may also be meant for one of the project's authentication classes, unless the client has
    identified itself with a bearer token of the node.
    """
    if settings.SESSION_COOKIE_NAME in request.COOKIES:
        return True
    # If the tokens file can't be read, the route's guard reports that to the client.
    with suppress(ConfigurationError):
        if _token_rights(_bearer(request), settings.GOSSIP) is not None:
            return False
    return "Cookie" in request.headers or "Authorization" in request.headers


def _token_rights(token: bytes, node: NodeSettings) -> Rights | None:
    """Return the scope of a token, or None if it is not one of the node's tokens."""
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
    """Whether a page of another origin has made this request, other than by a link."""
    return _is_cross_origin(request) and not _is_link(request)


def _is_cross_origin(request: HttpRequest) -> bool:
    # `same-site` is another port of this host, or another host of its domain.
    return request.headers.get("Sec-Fetch-Site") in {"cross-site", "same-site"}


def _is_link(request: HttpRequest) -> bool:
    """Whether the browser will show the response in a window of its own, not in a frame."""
    navigates = request.headers.get("Sec-Fetch-Mode") == "navigate"
    # The destination is `empty` if a service worker of a host project has passed the request on.
    return navigates and request.headers.get("Sec-Fetch-Dest") in {"document", "empty"}


def _may_use_cors(request: HttpRequest, node: NodeSettings) -> bool:
    """Whether this is a read with CORS that we leave to the rules of CORS.

    Only such a read has an `Origin`. In a host project, the project's middleware decides.
    """
    origin = request.headers.get("Origin")
    return origin is not None and (node.embedded or _is_allowed_origin(origin, request, node))


def _is_allowed_origin(origin: str, request: HttpRequest, node: NodeSettings) -> bool:
    # `HostCheck` has checked the `Host` of every write. A request over TLS came through a proxy,
    # which may not say so: hence `https` in any case.
    host = request.headers.get("Host", "")
    own = {node.public_origin, f"{request.scheme}://{host}", f"https://{host}"}
    return origin in node.cors_origins | own


def _authorization_hint(request: HttpRequest) -> str:
    """Return the end of an error message: what `Authorization` has instead of a valid token."""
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
    """Return the scheme in lower case, and what follows it."""
    scheme, _, given = request.headers.get("Authorization", "").partition(" ")
    return scheme.lower(), given.strip()


def _is_one_of(given: bytes, tokens: frozenset[str]) -> bool:
    # Compare with all tokens, so that the time reveals nothing.
    equal = [hmac.compare_digest(given, token.encode()) for token in tokens]
    return any(equal)


def slices(rights: Rights, **options: Any) -> AsyncIterator[list[Entry]]:
    """The steps of a `Listing` of the keys that the client may read. `limit` counts only those.

    Raises what `require_readable` raises.
    """
    wanted = Listing(**options)
    require_readable(rights, wanted.prefix)
    return aslices_of(wanted) if rights.scope is None else _scoped_slices(rights, wanted)


async def batch(
    rights: Rights, right: Right, subscription: Subscription[T], deadline: float | None = None
) -> list[T]:
    """`Subscription.batch` of the changes or messages that the client has this right for."""
    while True:
        items = await subscription.batch(deadline)
        if rights.scope is not None:
            items = [item for item in items if item.key is None or rights.allows(right, item.key)]
        if items or (deadline is not None and deadline <= asyncio.get_running_loop().time()):
            return items
        # If a batch never has to wait, no other task would run.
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
