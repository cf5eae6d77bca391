"""Stores the `SyncStatus` of a node, in three rows with a checksum each.

    standing      all fields but `withheld`
    withheld      the keys that release 0.3.0 withheld; that release needs the row, even if empty
    incarnation   that of the last start that wrote this table; earlier releases do not write it

A fourth row, `cluster`, has the cluster name of the last start. Releases up to 0.4.0 ignore it.

The functions that write need a transaction of their caller.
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
"""Replaces a damaged sync status: the node catches up again."""

# The condition spares the disk a row that has not changed.
_UPSERT = """
    INSERT INTO gossip_standing (part, content, checksum) VALUES (%s, %s, %s)
    ON CONFLICT (part) DO UPDATE SET content = excluded.content, checksum = excluded.checksum
    WHERE gossip_standing.content <> excluded.content
        OR gossip_standing.checksum <> excluded.checksum
"""


def write_sync_status(alias: str, sync_status: SyncStatus) -> None:
    """Replace the stored sync status."""
    # The keywords are the stored names of the rows.
    _write(alias, standing=replace(sync_status, withheld=()), withheld=sync_status.withheld)


def begin_sync_status(alias: str, before: NodeRow, incarnation: int) -> SyncStatus:
    """Store the sync status with which this start begins, and return it.

    `before` is the node's row as the last run left it. This start overwrites that row, so the
    status must be stored now: a later start could not tell a new store from an earlier release's.
    """
    try:
        sync_status = _load(alias, before)
    except msgspec.DecodeError as error:
        log.warning("standing_damaged", detail=str(error))
        sync_status = UNREADABLE
    write_sync_status(alias, sync_status)
    _write(alias, incarnation=incarnation)
    return sync_status


def replace_cluster(alias: str, name: str) -> bool:
    """Store the cluster name of this start. Returns whether another one was stored."""
    before = _parts(alias, "cluster").get("cluster")
    _write(alias, cluster=name)
    return before not in {None, msgspec.json.encode(name)}


def is_complete(alias: str) -> bool:
    """Return whether the database is complete enough to report a key as missing."""
    if not (parts := _parts(alias, "standing")):
        # Only an earlier release has run here, or no node at all. Look again afterwards, because
        # a first start may have stored both rows between the two queries.
        return NodeRow.objects.using(alias).exists() and not _parts(alias, "standing")
    try:
        return _decoded(parts, "standing", SyncStatus).complete
    except msgspec.DecodeError:
        return False


def stored_sync_status(alias: str) -> SyncStatus:
    """Return the stored sync status. Without one, as after an import, the store is complete."""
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
        # An earlier release has run in between.
        return replace(sync_status, contact=before.incarnation, inherited=None)
    return sync_status


def _parts(alias: str, *names: str) -> dict[str, bytes | None]:
    """Return the content of those parts that exist; None for one that fails its checksum."""
    connection = connections[alias]
    # Cast, because SQLite stores any type in any column. Use raw SQL, because a models module may
    # read a key at import, and the ORM cannot cast while the models load.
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
        raise msgspec.DecodeError(f"the row {name!r} is missing or fails its checksum")
    return msgspec.json.decode(content, type=shape)


def _write(alias: str, **parts: object) -> None:
    encoded = {name: msgspec.json.encode(value) for name, value in parts.items()}
    with connections[alias].cursor() as cursor:
        cursor.executemany(_UPSERT, [(name, text, crc32(text)) for name, text in encoded.items()])
