"""The admin site: Django's, with the pages of `gossip.admin.pages` beside the tables."""

from http import HTTPStatus
from math import ceil
from typing import Any

from django.apps import apps
from django.conf import settings
from django.contrib.admin import AdminSite, autodiscover
from django.contrib.auth.decorators import login_not_required
from django.http import HttpRequest, HttpResponse
from django.urls import URLPattern, URLResolver, reverse
from django.utils.decorators import method_decorator

from gossip.admin import pages, tables
from gossip.admin.auth import PROXY_ATTEMPTS, FailedLogins
from gossip.core.wire.addresses import host_and_port
from gossip.models import PeerRow
from gossip.utils.log import get_logger

_log = get_logger()


class NodeAdminSite(AdminSite):
    """Django's admin site with our pages and a limit on failed logins."""

    site_header = "gossipnode"
    site_title = "gossipnode"
    index_title = "This node"
    # Back to the status page.
    site_url = "/"
    node_pages = pages.PAGES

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
        """Return the URLs of our pages, then those of all apps, which register only now."""
        autodiscover()
        if not self.is_registered(PeerRow):
            tables.register(self)
        return [*(page.pattern(self) for page in self.node_pages), *super().get_urls()]

    def get_app_list(self, request: HttpRequest, app_label: str | None = None) -> list[Any]:
        """Return Django's list, with one section for the node's tables and pages in front."""
        listed = list(super().get_app_list(request, app_label))
        if app_label not in {None, "gossip"}:
            return listed
        others = [app for app in listed if app["app_label"] != "gossip"]
        lines = [line for app in listed if app["app_label"] == "gossip" for line in app["models"]]
        if pages.MEMBERS.allowed(request):
            # The page of members links to the stored ones.
            lines = [line for line in lines if line["model"] is not PeerRow]
        lines += [
            {
                "name": page.title,
                "object_name": page.name,
                "admin_url": page.url(self),
                "add_url": None,
                "perms": {"view": True},
                "view_only": True,
            }
            for page in self.node_pages
            if page.listed and page.allowed(request)
        ]
        if not lines:
            return others
        # Django makes no section for a user who may see one of our pages but no table.
        section = {
            "name": apps.get_app_config("gossip").verbose_name,
            "app_label": "gossip",
            "app_url": reverse("admin:app_list", args=["gossip"], current_app=self.name),
            "has_module_perms": True,
            "models": sorted(lines, key=lambda line: line["name"]),
        }
        return [section, *others]
