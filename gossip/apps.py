"""The Django app."""

from typing import Any

from django.apps import AppConfig, apps
from django.conf import settings

import gossip.utils.integrity  # Fails if another package has replaced this one.
import gossip.utils.posix  # noqa: F401  (exits with an explanation on Windows)
from gossip import checks
from gossip.host import django_project
from gossip.lookup import Lookup
from gossip.runtime import registry


class GossipConfig(AppConfig):
    """The Django app that adds a gossip node to a project."""

    name = "gossip"
    default_auto_field = "django.db.models.BigAutoField"

    def __init__(self, app_name: str, app_module: Any) -> None:
        super().__init__(app_name, app_module)
        # Set up the node's database here and not in `ready()`, because other apps may use the
        # databases while their models load.
        django_project.configure(settings)
        # Tell `gossip.services` how to find the node or its database. Do this before the models
        # load, because a project's `models.py` may read a key when it is imported.
        registry.set_fallback(Lookup())

    def ready(self) -> None:
        checks.register_all()
        # Register our models with the admin, unless this is a standalone node with its own admin
        # site. That site registers them itself when it loads.
        sites = {getattr(app, "default_site", None) for app in apps.get_app_configs()}
        if settings.GOSSIP.embedded or "gossip.admin.site.NodeAdminSite" not in sites:
            django_project.register()
