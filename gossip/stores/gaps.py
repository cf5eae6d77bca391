"""Tells those who read the database without a node whether a key that it lacks may exist."""

from typing import Final

from django.db import Error as DatabaseFailure
from django.db import connections

from gossip.models import DamagedRow
from gossip.stores.damage import damaged_keys
from gossip.stores.standing import is_complete
from gossip.stores.trouble import database_error

NAMED: Final = 10
"""Keys that a message names."""


def gap(prefix: str = "", after: str = "", *, key: str | None = None, alias: str) -> str | None:
    """Return why the database may lack entries; None if it has all. The connection stays open.

    It looks at one `key`, or at the keys that have this prefix and follow `after`. Raises
    `ConfigurationError`.
    """
    try:
        if not is_complete(alias):
            return "the node has not caught up with its cluster yet"
        keys = damaged_keys(alias)
        if key is not None:
            lacking = list(keys.filter(key=key))
        else:
            lacking = [each for each in keys if each.startswith(prefix) and each > after]
    except DatabaseFailure as error:
        connections[alias].close()
        raise database_error(alias, error) from error
    return f"damaged and not yet repaired: {named(lacking)}" if lacking else None


def records_gaps(alias: str) -> bool:
    """Return whether `gap` can be asked: the database of an earlier release lacks its tables."""
    try:
        tables = connections[alias].introspection.table_names()
    except DatabaseFailure as error:
        raise database_error(alias, error) from error
    return DamagedRow._meta.db_table in tables  # noqa: SLF001  (documented)


def named(keys: list[str]) -> str:
    """Return the first of these keys, for a message."""
    more = f" and {len(keys) - NAMED:,} more" if len(keys) > NAMED else ""
    return ", ".join(map(repr, keys[:NAMED])) + more
