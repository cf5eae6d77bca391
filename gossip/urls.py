"""The URLs of a node: the HTTP interface, the page at its root, and the handlers for errors.

A project may include them below a path of its own:

    path("cluster/", include("gossip.urls"))
"""

from django.conf import settings
from django.urls import URLPattern, URLResolver, include, path
from django.views.generic import RedirectView

from gossip.api.urls import unnamed_path
from gossip.api.urls import urlpatterns as api_patterns
from gossip.api.views.monitoring import AliveView

urlpatterns = [
    # Not by `include`, which would cost each request a second look-up.
    *api_patterns,
    path("", include("gossip.dashboard.urls")),
]
if not settings.GOSSIP.embedded:
    # The supervisors of legacy nodes probe this path. A host project may have this path for itself.
    urlpatterns.append(unnamed_path("health", AliveView))
    # Likewise `/v1/`.
    urlpatterns.append(path("", include("gossip.consul.urls")))

handler400 = "gossip.api.exceptions.bad_request"
handler404 = "gossip.api.exceptions.not_found"
handler500 = "gossip.api.exceptions.server_error"


def admin_urls(route: str) -> list[URLPattern | URLResolver]:
    """Return the URLs of a standalone node's admin. A site has an admin of its own."""
    if settings.GOSSIP.embedded:
        return []
    return [
        path(route, RedirectView.as_view(pattern_name="admin:index"), name="admin"),
        # `include` returns such a tuple, but would import the module at once.
        path(f"{route}/", ("gossip.admin.urls", "admin", "admin")),
    ]
