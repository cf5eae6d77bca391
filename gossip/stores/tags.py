"""Saves the tags that were set at run time, in two rows next to the sync status.

The row `tags` has the tags, and `tags_origin` describes the last start. Tags announce the services
that run next to the node now, so a start discards those that may be outdated.

Call the functions that write inside a transaction.
"""

from collections.abc import Mapping

import msgspec
from django.db import connections

from gossip.logs.logger import get_logger
from gossip.runtime.interfaces import TagTable
from gossip.stores.location import KEY_FILE
from gossip.stores.pinned_file import path_of
from gossip.stores.sync_status import read_part, write_parts

log = get_logger()


class _Origin(msgspec.Struct, frozen=True):
    incarnation: int
    """Reveals a start that didn't save tags. Release 0.14.0 discards tags without this field."""
    database: tuple[int, int]
    """See `_fingerprint`."""
    configured: dict[str, str]
    """The value of `GOSSIP_TAGS`."""


def begin_tags(
    alias: str, before: int, incarnation: int, configured: Mapping[str, str], *, renamed: bool
) -> TagTable:
    """At startup, delete the stored tags that may be outdated, and return the others.

    `before` is the incarnation of the previous start, and `configured` is `GOSSIP_TAGS`. `renamed`
    is whether the node's ID or its cluster's name has changed.
    """
    now = _Origin(incarnation, _fingerprint(alias), dict(configured))
    stored = read_part(alias, "tags", TagTable) or {}
    last = read_part(alias, "tags_origin", _Origin)
    kept: TagTable = {}
    if renamed or last is None or (last.incarnation, last.database) != (before, now.database):
        why = "its database was copied, or was last used by another node or an old release"
    else:
        why = "GOSSIP_TAGS has changed for them"
        kept = {
            name: tag
            for name, tag in stored.items()
            if last.configured.get(name) == configured.get(name)
        }
    if names := ", ".join(sorted(stored.keys() - kept.keys())):
        detail = (
            f"The node discarded these saved tags, because {why}: {names}. Set them again if they"
            " still apply."
        )
        log.warning("tags_discarded", detail=detail)
    write_parts(alias, tags=kept, tags_origin=now)
    return kept


def _fingerprint(alias: str) -> tuple[int, int]:
    """Return two numbers that survive a restart, but change when the database is copied.

    Host names and paths wouldn't work, because they change when a container is replaced.
    """
    connection = connections[alias]
    if connection.vendor == "sqlite":
        file = path_of(alias)
        key = file.with_name(KEY_FILE)
        # A copy can receive the inode of the file that it replaces, so also use the modification
        # time of the node's private key, which is written only once.
        return (
            file.stat().st_ino if file.exists() else 0,
            key.stat().st_mtime_ns if key.exists() else 0,
        )
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT oid, 'gossip_standing'::regclass::oid FROM pg_database"
            " WHERE datname = current_database()"
        )
        database, table = cursor.fetchone()
    return database, table
