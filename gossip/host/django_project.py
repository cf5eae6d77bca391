"""A node within a host project: a Django project that has a purpose of its own.

The project has `"gossip"` in `INSTALLED_APPS`. A dict `GOSSIP` in its settings may set variables
of `docs/reference/settings.md`; the others come from the environment. The node's tables are in a
separate database: a file in its data directory, or the one called `gossip` in `DATABASES`. A
standalone project gets the same layout by `gossip.conf.backends.separate`.
"""

import os
from collections.abc import Container, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, TypeVar

from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError
from django.core.signals import setting_changed
from django.db import connections
from django.db.models import Model
from django.db.models.signals import pre_migrate

from gossip.conf import ALIAS, NodeSettings, data_dir, load_given
from gossip.conf.databases import sqlite_in
from gossip.conf.loading import unread
from gossip.conf.variables import NAMES, VARIABLES
from gossip.core.errors import ConfigurationError
from gossip.host.launch import launch
from gossip.stores.location import SHIPPED_APPS, outdated_sqlite, unsupported

T = TypeVar("T")

STANDALONE_ONLY: Final = frozenset(
    {
        *("DATABASE_URL", "DJANGO_SECRET_KEY"),
        *("DJANGO_SUPERUSER_USERNAME", "DJANGO_SUPERUSER_PASSWORD", "DJANGO_SUPERUSER_EMAIL"),
    }
)
"""Variables that only a standalone node reads; in a host project they mean something else."""
PORT: Final = "8000"
"""The default port of the servers for Django projects."""
_ROUTER: Final = "gossip.host.django_project.OwnDatabase"


def configure(settings: Any) -> None:
    """Add what the node needs to the settings of a project.

    Raises `ImproperlyConfigured`, or ends a standalone process as its settings would.
    """
    if not isinstance(getattr(settings, "GOSSIP", None), NodeSettings):
        settings.GOSSIP = _node_settings(settings)
        setting_changed.connect(_apply_override)
    node = settings.GOSSIP
    mistakes = _dict_in_checkout(settings, node) if node.embedded else _set_in_vain(settings, node)
    if new := [each for each in mistakes if each not in node.warnings]:
        settings.GOSSIP = replace(node, warnings=(*node.warnings, *new))
    if node.database_alias == ALIAS:
        _add_database(settings, node)
    if not node.embedded and (why := outdated_sqlite(node.data_dir, node.database_alias)):
        raise SystemExit(f"gossipnode: {why}")


def _dict_in_checkout(settings: Any, node: NodeSettings) -> Iterator[str]:
    """Yield a warning if a dict has made a site of our own project. Exit if that opens the node.

    We cannot just read the dict as variables: such a node may have its state in a site's places.
    """
    is_named_so = getattr(settings, "ASGI_APPLICATION", "") == "gossipnode.asgi.application"
    if not (is_named_so and "gossip.api.middleware.HostCheck" in settings.MIDDLEWARE):
        return
    text = (
        "the dict GOSSIP is for a site of your own. With it the node ignores DATABASE_URL, and"
        " REST_FRAMEWORK does not guard it: set the variables in the environment instead. A node"
        f" that has run with the dict has PORT={node.port} and GOSSIP_DATA_DIR={node.data_dir}"
    )
    if getattr(settings, "REST_FRAMEWORK", {}).get("DEFAULT_PERMISSION_CLASSES"):
        raise SystemExit(f"gossipnode: {text}")
    yield text


def _set_in_vain(settings: Any, node: NodeSettings) -> Iterator[str]:
    """Yield a warning for each variable that a standalone project sets where no node reads it."""
    remedy = "put it into the environment before `GOSSIP = load(...)` in gossipnode/settings.py"
    for name in unread(os.environ, node):
        yield f"{name} was set too late for the node: {remedy}"
    # Settings often have these names for their own use.
    names = NAMES - STANDALONE_ONLY - {"HOST", "PORT"}
    for name in unread({name: getattr(settings, name, None) for name in names}, node):
        yield f"{name} is a Django setting, which the node does not read: {remedy}"


def _add_database(settings: Any, node: NodeSettings) -> None:
    settings.DATABASES.setdefault("default", {})
    settings.DATABASES.setdefault(ALIAS, sqlite_in(node.data_dir))
    # Django may have read `DATABASES` already.
    connections.configure_settings(settings.DATABASES)
    # A test may load the apps again.
    if _ROUTER not in settings.DATABASE_ROUTERS[:1]:
        # First, because another router may send all reads to a replica.
        settings.DATABASE_ROUTERS = [_ROUTER, *settings.DATABASE_ROUTERS]


