"""The Django app."""

from typing import Any

from django.apps import AppConfig
from django.conf import settings

import gossip.utils.integrity
import gossip.utils.under_test  # noqa: F401  (listens for settings that tests override)
from gossip import checks
from gossip.host import django_project
from gossip.runtime import registry


class GossipConfig(AppConfig):
    """A node of a gossip cluster."""

    name = "gossip"
    default_auto_field = "django.db.models.BigAutoField"

    def __init__(self, app_name: str, app_module: Any) -> None:
        super().__init__(app_name, app_module)
        # Here, before any app loads its models, which may use the databases.
        django_project.configure(settings)

    def ready(self) -> None:
        checks.register_all()
        registry.set_fallback(_connect_to_running)
        if settings.GOSSIP.embedded:
            django_project.register()


def _connect_to_running() -> registry.NodeHandle | None:
    # Imported here, because most commands never need it.
    from gossip.host.workers.connect import connect_to_running

    return connect_to_running()
