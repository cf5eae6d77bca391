"""The URLs of the status page, of its help, and of the icon of all pages."""

from django.urls import path

from gossip.api.permissions import AccessLevel, guarded
from gossip.api.views.base import outside_transactions
from gossip.dashboard import views

_status = guarded(
    views.status, {"GET": AccessLevel.READ_ALL, "OPTIONS": AccessLevel.NOTHING}, views.HEADERS
)
_help = guarded(views.help_page, {"GET": AccessLevel.READ}, views.HEADERS)
_icon = guarded(views.icon, {"GET": AccessLevel.NOTHING})

urlpatterns = [
    path("", outside_transactions(_status)),
    path("help", outside_transactions(_help)),
    # Browsers request it if a page names no icon, such as the admin or a JSON response.
    path("favicon.ico", outside_transactions(_icon)),
]
