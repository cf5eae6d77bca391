"""Applies a standalone project's `REST_FRAMEWORK` setting to the node's views.

Its authentication, permission and throttle classes apply, which we call its policies. They run
after the node's own token check, so they can restrict access but never widen it. Its exception
handler sees their refusals. The setting can't change the request and response formats, because
clients rely on them.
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
from rest_framework.renderers import JSONRenderer
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.settings import api_settings
from rest_framework.views import APIView

from gossip.api.responses import FirstRenderer

_POLICIES: Final = (
    "DEFAULT_AUTHENTICATION_CLASSES",
    "DEFAULT_PERMISSION_CLASSES",
    "DEFAULT_THROTTLE_CLASSES",
)


class Token(NamedTuple):
    """A valid node token that a request presented."""

    name: str
    is_enforced: bool
    """Whether the node applied the token's scope, if it has one, to this request.

    This is False if a token with a scope is sent with a read that needs no token. The node then
    ignores the scope, and allows reading every key.
    """


def has_policies() -> bool:
    """Return True if a standalone project sets authentication, permission or throttle classes.

    Return False if the node is installed in the user's own Django project, because that project's
    `REST_FRAMEWORK` is meant for its own views.
    """
    given = getattr(settings, "REST_FRAMEWORK", None)
    return bool(given and not settings.GOSSIP.embedded and any(map(given.get, _POLICIES)))


def refusal(
    request: HttpRequest, arguments: dict[str, str], token: Token | None
) -> Response | None:
    """Run the project's policies as an `APIView` would, and return the error response or None.

    Call this function in a thread, because policies may use the database.
    """
    # Load the body into memory first. Otherwise, a permission class that reads the request stream
    # would leave nothing for the view.
    _ = request.body
    view = APIView(
        authentication_classes=api_settings.DEFAULT_AUTHENTICATION_CLASSES,
        permission_classes=api_settings.DEFAULT_PERMISSION_CLASSES,
        throttle_classes=api_settings.DEFAULT_THROTTLE_CLASSES,
        # Override the project's renderer, negotiation and versioning classes, which could refuse a
        # valid request because of its `Accept` header or its URL. The node's API uses JSON and
        # isn't versioned.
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
        # Patch each authenticator instead of wrapping it in another class, because a permission may
        # check which class authenticated the request.
        for each in view.request.authenticators or ():
            vars(each)["authenticate"] = partial(_call_with_token, each.authenticate, request)
    try:
        view.initial(view.request, **arguments)
    except (APIException, Http404, PermissionDenied) as error:
        return view.handle_exception(error)
    finally:
        # REST framework copies its user to Django's request. Undo that for a `TokenUser`, because
        # middleware may expect a user that exists in the database.
        if hasattr(type(getattr(request, "user", None)), "is_node_token"):
            request.user = before
    return None


def _call_with_token(
    authenticate: Callable[[Request], Any], original: HttpRequest, request: Request
) -> Any:
    """Call one of the project's authenticators for a request that has a valid API token.

    The token belongs to the node, so the authenticator may reject it as invalid credentials. In
    that case, call the authenticator again without the `Authorization` header.
    """
    with suppress(AuthenticationFailed):
        return authenticate(request)
    # Retry without the `Authorization` header, because the authenticator may have rejected the
    # node's API token. If it rejected other credentials, the retry fails too.
    bare = copy(original)
    bare.META = {name: it for name, it in bare.META.items() if name != "HTTP_AUTHORIZATION"}
    # Clear the cached `headers` property, so that it is rebuilt from the new `META`.
    del bare.headers
    context = dict(request.parser_context)
    return authenticate(Request(bare, request.parsers, parser_context=context))
