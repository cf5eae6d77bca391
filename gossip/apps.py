"""The Django app."""

from typing import Any

from django.apps import AppConfig
from django.conf import settings

import gossip.host.tested  # listens for settings that tests override
import gossip.utils.integrity  # noqa: F401
from gossip import checks
from gossip.host import site
from gossip.runtime import serving


class GossipConfig(AppConfig):
    """A node of a gossip cluster."""

    name = "gossip"
    default_auto_field = "django.db.models.BigAutoField"

    def __init__(self, app_name: str, app_module: Any) -> None:
        super().__init__(app_name, app_module)
        # Here, before any app loads its models, which may ask for the databases.
        site.configure(settings)

    def ready(self) -> None:
        checks.register_all()
        serving.set_fallback(_node_beside)
        if settings.GOSSIP.embedded:
            site.register()


def _node_beside() -> serving.NodeHandle | None:
    # Imported here, because most commands never need it.
    from gossip.host.client import connect_to_running

    return connect_to_running()
