"""The project's URLs. You can add your own views, but the node's tokens don't protect them.

To read and write replicated keys in a view, use `get_value` and `set` from `gossip.services`.
"""

from django.urls import include, path

from gossip.urls import admin_urls

urlpatterns = [
    # The first matching pattern wins. The node's patterns include `/`, its API under `/gossip/`,
    # and the Consul-compatible API, which matches everything under `/v1/`.
    path("", include("gossip.urls")),
    # Like `path("admin/", admin.site.urls)`, but the admin is loaded only when it is needed.
    *admin_urls("admin"),
]

# These handlers respond with JSON, as the node's clients expect. If you add error templates such as
# `404.html`, they are used for requests that aren't for the node's views.
handler400 = "gossip.api.exceptions.bad_request"
handler404 = "gossip.api.exceptions.not_found"
handler500 = "gossip.api.exceptions.server_error"
