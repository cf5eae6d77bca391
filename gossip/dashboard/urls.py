"""The URLs of the status page, of its help, and of the icon of all pages."""

from django.urls import path

from gossip.api.permissions import Need, guarded
from gossip.api.views.base import outside_transactions
from gossip.dashboard import views

_status = guarded(views.status, {"GET": Need.READ_ALL, "OPTIONS": Need.NOTHING}, views.HEADERS)
_help = guarded(views.explained, {"GET": Need.READ}, views.HEADERS)
_icon = guarded(views.icon, {"GET": Need.NOTHING})

urlpatterns = [
    path("", outside_transactions(_status)),
    path("help", outside_transactions(_help)),
    # Browsers ask for it if a page names no icon, such as the admin or a JSON answer.
    path("favicon.ico", outside_transactions(_icon)),
]
