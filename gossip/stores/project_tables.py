"""Finds rows that are in the wrong database when the project and the node have separate ones.

This module also restricts writes to the project's tables for `rungossip --offline`.
"""

from collections.abc import Iterator
from typing import Final

from django.apps import apps
from django.db import connections, router
from django.db.models import Model, QuerySet

from gossip.core.errors import ConfigurationError
from gossip.stores.loading import contents, table_names
from gossip.stores.location import MOVE_GUIDE, database_name, same_place

# ruff: noqa: SLF001  # `_meta` is documented

_MADE_BY_DJANGO: Final = frozenset({"auth_permission", "django_content_type", "django_session"})
"""Tables whose rows are safe to lose, because `migrate` or a login recreates them."""
_SET_BY_LOGIN: Final = frozenset({"last_login", "password"})
"""The columns that a login updates. It updates `password` to upgrade an outdated password hash."""
_DISCARDED: Final = (
    "This change was not saved, because rungossip --offline serves a temporary copy. Make the"
    " change on a node that runs without --offline."
)
"""The error of the triggers. It is part of an SQL string, so it must not contain an apostrophe."""


def left_behind(alias: str) -> Iterator[str]:
    """Yield a warning if the project's or the node's database has rows that belong in the other.

    Raises `ConfigurationError` if `default` has the node's entries and the node's database has
    none.
    """
    yield from filter(None, (find(alias) for find in (_state_left_behind, _rows_left_behind)))


def _rows_left_behind(alias: str) -> str | None:
    left = _models_with_rows(alias, belonging_in="default")
    if not left or _created(alias) == _created("default"):
        return None
    return (
        f"{_names(left)} have rows in the node's database {database_name(alias)}, where nothing"
        f" uses them. Move them to your project's database or drop them, as {MOVE_GUIDE} describes."
    )


def _created(alias: str) -> object:
    """Return the time of the first migration, to detect that one database is a copy of another."""
    if "django_migrations" not in table_names(alias):
        return None
    with connections[alias].cursor() as cursor:
        cursor.execute("SELECT min(applied) FROM django_migrations")
        return cursor.fetchone()


def _state_left_behind(alias: str) -> str | None:
    if same_place(connections[alias].settings_dict, connections["default"].settings_dict):
        return None
    if not _models_with_rows("default", belonging_in=alias):
        return None
    if contents().entries and not contents(alias=alias).entries:
        raise ConfigurationError(
            f"The node's database ({database_name(alias)}) has no keys, and your project's"
            f" `default` database ({database_name()}) may have the only copy of them. Follow"
            f' "Move existing data" in {MOVE_GUIDE}.'
        )
    return (
        f"Your project's `default` database ({database_name()}) still has the node's old tables."
        " Check that the running node has all of your keys, and back up `default`. Then follow"
        f' "Drop the node\'s old tables" in {MOVE_GUIDE}.'
    )


def _models_with_rows(alias: str, *, belonging_in: str) -> set[type[Model]]:
    tables = table_names(alias) - _MADE_BY_DJANGO
    return {
        model
        for model in apps.get_models()
        if model._meta.db_table in tables
        and not model._meta.proxy
        and router.allow_migrate_model(belonging_in, model)
        and QuerySet(model, using=alias).exists()
    }


def _names(models: set[type[Model]]) -> str:
    return ", ".join(sorted(f"{each._meta.db_table} ({each._meta.label})" for each in models))


def refuse_writes(alias: str) -> None:
    """Add triggers that reject writes to the project's data, but still let users log in.

    The triggers stay in the database, so use this only on a temporary SQLite copy.
    """
    connection = connections[alias]
    quoted = connection.ops.quote_name
    ours = {model._meta.db_table for model in apps.get_app_config("gossip").get_models()}
    with connection.cursor() as cursor:
        # Skip virtual tables (`rootpage` 0), which can't have triggers. The ordinary tables that
        # store their data get triggers instead.
        cursor.execute(
            "SELECT name FROM sqlite_master"
            " WHERE type = 'table' AND rootpage > 0 AND name NOT GLOB 'sqlite_*'"
        )
        for table in {name for [name] in cursor.fetchall()} - ours - _MADE_BY_DJANGO:
            cursor.execute("SELECT name FROM pragma_table_info(%s)", [table])
            columns = {name for [name] in cursor.fetchall()}
            if columns > _SET_BY_LOGIN:
                columns -= _SET_BY_LOGIN
            update = f"UPDATE OF {', '.join(map(quoted, columns))}"
            for number, change in enumerate(("INSERT", "DELETE", update)):
                cursor.execute(
                    f"CREATE TRIGGER {quoted(f'offline_{number}_{table}')} BEFORE {change}"
                    f" ON {quoted(table)} BEGIN SELECT RAISE(ABORT, '{_DISCARDED}'); END"
                )
    connection.close()
