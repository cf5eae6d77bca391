"""The rules for reading and writing over HTTP.

Writing needs a token of `GOSSIP_API_TOKENS`. If there are none, only this machine may write, and
only while no other machine reaches the node. So a first try with curl just works, and an exposed
node, or one behind a proxy, is not open to the world. Pages of other sites may not write, even with
a token, unless `GOSSIP_CORS_ORIGINS` has their origin.

Everybody may read; with `GOSSIP_READ_ACCESS=token`, reading needs a token as well: one of those, or
one of `GOSSIP_READ_TOKENS`, which cannot write.

Listening to messages needs the right to write: they are meant for the programs of the cluster.
"""

import base64
import binascii
import hmac

from django.conf import settings
from django.http import HttpRequest
from rest_framework.exceptions import NotAuthenticated, PermissionDenied
from rest_framework.permissions import SAFE_METHODS, BasePermission
from rest_framework.request import Request
from rest_framework.views import APIView

from gossip.api.middleware import NOT_LOCAL, is_local, is_ours
from gossip.conf import NodeSettings
from gossip.utils.loopback import is_forwarded, is_loopback_address

CHALLENGE = 'Bearer realm="gossip"'
LOGIN = 'Basic realm="gossip", charset="UTF-8"'
"""The challenge for reads. A browser asks for the password and sends it with all that our pages
load, events included: scripts cannot set a header on an `EventSource`. A cookie would need a login
page, and browsers would send it with requests from other sites."""


class Access(BasePermission):
    """Checks reads with `admit_reader`, and writes with `admit`."""

    def has_permission(self, request: Request, view: APIView) -> bool:  # noqa: ARG002
        check = admit_reader if request.method in SAFE_METHODS else admit
        check(request, settings.GOSSIP)
        return True


class MessageAccess(Access):
    """Checks listeners with `admit_listener`, and all else like `Access`."""

    def has_permission(self, request: Request, view: APIView) -> bool:
        if request.method not in {"GET", "HEAD"}:
            return super().has_permission(request, view)
        admit_listener(request, settings.GOSSIP)
        return True


def admit_listener(request: HttpRequest, node: NodeSettings) -> None:
    """Return if this request may listen to messages. Raises like `admit`."""
    # A browser sends no `Origin` for an image or a frame. The page could not read the stream, but
    # it would take the place of a listener.
    foreign = request.headers.get("Sec-Fetch-Site") in {"cross-site", "same-site"}
    if foreign and "Origin" not in request.headers:
        raise PermissionDenied("Pages of other sites may not listen: see GOSSIP_CORS_ORIGINS")
    try:
        admit(request, node)
    except (NotAuthenticated, PermissionDenied) as refusal:
        raise type(refusal)(f"Listening needs the right to write. {refusal.detail}") from None


def admit_reader(request: HttpRequest, node: NodeSettings) -> None:
    """Return if this request may read, else raise `NotAuthenticated`, to answer with `LOGIN`."""
    _admit_machine(request, node)
    if not node.reads_need_token:
        return
    tokens = node.api_tokens | node.read_tokens
    if not (_has_token(request, tokens) or _has_password(request, tokens)):
        raise NotAuthenticated(
            "Reading needs a token of GOSSIP_API_TOKENS or GOSSIP_READ_TOKENS, as bearer token or"
            f" as the password of any user{_instead(request)}"
        )


def admit(request: HttpRequest, node: NodeSettings) -> None:
    """Return if this request may write, else raise an error that says which variable to set.

    A password is not enough: browsers send it by themselves, for pages of any site.

    Raises `NotAuthenticated` or `PermissionDenied`.
    """
    _admit_machine(request, node)
    origin = request.headers.get("Origin")
    if origin is not None and not _is_ours(origin, request, node):
        raise PermissionDenied(f"Pages of {origin} may not write: see GOSSIP_CORS_ORIGINS")
    if node.read_tokens and _has_token(request, node.read_tokens):
        raise PermissionDenied("This token can only read: writing needs one of GOSSIP_API_TOKENS")
    if node.api_tokens:
        if not has_write_token(request, node):
            raise NotAuthenticated(
                f"Writing needs a bearer token of GOSSIP_API_TOKENS{_instead(request)}"
            )
    elif not (node.local_http or node.binds_itself or node.host_given or node.embedded):
        raise PermissionDenied(
            "This server does not tell where it listens: set HOST to the address that it binds,"
            " or GOSSIP_API_TOKENS to write"
        )
    elif not (node.local_http or node.bound_to_loopback):
        why = "This site" if node.embedded else "This node (HOST, PUBLIC_URL, GOSSIP_PUBLIC_URL)"
        raise PermissionDenied(
            f"{why} may be reachable from other machines: set GOSSIP_API_TOKENS to write"
        )
    elif not is_loopback_address(request.META.get("REMOTE_ADDR", "")):
        raise PermissionDenied("Only this machine may write: set GOSSIP_API_TOKENS for others")
    elif not is_ours(request.headers.get("Host")):
        # `HostCheck` has refused this already, unless a project has middleware of its own.
        raise PermissionDenied("This host is not ours: name it in GOSSIP_ALLOWED_HOSTS")
    elif is_forwarded(request.headers):
        raise PermissionDenied("This came through a proxy: set GOSSIP_API_TOKENS to write")


def _admit_machine(request: HttpRequest, node: NodeSettings) -> None:
    if node.local_http and not is_local(request):
        raise PermissionDenied(NOT_LOCAL)


def has_write_token(request: HttpRequest, node: NodeSettings) -> bool:
    """Whether the request has a bearer token of `GOSSIP_API_TOKENS`."""
    return _has_token(request, node.api_tokens)


def _is_ours(origin: str, request: HttpRequest, node: NodeSettings) -> bool:
    # `HostCheck` has checked the `Host` of every write. A request over TLS came through a proxy,
    # which may not say so: hence `https` in any case.
    host = request.headers.get("Host", "")
    own = {node.public_origin, f"{request.scheme}://{host}", f"https://{host}"}
    return origin in node.cors_origins | own


def _instead(request: HttpRequest) -> str:
    """Return what `Authorization` has instead of a valid token, if anything."""
    match _authorization(request)[0]:
        case "":
            return ""
        case "bearer":
            return ", and this one is not among them"
        case _:
            return ": `Authorization` holds something else, perhaps the login of a proxy"


def _has_token(request: HttpRequest, tokens: frozenset[str]) -> bool:
    scheme, given = _authorization(request)
    return scheme == "bearer" and _is_one_of(given.encode(), tokens)


def _has_password(request: HttpRequest, tokens: frozenset[str]) -> bool:
    scheme, given = _authorization(request)
    try:
        _user, _, password = base64.b64decode(given.encode()).partition(b":")
    except binascii.Error:
        return False
    return scheme == "basic" and _is_one_of(password, tokens)


def _authorization(request: HttpRequest) -> tuple[str, str]:
    """Return the scheme in lower case, and what follows it."""
    scheme, _, given = request.headers.get("Authorization", "").partition(" ")
    return scheme.lower(), given.strip()


def _is_one_of(given: bytes, tokens: frozenset[str]) -> bool:
    # Compare with all tokens, so that the time reveals nothing.
    equal = [hmac.compare_digest(given, token.encode()) for token in tokens]
    return any(equal)
