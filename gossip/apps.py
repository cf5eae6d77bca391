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
    """A node of a gossip cluster."""

    name = "gossip"
    default_auto_field = "django.db.models.BigAutoField"

    def __init__(self, app_name: str, app_module: Any) -> None:
        super().__init__(app_name, app_module)
        # Here, before any app loads its models, which may use the databases.
        django_project.configure(settings)
        # Also before the models load: a models module may read a key at import.
        registry.set_fallback(Lookup())

    def ready(self) -> None:
        checks.register_all()
        # Our own admin site registers the tables itself, when it loads.
        sites = {getattr(app, "default_site", None) for app in apps.get_app_configs()}
        if settings.GOSSIP.embedded or "gossip.admin.site.NodeAdminSite" not in sites:
            django_project.register()
