"""The admin site of a standalone node."""

import os
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from http import HTTPStatus
from pathlib import Path
from typing import Any, cast

from django.conf import settings
from django.contrib import messages
from django.contrib.admin import AdminSite, autodiscover
from django.contrib.auth import get_user_model
from django.contrib.auth.decorators import login_not_required
from django.db import DatabaseError
from django.http import HttpRequest, HttpResponse
from django.http.response import HttpResponseBase
from django.urls import URLPattern, URLResolver
from django.utils.decorators import method_decorator
from django.utils.html import format_html

from gossip.admin import sessions, tables
from gossip.admin.guards import same_origin_only
from gossip.admin.login_limit import LoginLimit, TooManyAttempts
from gossip.core.members.addresses import host_and_port
from gossip.logs.logger import get_logger
from gossip.models import PeerRow
from gossip.utils.client_identity import Client

_log = get_logger()

MANAGE_PY = Path(__file__).parents[2] / "manage.py"
"""The path of `manage.py`, which exists in a source checkout but isn't installed from a wheel.

The login page suggests a different `createsuperuser` command if the file is missing.
"""


class NodeAdminSite(AdminSite):
    """Django's admin site with a limit on failed logins and protection from other origins."""

    site_header = "gossipnode"
    site_title = "gossipnode"
    index_title = "This node"
    index_template = "gossip/admin/index.html"
    # The admin's "View site" link leads to the status page.
    site_url = "/"

    def __init__(self, name: str = "admin") -> None:
        super().__init__(name)
        self.login_limit = LoginLimit()

    def admin_view[View: Callable[..., HttpResponseBase]](
        self, view: View, cacheable: bool = False
    ) -> View:
        """Wrap a view in Django's usual checks, and stop pages of other origins from loading it."""
        checked = super().admin_view(view, cacheable)

        @wraps(checked)
        def with_session(request: HttpRequest, /, *args: Any, **kwargs: Any) -> HttpResponseBase:
            try:
                # Load the session and its user now, so that we don't catch the view's own errors.
                bool(request.user)
            except DatabaseError as error:
                return sessions.unavailable("log in", error)
            return checked(request, *args, **kwargs)

        return same_origin_only(cast("View", with_session))

    def each_context(self, request: HttpRequest) -> dict[str, Any]:
        """Name this node in the header and the title, once the user has logged in.

        Without the name, the admins of all nodes would look the same.
        """
        context, node = super().each_context(request), settings.GOSSIP
        if context["has_permission"]:
            name = node.node_name or host_and_port(node.gossip_public_url or node.public_url)
            context["site_header"] = f"{self.site_header} · {name}"
            context["site_title"] = f"{self.site_title} · {name}"
        return context

    @method_decorator([login_not_required, same_origin_only])
    def login(
        self, request: HttpRequest, extra_context: dict[str, Any] | None = None
    ) -> HttpResponse:
        """Show Django's login, unless too many logins from this address or proxy have failed."""
        try:
            return self._login(request, extra_context)
        except DatabaseError as error:
            return sessions.unavailable("log in", error)

    def _login(self, request: HttpRequest, extra_context: dict[str, Any] | None) -> HttpResponse:
        if request.method != "POST":
            _explain_first_user(request)
            return super().login(request, extra_context)
        client = Client.of_request(request)
        address = client.address
        try:
            attempt = self.login_limit.count(address, client.connected_from)
        except TooManyAttempts as error:
            text = f"Too many failed logins from {address}: {error}"
            headers = {"Retry-After": str(error.retry_after)}
            return HttpResponse(text, "text/plain; charset=utf-8", status=429, headers=headers)
        try:
            response = super().login(request, extra_context)
        except DatabaseError:
            self.login_limit.take_back(attempt)
            raise
        # Only a redirect shows that the login succeeded. `request.user` doesn't, because the client
        # may have been logged in already.
        if response.status_code == HTTPStatus.FOUND:
            self.login_limit.take_back(attempt)
            sessions.save_now(request, response)
        else:
            _log.warning("admin_login_failed", address=address)
            _explain_first_user(request)
        return response

    def logout(  # type: ignore[override] # The stubs allow only a `TemplateResponse`
        self, request: HttpRequest, extra_context: dict[str, Any] | None = None
    ) -> HttpResponse:
        """Delete the session, or tell the user that it is still valid."""
        try:
            return super().logout(request, extra_context)
        except DatabaseError as error:
            return sessions.unavailable("log out", error)

    def get_urls(self) -> list[URLPattern | URLResolver]:
        """Register the model admins of all apps, and return the site's URL patterns."""
        autodiscover()
        if not self.is_registered(PeerRow):
            tables.register(self)
        return super().get_urls()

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
