"""The node's URLs: the HTTP API, the dashboard at its root, and the error handlers.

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
    # Add the API's patterns directly, because `include` would cost each request an extra lookup.
    *api_patterns,
    path("", include("gossip.dashboard.urls")),
]
if not settings.GOSSIP.embedded:
    # Process supervisors that were set up for legacy nodes probe this path. Only a standalone node
    # adds it, because a site may have its own `/health`.
    urlpatterns.append(unnamed_path("health", AliveView))
    # The Consul-compatible API is also standalone only, because a site may have its own `/v1/`.
    urlpatterns.append(path("", include("gossip.consul.urls")))

handler400 = "gossip.api.exceptions.bad_request"
handler404 = "gossip.api.exceptions.not_found"
handler500 = "gossip.api.exceptions.server_error"


def admin_urls(route: str) -> list[URLPattern | URLResolver]:
    """Return the admin's URL patterns, or an empty list if the node is embedded in a site."""
    if settings.GOSSIP.embedded:
        return []
    return [
        path(route, RedirectView.as_view(pattern_name="admin:index"), name="admin"),
        # Write out the tuple that `include` returns, because `include` would import the admin now.
        path(f"{route}/", ("gossip.admin.urls", "admin", "admin")),
    ]
