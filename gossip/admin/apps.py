"""The app config that installs the admin site of a standalone node."""

from typing import Final

from django.apps import apps
from django.contrib import admin
from django.contrib.admin.apps import SimpleAdminConfig
from django.contrib.auth.signals import user_logged_in
from django.utils.module_loading import module_has_submodule

from gossip.admin.sessions import remove_expired

_OURS: Final = frozenset({"django.contrib.auth", "django.contrib.contenttypes", "gossip"})


class NodeAdminConfig(SimpleAdminConfig):
    """Replaces Django's `AdminConfig`, so that the admin's modules are imported on first use."""

    default_site = "gossip.admin.site.NodeAdminSite"

    def ready(self) -> None:
        """Run admin autodiscovery at startup only if the project added an app with an admin module.

        The system checks can validate that app's model admins only after they are registered.
        """
        super().ready()
        user_logged_in.connect(remove_expired)
        added = (app for app in apps.get_app_configs() if app.name not in _OURS)
        if any(module_has_submodule(app.module, "admin") for app in added):
            admin.autodiscover()
