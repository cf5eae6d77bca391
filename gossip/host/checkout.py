"""Detects added apps and configuration mistakes in a customized standalone project."""

import os
from collections.abc import Iterator
from typing import Any

from django.apps import apps

from gossip.conf import NodeSettings
from gossip.conf.loading import unread
from gossip.conf.variables import NAMES, STANDALONE_ONLY
from gossip.stores.location import SHIPPED_APPS


def has_added_app() -> bool:
    """Return True if the standalone project has an added app that may have database tables."""
    tableless = {"channels", "drf_spectacular_sidecar", "messages", "rest_framework", "staticfiles"}
    return any(app.label not in SHIPPED_APPS | tableless for app in apps.get_app_configs())


def mistakes(settings: Any) -> Iterator[str]:
    """Return warnings about node options that are set in the wrong place or too late.

    Raises `SystemExit` if the standalone project has both a `GOSSIP` dictionary and default
    permissions in `REST_FRAMEWORK`, because those permissions wouldn't protect the node's views.
    """
    node = settings.GOSSIP
    # `node.embedded` is also True if a standalone project defines `GOSSIP` as a dictionary by
    # mistake, because that is how a site configures an embedded node.
    return _dict_in_checkout(settings, node) if node.embedded else _set_in_vain(settings, node)


def _dict_in_checkout(settings: Any, node: NodeSettings) -> Iterator[str]:
    """Yield a warning if the standalone project defines `GOSSIP` as a dictionary.

    The dictionary is meant for a node that is embedded in another Django site, so it selects a
    different data directory and database. We don't switch back to the standalone locations
    automatically, because the node may already have stored data in the embedded ones.
    """
    is_named_so = getattr(settings, "ASGI_APPLICATION", "") == "gossipnode.asgi.application"
    if not (is_named_so and "gossip.api.middleware.HostCheck" in settings.MIDDLEWARE):
        return
    text = (
        "the GOSSIP dictionary is only for a node inside your own site, and makes the node ignore"
        " DATABASE_URL and the permissions in REST_FRAMEWORK. Use environment variables instead. To"
        f" keep the node's port and data, set PORT={node.port} and GOSSIP_DATA_DIR={node.data_dir}"
    )
    if getattr(settings, "REST_FRAMEWORK", {}).get("DEFAULT_PERMISSION_CLASSES"):
        raise SystemExit(f"gossipnode: {text}")
    yield text


def _set_in_vain(settings: Any, node: NodeSettings) -> Iterator[str]:
    """Yield warnings about node variables that were set too late or in the wrong place.

    Either the variable was set after `GOSSIP = load(...)` ran, or it was defined as a Django
    setting instead of in the environment.
    """
    remedy = (
        "Set it as an environment variable before `GOSSIP = load(...)` in gossipnode/settings.py."
    )
    for name in unread(os.environ, node):
        yield (f"{name} was set too late for the node, so it has no effect. {remedy}")
    # Don't warn about generic names such as `HOST` and `PORT`, which projects often use for their
    # own Django settings.
    names = NAMES - STANDALONE_ONLY - {"HOST", "PORT"}
    for name in unread({name: getattr(settings, name, None) for name in names}, node):
        yield (f"{name} is a Django setting, which the node does not read. {remedy}")
