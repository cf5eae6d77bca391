"""The Django app."""

import sys
from typing import Any

from django.apps import AppConfig, apps
from django.conf import settings
from django.core.signals import request_started

import gossip.utils.integrity  # Fails if another package has replaced this one.
import gossip.utils.posix  # Exits with an explanation on Windows.
from gossip import checks
from gossip.host import django_project
from gossip.host.lookup import Lookup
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
        request_started.connect(_on_request)
        # A Celery worker imports this module before it sets up Django.
        if celery := sys.modules.get("celery.signals"):
            celery.task_prerun.connect(_start_signals)
        # Register our models with the admin, unless this is a standalone node with its own admin
        # site. That site registers them itself when it loads.
        sites = {getattr(app, "default_site", None) for app in apps.get_app_configs()}
        if settings.GOSSIP.embedded or "gossip.admin.site.NodeAdminSite" not in sites:
            django_project.register()


def _on_request(environ: object = None, **_: object) -> None:
    # Only a WSGI request has an `environ`. Under ASGI, `gossip.embed` starts the signals.
    if environ is not None:
        _start_signals()


def _start_signals(**_: object) -> None:
    # A site that hasn't imported the signals has no receivers, so don't load the code for them.
    if "gossip.signals" in sys.modules:
        gossip.start_signals()
