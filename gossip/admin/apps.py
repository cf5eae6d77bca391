"""The admin site of the project."""

from typing import Final

from django.apps import apps
from django.contrib import admin
from django.contrib.admin.apps import SimpleAdminConfig
from django.utils.module_loading import module_has_submodule

_OURS: Final = frozenset({"django.contrib.auth", "django.contrib.contenttypes", "gossip"})


class NodeAdminConfig(SimpleAdminConfig):
    """Django's admin with the pages of a node, which is loaded on demand."""

    default_site = "gossip.admin.site.NodeAdminSite"

    def ready(self) -> None:
        """Load the admin at once if another app has pages in it: the system checks need them."""
        super().ready()
        added = (app for app in apps.get_app_configs() if app.name not in _OURS)
        if any(module_has_submodule(app.module, "admin") for app in added):
            admin.autodiscover()