def has_added_app() -> bool:
    """Whether the owner has added an app to a standalone project."""
    tableless = {"channels", "drf_spectacular_sidecar", "messages", "rest_framework", "staticfiles"}
    return any(app.label not in SHIPPED_APPS | tableless for app in apps.get_app_configs())


def register() -> None:
    """Register with the project's admin and its `migrate`, once its apps are loaded."""
    pre_migrate.connect(_refuse_unsupported, sender=apps.get_app_config("gossip"))
    if apps.is_installed("django.contrib.admin"):
        # Imported here, because a standalone node loads its admin at the first request for it.
        from gossip.admin import tables

        tables.register()


class OwnDatabase:
    """The database router that keeps the node's tables, and only these, in its database."""

    def db_for_read(self, model: type[Model], **_hints: Any) -> str | None:
        return ALIAS if model._meta.app_label == "gossip" else None  # noqa: SLF001  (documented)

    db_for_write = db_for_read

    def allow_migrate(self, db: str, app_label: str, **hints: Any) -> bool | None:
        if "model_name" in hints and "model" not in hints and db == ALIAS:
            # The caller is `makemigrations`; it would open a file that only a node creates.
            return False
        if app_label == "gossip":
            return db == ALIAS
        return False if db == ALIAS else None


def _refuse_unsupported(*, using: str, **_: Any) -> None:
    """Stop `migrate` on an unsupported database.

    Check E006 reports the same, but `call_command` and `--skip-checks` skip the system checks.
    """
    if using == ALIAS and (why := unsupported(using)):
        raise CommandError(why)


def _apply_override(*, setting: str, value: Any, **_: Any) -> None:
    """Apply the setting `GOSSIP` when a test overrides it."""
    from django.conf import settings

    if setting == "GOSSIP" and isinstance(value, Mapping):
        settings.GOSSIP = _node_settings(settings)


def _node_settings(settings: Any) -> NodeSettings:
    address = launch().address
    node = _load(settings, address)
    has_daphne = any(app.partition(".")[0] == "daphne" for app in settings.INSTALLED_APPS)
    if launch().command == "runserver" and not has_daphne:
        # Django's own server serves no peers, so its port names no node.
        of_commands = _load(settings, _without(address, {"PORT"}))
        return data_dir.borrow(node, of_commands.data_dir)
    return node


def _load(settings: Any, address: Mapping[str, str]) -> NodeSettings:
    given = getattr(settings, "GOSSIP", {})
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(
            "GOSSIP must be a dict of variables: see docs/reference/settings.md"
        )
    if standalone_only := STANDALONE_ONLY & given.keys():
        raise ImproperlyConfigured(f"GOSSIP: {min(standalone_only)} is for a node of its own")
    environ = _without(os.environ, STANDALONE_ONLY)
    # The command that runs knows its address better than the settings do.
    environ |= address
    given = _without(given, address)
    ignored = tuple(_foreign(_without(environ, given)))
    environ = {"PORT": PORT} | _without(environ, ignored)
    try:
        node = load_given(given, environ, Path(getattr(settings, "BASE_DIR", "")).absolute())
    except ConfigurationError as error:
        raise ImproperlyConfigured(f"GOSSIP: {error}") from None
    # Other servers listen behind a proxy, which forwards requests from everybody.
    ours = launch().command in {"runserver", "rungossip"}
    misplaced = tuple(
        f"{variable.name} is a setting of its own: it belongs into the dict GOSSIP"
        for variable in VARIABLES
        if variable.name.startswith("GOSSIP_") and hasattr(settings, variable.name)
    )
    warnings = (*node.warnings, *misplaced)
    return replace(
        node,
        embedded=True,
        database_alias=ALIAS,
        ignored=ignored,
        binds_itself=ours,
        warnings=warnings,
    )


def _foreign(environ: Mapping[str, str]) -> Iterator[str]:
    """Yield unprefixed variables, such as `HOST`, with invalid values: they are the project's."""
    for variable in VARIABLES:
        if variable.name in environ and not variable.name.startswith("GOSSIP_"):
            try:
                variable.read(environ, int(PORT))
            except ConfigurationError:
                yield variable.name


def _without(variables: Mapping[str, T], names: Container[str]) -> dict[str, T]:
    return {name: value for name, value in variables.items() if name not in names}
