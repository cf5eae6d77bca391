"""The URLs of this project. Add your own views: the node's tokens do not guard them.

A view reads and writes the replicated state with `get_value` and `set` of `gossip.services`.
"""

from django.urls import include, path

from gossip.urls import admin_urls

urlpatterns = [
    # The first pattern that matches wins. The node's patterns include `/`, its API below
    # `/gossip/`, and Consul's API, which takes all below `/v1/`.
    path("", include("gossip.urls")),
    # Like `path("admin/", admin.site.urls)`, but the admin is loaded only when it is needed.
    *admin_urls("admin"),
]

# These answer in JSON, as the node's clients expect, or with your `404.html` and its kin.
handler400 = "gossip.api.exceptions.bad_request"
handler404 = "gossip.api.exceptions.not_found"
handler500 = "gossip.api.exceptions.server_error"
