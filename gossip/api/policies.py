"""Applies the `REST_FRAMEWORK` of a standalone project to the node's views.

Only authentication, permissions and throttles apply. They come after the node's tokens, so they can
refuse more and never allow more. Formats stay the node's own, because clients rely on them.
"""

from typing import Final

from django.conf import settings
from django.core.exceptions import PermissionDenied
from django.db import connections
from django.http import Http404, HttpRequest
from rest_framework.exceptions import APIException
from rest_framework.response import Response
from rest_framework.settings import api_settings
from rest_framework.views import APIView

_POLICIES: Final = (
    "DEFAULT_AUTHENTICATION_CLASSES",
    "DEFAULT_PERMISSION_CLASSES",
    "DEFAULT_THROTTLE_CLASSES",
)


def has_policies() -> bool:
    """Whether the project names any. The policies of a site are for the site's own views."""
    given = getattr(settings, "REST_FRAMEWORK", None)
    return bool(given and not settings.GOSSIP.embedded and any(map(given.get, _POLICIES)))


def refusal(request: HttpRequest, arguments: dict[str, str]) -> Response | None:
    """Return the response with which a plain `APIView` would refuse the request, if it would.

    Call it in a thread: policies may use the database.
    """
    # With the body in memory, a policy that reads it leaves it for the view.
    _ = request.body
    view = APIView(
        authentication_classes=api_settings.DEFAULT_AUTHENTICATION_CLASSES,
        permission_classes=api_settings.DEFAULT_PERMISSION_CLASSES,
        throttle_classes=api_settings.DEFAULT_THROTTLE_CLASSES,
        args=(),
        kwargs=arguments,
    )
    view.request = view.initialize_request(request)
    try:
        view.perform_authentication(view.request)
        view.check_permissions(view.request)
        view.check_throttles(view.request)
    except (APIException, Http404, PermissionDenied) as error:
        return view.handle_exception(error)
    finally:
        # Django would keep the connection until the response ends, and a stream may never end.
        for connection in connections.all(initialized_only=True):
            if not connection.in_atomic_block:
                connection.close()
    return None
