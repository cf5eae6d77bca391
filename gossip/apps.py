"""The Django app."""

from contextlib import suppress
from typing import Any, cast

from django.apps import AppConfig
from django.conf import settings
from django.core.exceptions import AppRegistryNotReady

import gossip.utils.integrity  # noqa: F401  (fails if another package has replaced this one)
from gossip import checks
from gossip.host import django_project
from gossip.runtime import registry
from gossip.runtime.ports import NodePort
from gossip.utils.under_test import is_tested


class GossipConfig(AppConfig):
    """A node of a gossip cluster."""

    name = "gossip"
    default_auto_field = "django.db.models.BigAutoField"

    def __init__(self, app_name: str, app_module: Any) -> None:
        super().__init__(app_name, app_module)
        # Here, before any app loads its models, which may use the databases.
        django_project.configure(settings)
        # Likewise: a module of models may read a key.
        registry.set_fallback(_connect_to_running)
        registry.set_offline_reader(_offline_port)

    def ready(self) -> None:
        checks.register_all()
        if settings.GOSSIP.embedded:
            django_project.register()


def _connect_to_running() -> registry.NodeHandle | None:
    # Imported here, because most commands never need it. It needs our models.
    with suppress(AppRegistryNotReady):
        from gossip.host.workers.connect import connect_to_running

        return connect_to_running()
    return None


def _offline_port() -> NodePort | None:
    # A standalone node ends if it fails. A site goes on, and tries its node again.
    if registry.has_own_node() and not settings.GOSSIP.embedded:
        return None
    if is_tested():
        from gossip.testing.empty import EmptyState

        return cast("NodePort", EmptyState())
    with suppress(AppRegistryNotReady):
        from gossip.host.workers.connect import database_port

        return database_port()
    return None
