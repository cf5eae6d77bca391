"""Saves the node's `SyncStatus`, which records how complete its data is, in rows with checksums.

| row | content |
|---|---|
| `standing` | all fields except `withheld` |
| `withheld` | keys that release 0.3.0 withheld from peers. That release requires this row |
| `incarnation` | the incarnation of the last start that wrote this table |
| `cluster` | the cluster name at the last start. Releases up to 0.4.0 ignore this row |
| `tags`, `tags_origin` | see `gossip.stores.tags`. Releases up to 0.13.0 ignore these rows |

Releases that predate this table don't update it, so an outdated `incarnation` shows that one of
them has run.

Call the functions that write inside a transaction.
"""

from typing import Final, TypeVar
from zlib import crc32

import msgspec
from django.db import connections
from django.db.models import BinaryField
from msgspec.structs import replace

from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.models import NodeRow
from gossip.utils.log import get_logger

log = get_logger()

T = TypeVar("T")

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
    # Don't rename `standing` or `withheld`. These keywords are saved as the names of the rows.
    write_parts(alias, standing=replace(sync_status, withheld=()), withheld=sync_status.withheld)


def begin_sync_status(alias: str, before: NodeRow, incarnation: int) -> SyncStatus:
    """Load the sync status at startup, or choose an initial one, and save and return it.

    `before` is the node's row as the previous run left it.

    The status is saved immediately, even for a new database. If the next start found a node row
    without a status, it would assume that an earlier release wrote the database, and would treat
    the data as complete.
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
    write_sync_status(alias, sync_status)
    write_parts(alias, incarnation=incarnation)
    return sync_status


def replace_cluster(alias: str, name: str) -> bool:
    """Save the cluster name, and return True if it replaces a different name."""
    before = _parts(alias, "cluster").get("cluster")
    write_parts(alias, cluster=name)
    return before not in {None, msgspec.json.encode(name)}


def is_complete(alias: str) -> bool:
    """Return True if the node has finished its initial sync.

    Until then, a key that is missing from the database may still exist in the cluster.
    """
    if not (parts := _parts(alias, "standing")):
        # No sync status is stored. If there is a node row, an earlier release wrote this database,
        # and its data counts as complete. However, a new node may have saved both its row and its
        # status since our first query, so confirm that the status is still missing.
        return NodeRow.objects.using(alias).exists() and not _parts(alias, "standing")
    try:
        return _decoded(parts, "standing", SyncStatus).complete
    except msgspec.DecodeError:
        return False


def stored_sync_status(alias: str) -> SyncStatus:
    """Return the stored sync status. If there is none, as after an import, assume complete data."""
    try:
        parts = _parts(alias, "standing")
        return _decoded(parts, "standing", SyncStatus) if parts else SyncStatus()
    except msgspec.DecodeError:
        return UNREADABLE


def _load(alias: str, before: NodeRow) -> SyncStatus:
    if not before.incarnation:
        return NEW
    if not (parts := _parts(alias, "standing", "withheld", "incarnation")):
        return SyncStatus(contact=before.incarnation)
    withheld = _decoded(parts, "withheld", tuple[str, ...])
    sync_status = replace(_decoded(parts, "standing", SyncStatus), withheld=withheld)
    if _decoded(parts, "incarnation", int) != before.incarnation:
        # The node was downgraded to a release that doesn't update the status. Use that release's
        # last start as the time of the last contact with the cluster, and have the size of the data
        # measured again.
        return replace(sync_status, contact=before.incarnation, inherited=None)
    return sync_status


def _parts(alias: str, *names: str) -> dict[str, bytes | None]:
    """Map each of these rows that exists to its content, or to None if its checksum is wrong."""
    connection = connections[alias]
    # Cast the content to bytes, because SQLite allows any type in any column. Use raw SQL, because
    # a project's `models.py` may read a key while it is being imported, and the ORM's `Cast`
    # doesn't work until all models are loaded.
    cast = f"CAST(content AS {BinaryField().db_type(connection)})"
    wanted = f"part IN ({', '.join(['%s'] * len(names))})"
    with connection.cursor() as cursor:
        cursor.execute(f"SELECT part, {cast}, checksum FROM gossip_standing WHERE {wanted}", names)  # noqa: S608
        columns = cursor.fetchall()
    return {
        part: bytes(content) if content and crc32(content) == checksum else None
        for part, content, checksum in columns
    }


def _decoded(parts: dict[str, bytes | None], name: str, shape: type[T]) -> T:
    if (content := parts.get(name)) is None:
        raise msgspec.DecodeError(f"the row {name!r} is missing or has an invalid checksum")
    return msgspec.json.decode(content, type=shape)


def read_part(alias: str, name: str, shape: type[T]) -> T:
    """Return a row's content. Raises `msgspec.DecodeError` if the row is missing or damaged."""
    return _decoded(_parts(alias, name), name, shape)


def write_parts(alias: str, **parts: object) -> None:
    """Save each keyword argument as a row."""
    encoded = {name: msgspec.json.encode(value) for name, value in parts.items()}
    with connections[alias].cursor() as cursor:
        cursor.executemany(_UPSERT, [(name, text, crc32(text)) for name, text in encoded.items()])
