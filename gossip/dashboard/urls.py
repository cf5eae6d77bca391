"""The URLs of the status page, its help page and the favicon."""

from django.urls import path

from gossip.api.access_rules import AccessLevel
from gossip.api.permissions import RouteGuard, guarded
from gossip.api.views.base import outside_transactions
from gossip.dashboard import views


class _PageGuard(RouteGuard):
    serves_page = True


_NEEDS = {"GET": AccessLevel.READ_ALL, "OPTIONS": AccessLevel.NOTHING}
_status = guarded(views.status, _NEEDS, views.HEADERS, _PageGuard)
_help = guarded(views.help_page, {"GET": AccessLevel.READ}, views.HEADERS)
_icon = guarded(views.icon, {"GET": AccessLevel.NOTHING})

urlpatterns = [
    path("", outside_transactions(_status)),
    path("help", outside_transactions(_help)),
    # Browsers request this path for any page that doesn't specify an icon, such as the admin or a
    # JSON response.
    path("favicon.ico", outside_transactions(_icon)),
]
