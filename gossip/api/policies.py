"""Applies the `REST_FRAMEWORK` of a standalone project to the node's views.

Only authentication, permissions and throttles apply. They come after the node's tokens, so they can
refuse more and never allow more. Formats stay the node's own, because clients rely on them.
"""

from collections.abc import Callable
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Any, Final, NamedTuple

from django.conf import settings
from django.core.exceptions import PermissionDenied
from django.http import Http404, HttpRequest
from rest_framework.exceptions import APIException, AuthenticationFailed
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.settings import api_settings
from rest_framework.views import APIView

from gossip.api.responses import FirstRenderer, JSONRenderer

_POLICIES: Final = (
    "DEFAULT_AUTHENTICATION_CLASSES",
    "DEFAULT_PERMISSION_CLASSES",
    "DEFAULT_THROTTLE_CLASSES",
)


class Token(NamedTuple):
    """A valid token of the node."""

    name: str
    is_enforced: bool
    """Whether its scope bounds this request. It bounds no read while reading needs no token."""


def has_policies() -> bool:
    """Whether the project names any. The policies of a site are for the site's own views."""
    given = getattr(settings, "REST_FRAMEWORK", None)
    return bool(given and not settings.GOSSIP.embedded and any(map(given.get, _POLICIES)))


def refusal(
    request: HttpRequest, arguments: dict[str, str], token: Token | None
) -> Response | None:
    """Return the response with which a plain `APIView` would refuse the request, if it would.

    Call it in a thread: policies may use the database.
    """
    # With the body in memory, a policy that reads it leaves it for the view.
    _ = request.body
    view = APIView(
        authentication_classes=api_settings.DEFAULT_AUTHENTICATION_CLASSES,
        permission_classes=api_settings.DEFAULT_PERMISSION_CLASSES,
        throttle_classes=api_settings.DEFAULT_THROTTLE_CLASSES,
        # The node's views always respond in JSON and have no version. The project's own classes
        # could refuse a valid request because of its `Accept` header or its URL.
        renderer_classes=(JSONRenderer,),
        content_negotiation_class=FirstRenderer,
        versioning_class=None,
        args=(),
        kwargs=arguments,
        node_token=token,
    )
    before: Any = getattr(request, "user", None)
    view.request = view.initialize_request(request)
    if token:
        # `SessionAuthentication` would require a CSRF token if the client is also logged in. The
        # route's guard has already ruled out a forged write: it checks `Origin`, and requires a
        # bearer token, which browsers never add by themselves.
        vars(request)["_dont_enforce_csrf_checks"] = True
        # The instances stay, because a permission may ask which class has authenticated.
        for each in view.request.authenticators or ():
            vars(each)["authenticate"] = partial(_despite_token, each.authenticate, request)
    try:
        view.initial(view.request, **arguments)
    except (APIException, Http404, PermissionDenied) as error:
        return view.handle_exception(error)
    finally:
        # REST framework passes its user on to the middleware, which may expect one with a row.
        if hasattr(type(getattr(request, "user", None)), "is_node_token"):
            request.user = before
    return None


def _despite_token(
    authenticate: Callable[[Request], Any], original: HttpRequest, request: Request
) -> Any:
    """Ask an authentication class, which may take the node's token for a wrong password."""
    with suppress(AuthenticationFailed):
        return authenticate(request)
    # The class may have refused for another reason, so it decides again without our token.
    bare = copy(original)
    bare.META = {name: it for name, it in bare.META.items() if name != "HTTP_AUTHORIZATION"}
    # A cached property of `META`.
    del bare.headers
    context = dict(request.parser_context)
    return authenticate(Request(bare, request.parsers, parser_context=context))
