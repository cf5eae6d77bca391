"""The admin site of a standalone node."""

from contextlib import suppress
from http import HTTPStatus
from math import ceil
from typing import Any

from django.conf import settings
from django.contrib import messages
from django.contrib.admin import AdminSite, autodiscover
from django.contrib.auth import get_user_model
from django.contrib.auth.decorators import login_not_required
from django.db import DatabaseError
from django.http import HttpRequest, HttpResponse
from django.urls import URLPattern, URLResolver
from django.utils.decorators import method_decorator

from gossip.admin import tables
from gossip.admin.auth import PROXY_ATTEMPTS, FailedLogins
from gossip.core.wire.addresses import host_and_port
from gossip.models import NodeRow, PeerRow
from gossip.utils.log import get_logger

_log = get_logger()


class NodeAdminSite(AdminSite):
    """Django's admin site with a limit on failed logins."""

    site_header = "gossipnode"
    site_title = "gossipnode"
    index_title = "This node"
    # Back to the status page.
    site_url = "/"

    def __init__(self, name: str = "admin") -> None:
        super().__init__(name)
        self.failed_logins = FailedLogins()
        self.failed_by_proxy = FailedLogins(attempts=PROXY_ATTEMPTS)

    def each_context(self, request: HttpRequest) -> dict[str, Any]:
        """Name this node in the header and the title, because each node's admin looks the same."""
        context, node = super().each_context(request), settings.GOSSIP
        if context["has_permission"]:
            name = node.node_name or host_and_port(node.gossip_public_url or node.public_url)
            context["site_header"] = f"{self.site_header} · {name}"
            context["site_title"] = f"{self.site_title} · {name}"
        return context

    @method_decorator(login_not_required)
    def login(
        self, request: HttpRequest, extra_context: dict[str, Any] | None = None
    ) -> HttpResponse:
        """Show Django's login, unless too many logins from this address or proxy have failed."""
        # The client and the peer that connected: they only differ behind a proxy on this machine.
        address, proxy = (request.META.get(name, "") for name in ("REMOTE_ADDR", "REMOTE_HOST"))
        if request.method != "POST":
            with suppress(DatabaseError):
                if not get_user_model()._default_manager.exists():  # noqa: SLF001  (documented)
                    messages.warning(request, "No user exists yet: run manage.py createsuperuser.")
            return super().login(request, extra_context)
        wait = ceil(max(self.failed_logins.wait(address), self.failed_by_proxy.wait(proxy)))
        if wait:
            text = f"Too many failed logins from {address}: try again in {wait} s"
            return HttpResponse(text, status=429, headers={"Retry-After": str(wait)})
        response = super().login(request, extra_context)
        # A success redirects. `request.user` is no proof: somebody may be logged in already. A
        # success resets no count, or users could guess each other's passwords without a limit.
        if response.status_code != HTTPStatus.FOUND:
            self.failed_logins.failed(address)
            self.failed_by_proxy.failed(proxy)
            _log.warning("admin_login_failed", address=address)
        return response

    def get_urls(self) -> list[URLPattern | URLResolver]:
        """Return the URLs of all apps, which register only now. Ours were below `now/` once."""
        autodiscover()
        if not self.is_registered(PeerRow):
            tables.register(self)
        admins = (self.get_model_admin(it) for it in (PeerRow, NodeRow) if self.is_registered(it))
        former = [url for it in admins for url in it.urls if str(url.pattern).startswith("now/")]
        return [*former, *super().get_urls()]

    def get_app_list(self, request: HttpRequest, app_label: str | None = None) -> list[Any]:
        """Return Django's list, with the node in front."""
        listed = super().get_app_list(request, app_label)
        return sorted(listed, key=lambda app: app["app_label"] != "gossip")
