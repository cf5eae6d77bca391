"""The admin site of a standalone node."""

import os
from contextlib import suppress
from http import HTTPStatus
from math import ceil
from pathlib import Path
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
from django.utils.html import format_html

from gossip.admin import tables
from gossip.admin.auth import PROXY_ATTEMPTS, FailedLogins
from gossip.core.wire.addresses import host_and_port
from gossip.models import NodeRow, PeerRow
from gossip.utils.log import get_logger

_log = get_logger()

MANAGE_PY = Path(__file__).parents[2] / "manage.py"
"""This file exists in a checkout, but not in an installation from a wheel."""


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
            _explain_first_user(request)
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
            _explain_first_user(request)
        return response

    def get_urls(self) -> list[URLPattern | URLResolver]:
        """Register the model admins of all apps, and return the site's URL patterns.

        Up to release 0.8, a standalone node had pages directly below `admin/now/`, so the patterns
        that start with `now/` are also added at the top level.
        """
        autodiscover()
        if not self.is_registered(PeerRow):
            tables.register(self)
        admins = (self.get_model_admin(it) for it in (PeerRow, NodeRow) if self.is_registered(it))
        former = [url for it in admins for url in it.urls if str(url.pattern).startswith("now/")]
        return [*former, *super().get_urls()]

    def get_app_list(self, request: HttpRequest, app_label: str | None = None) -> list[Any]:
        """Return the apps for the index and the sidebar, with the node's section first."""
        listed = super().get_app_list(request, app_label)
        return sorted(listed, key=lambda app: app["app_label"] != "gossip")


def _explain_first_user(request: HttpRequest) -> None:
    """If there are no users, add a message that explains how to create one."""
    with suppress(DatabaseError):
        if get_user_model()._default_manager.exists():  # noqa: SLF001  (documented)
            return
        command = "python manage.py createsuperuser"
        if not MANAGE_PY.exists():
            module = os.environ.get("DJANGO_SETTINGS_MODULE", "gossipnode.settings")
            command = f"python -m django createsuperuser --settings {module}"
        text = format_html(
            "This node has no users yet. To create one, run <code>{}</code> with the same working"
            " directory and environment variables as the node. Alternatively, restart the node"
            " with <code>DJANGO_SUPERUSER_USERNAME</code> and"
            " <code>DJANGO_SUPERUSER_PASSWORD</code> set.",
            command,
        )
        messages.warning(request, text)
