"""Protects a standalone node's admin from cross-origin requests.

The protection is applied in two places, and applying it twice is harmless. `NodeAdminSite` wraps
its views, which works for any URL, even under `i18n_patterns()`. `gossip.project.handlers` checks
the requests that are routed to an admin, which also covers a project's own `AdminSite`.

This module is imported at startup, so it must not import `django.contrib.admin`.
"""

from collections.abc import Callable
from functools import wraps
from typing import Any, cast

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.http.response import HttpResponseBase

from gossip.api.access_rules import is_loaded_by_other_page
from gossip.api.permissions import ISOLATION
from gossip.api.responses import failure


def cross_origin_refusal(request: HttpRequest) -> HttpResponse | None:
    """Return a 403 response if the browser reports that another origin's page loads this URL.

    Top-level navigation, such as following a link or submitting a form, is allowed.
    """
    if is_loaded_by_other_page(request):
        return failure(403, "A page from another origin can't use the admin")
    return None


def isolate(response: HttpResponseBase) -> HttpResponseBase:
    """Add the headers that stop browsers from loading the response into another origin's page."""
    # Apply the `X_FRAME_OPTIONS` setting here. Django's `XFrameOptionsMiddleware` won't replace the
    # `X-Frame-Options` header once we have set it.
    for name, value in {**ISOLATION, "X-Frame-Options": settings.X_FRAME_OPTIONS.upper()}.items():
        response.setdefault(name, value)
    return response


def same_origin_only[View: Callable[..., HttpResponseBase]](view: View) -> View:
    """Decorate a view so that pages of other origins can link to it, but cannot load it."""

    @wraps(view)
    def guarded(request: HttpRequest, /, *args: Any, **kwargs: Any) -> HttpResponseBase:
        return isolate(cross_origin_refusal(request) or view(request, *args, **kwargs))

    return cast("View", guarded)
