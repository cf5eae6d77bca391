"""Saves the node's `SyncStatus`, which records how complete its data is, in rows with checksums.

| row | content |
|---|---|
| `standing` | the sync status |
| `cluster` | the cluster name at the last start |
| `tags`, `tags_origin` | see `gossip.stores.tags` |
| `incarnation` | shows that a status was saved, so that its loss is noticed |

A database whose node last ran before this table existed has a node row, but none of these rows. Its
data counts as complete.

Call the functions that write inside a transaction.
"""

from typing import Final
from zlib import crc32

import msgspec
from django.db import connections

from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.logs.logger import get_logger
from gossip.models import NodeRow

log = get_logger()


UNREADABLE: Final = SyncStatus(complete=False)
"""The status to use if the stored one is damaged. It makes the node repeat its initial sync."""

# The `WHERE` clause avoids a disk write if the row hasn't changed.
_UPSERT = """
    INSERT INTO gossip_standing (part, content, checksum) VALUES (%s, %s, %s)
    ON CONFLICT (part) DO UPDATE SET content = excluded.content, checksum = excluded.checksum
    WHERE gossip_standing.content <> excluded.content
        OR gossip_standing.checksum <> excluded.checksum
"""


def write_sync_status(alias: str, sync_status: SyncStatus) -> None:
    """Replace the stored sync status."""
    write_parts(alias, standing=sync_status)


def begin_sync_status(alias: str, before: NodeRow, incarnation: int) -> SyncStatus:
    """Load the sync status at startup, or choose an initial one, and save and return it.

    `before` is the node's row as the previous run left it.

    The status is saved immediately, even for a new database. If the next start found a node row
    without a status, it would treat the data as complete.
    """
    try:
        sync_status = _load(alias, before)
    except msgspec.DecodeError as error:
        detail = (
            f"The node's record of its last sync is damaged ({error}), so it syncs with its peers"
            " again. Check the disk for errors."
        )
        log.warning("standing_damaged", detail=detail)
        sync_status = UNREADABLE
    write_parts(alias, standing=sync_status, incarnation=incarnation)
    return sync_status


def replace_cluster(alias: str, name: str) -> bool:
    """Save the cluster name, and return True if it replaces a different name."""
    before = _parts(alias, "cluster").get("cluster")
    write_parts(alias, cluster=name)
    return before not in {None, msgspec.json.encode(name)}


def proven_sync_status(alias: str) -> SyncStatus:
    """Return the stored sync status, which is incomplete if no node has used the database yet.

    Until it is complete, a key that is missing from the database may still exist in the cluster.
    """
    if (sync_status := _stored(alias)) is not None:
        return sync_status
    # A node row without a status means that the data predates this table, and is complete.
    # However, a new node may have saved both its row and its status since our first query, so
    # read the status again.
    return stored_sync_status(alias) if NodeRow.objects.using(alias).exists() else NEW


def stored_sync_status(alias: str) -> SyncStatus:
    """Return the stored sync status. If there is none, as after an import, assume complete data."""
    return _stored(alias) or SyncStatus()


def _stored(alias: str) -> SyncStatus | None:
    try:
        parts = _parts(alias, "standing")
        return _decoded(parts, "standing", SyncStatus) if parts else None
    except msgspec.DecodeError:
        return UNREADABLE


def _load(alias: str, before: NodeRow) -> SyncStatus:
    if not before.incarnation:
        return NEW
    # Look for a second row, to tell a lost status from a database that has never had one.
    if not (parts := _parts(alias, "standing", "incarnation")):
        return SyncStatus(contact=before.incarnation)
    return _decoded(parts, "standing", SyncStatus)


def _parts(alias: str, *names: str) -> dict[str, bytes | None]:
    """Map each of these rows that exists to its content, or to None if its checksum is wrong."""
    connection = connections[alias]
    # Cast the content to bytes, because SQLite allows any type in any column. Use raw SQL, because
    # a project's `models.py` may read a key while it is being imported, and the ORM's `Cast`
    # doesn't work until all models are loaded.
    cast = f"CAST(content AS {connection.data_types['BinaryField']})"
    wanted = f"part IN ({', '.join(['%s'] * len(names))})"
    with connection.cursor() as cursor:
        cursor.execute(f"SELECT part, {cast}, checksum FROM gossip_standing WHERE {wanted}", names)  # noqa: S608
        columns = cursor.fetchall()
    return {
        part: bytes(content) if content and crc32(content) == checksum else None
        for part, content, checksum in columns
    }


def _decoded[T](parts: dict[str, bytes | None], name: str, shape: type[T]) -> T:
    if (content := parts.get(name)) is None:
        raise msgspec.DecodeError(f"the row {name!r} is missing or has an invalid checksum")
    return msgspec.json.decode(content, type=shape)


def read_part[T](alias: str, name: str, shape: type[T]) -> T | None:
    """Return a row's content, or None if the row is missing or damaged."""
    try:
        return _decoded(_parts(alias, name), name, shape)
    except msgspec.DecodeError:
        return None


def write_parts(alias: str, **parts: object) -> None:
    """Save each keyword argument as a row."""
    encoded = {name: msgspec.json.encode(value) for name, value in parts.items()}
    with connections[alias].cursor() as cursor:
        cursor.executemany(_UPSERT, [(name, text, crc32(text)) for name, text in encoded.items()])
