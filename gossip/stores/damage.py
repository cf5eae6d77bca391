"""Moves damaged rows to a quarantine table, and reports which keys the database may be missing.

A damaged row can't stay in the table of entries, because the upsert only replaces a row with a
newer entry. An intact copy from a peer could be ignored, and if the damage increased the version,
later writes could be ignored too. A key counts as damaged until it has an intact row again.

If the damage is in the key itself, `integrity.key_of` may be unable to recover the key. The node
then doesn't know which key is damaged. Reading that key reports it as missing (404), instead of
failing, until a peer sends it again.

Call the functions that move rows inside a transaction.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from django.db import DatabaseError, connections
from django.db.models import Exists, OuterRef, QuerySet

from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.replica.entries import Entry
from gossip.core.replication.quota import QUOTA_TOO_SMALL
from gossip.logs.logger import get_logger
from gossip.models import DamagedRow, EntryRow
from gossip.stores.entry_row import Row
from gossip.stores.errors import REPLACE_FILE, explaining_errors
from gossip.stores.integrity import RowDamaged, entry_from_row, key_of
from gossip.stores.row_scan import LocatedRow, delete_row, select_after, select_keys
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import proven_sync_status, stored_sync_status

log = get_logger()

_MAX_BATCH: Final = 500
"""The maximum number of rows that `repair_index` fetches in one query."""
_CHECK_CACHE_KIB: Final = 32_768
"""The size of SQLite's cache during `repair_index`. It is freed when the connection closes."""
MAX_LISTED_KEYS: Final = 10
"""The maximum number of keys to list in an error message."""
_BEHIND: Final = "the node has not caught up with its cluster yet"


def quarantine(alias: str, rows: Iterable[LocatedRow]) -> set[str]:
    """Move any damaged rows to the quarantine table, and return the keys of the intact rows."""
    intact = set()
    for place, row in rows:
        if (entry := _entry_or_quarantine(alias, row)) is None:
            delete_row(alias, place)
        else:
            intact.add(entry.key)
    return intact


def replace_damaged(alias: str, entries: Sequence[Entry]) -> int:
    """Quarantine any damaged rows for the keys of these entries, and save those entries again.

    Call this after an upsert has skipped entries. Damage can make a stored row look newer than an
    entry that should have replaced it.

    Returns:
        The number of entries that were saved.
    """
    keys = list({entry.key: None for entry in entries})
    intact = quarantine(alias, select_keys(alias, keys))
    return upsert_entries(alias, [entry for entry in entries if entry.key not in intact])


def note_repairs(alias: str) -> None:
    """Mark quarantined keys as repaired if they have a row again.

    Call this only after verifying that all rows are intact.
    """
    DamagedRow.objects.using(alias).filter(_has_row(), repaired=False).update(repaired=True)


def note_dropped(alias: str, keys: Iterable[str]) -> None:
    """Mark these keys as repaired in the quarantine table when their tombstones are discarded.

    Without this mark, a quarantined key counts as damaged whenever it has no row. A key that was
    repaired by a tombstone would therefore become damaged again once that tombstone is gone.
    """
    waiting = DamagedRow.objects.using(alias).filter(repaired=False)
    if waiting.exists():
        waiting.filter(key__in=list(keys)).update(repaired=True)


def damaged_keys(alias: str) -> QuerySet[DamagedRow, str]:
    """Return the sorted keys whose row was quarantined and hasn't been replaced since."""
    rows = DamagedRow.objects.using(alias).filter(~_has_row(), repaired=False, key__isnull=False)
    # The type checker doesn't know that the filter excludes NULL.
    return rows.order_by("key").values_list("key", flat=True).distinct()  # type: ignore[return-value]


def repair_index(alias: str) -> None:
    """On SQLite, rebuild the table of entries if it is inconsistent with its index.

    SQLite stores each key both in the table and in the index. If one copy is damaged, queries miss
    intact rows, the upsert inserts duplicates, and the damaged row can't be deleted. `REINDEX`
    isn't enough, because it fails if the damage has made two keys equal.
    """
    if connections[alias].vendor != "sqlite":
        return
    # Use `wrap_database_errors` to convert `sqlite3` errors to Django's. `execute` returns the
    # driver's own cursor, so errors from `fetchone` wouldn't be converted otherwise.
    with connections[alias].cursor() as cursor, connections[alias].wrap_database_errors:
        # The check looks up each key in the index, which is faster if the index stays in memory.
        cursor.execute(f"PRAGMA cache_size = -{_CHECK_CACHE_KIB}")
        [verdict] = cursor.execute("PRAGMA integrity_check(gossip_entry)").fetchone()
        if verdict == "ok":
            return
        detail = (
            "The table of keys is damaged, so the node is rebuilding it. Check the disk for errors."
            f" SQLite reported: {' '.join(verdict.split())[:200]}"
        )
        log.error("index_damaged", detail=detail)
        cursor.execute("CREATE TABLE gossip_copy AS SELECT * FROM gossip_entry NOT INDEXED")
        [copied] = cursor.execute("SELECT count(*) FROM gossip_copy").fetchone()
        # Count the rows in the index too, to detect rows that the table has lost. SQLite uses the
        # index for `count(*)`, because it is smaller than the table.
        [indexed] = cursor.execute("SELECT count(*) FROM gossip_entry").fetchone()
        if copied < indexed:
            raise DatabaseError(
                f"the file is malformed, and {indexed - copied:,} rows are missing. {REPLACE_FILE}"
            )
        # Empty the table before refilling it from the copy. This works despite the damage, because
        # a `DELETE` without `WHERE` doesn't look up each row in the index.
        cursor.execute("DELETE FROM gossip_entry")
        last = None
        while rows := select_after(alias, last, _MAX_BATCH, "gossip_copy"):
            last = rows[-1]
            upsert_entries(
                alias, filter(None, [_entry_or_quarantine(alias, row) for _, row in rows])
            )
        cursor.execute("DROP TABLE gossip_copy")


def _entry_or_quarantine(alias: str, row: Row) -> Entry | None:
    """Return the row's entry. If the row is damaged, copy it to the quarantine and return None."""
    try:
        return entry_from_row(row)
    except RowDamaged as damage:
        problem = str(damage)
    key = key_of(row)
    DamagedRow.objects.using(alias).create(key=key, problem=problem, content=ascii(tuple(row)))
    detail = (
        f"The stored row of this key is damaged ({problem}). The node downloads the key again if a"
        " peer has it. Otherwise, write the key again or restore it from a backup. Check the disk."
    )
    log.error("row_damaged", key=key, detail=detail)
    return None


def _has_row() -> Exists:
    return Exists(EntryRow.objects.filter(key=OuterRef("key")))


def gap(prefix: str = "", after: str = "", *, key: str | None = None, alias: str) -> str | None:
    """Return a message if the database may be missing a key that exists, or else None.

    This checks `key` if it is given, and otherwise the keys that start with `prefix` and sort after
    `after`. It leaves the connection open.

    Raises:
        ConfigurationError: The database can't be read.
    """
    with explaining_errors(alias):
        if not (sync_status := proven_sync_status(alias)).complete:
            return _BEHIND
        if key and sync_status.shortfall:
            return QUOTA_TOO_SMALL
        with connections[alias].cursor() as cursor:
            # Return early if nothing is quarantined, which is almost always the case. The full
            # query below would double the cost of a read.
            cursor.execute("SELECT 1 FROM gossip_damaged LIMIT 1")
            if cursor.fetchone() is None:
                return None
        keys = damaged_keys(alias)
        if key is not None:
            lacking = list(keys.filter(key=key))
        else:
            lacking = [each for each in keys if each.startswith(prefix) and each > after]
    return _unrepaired(lacking)


def export_gap(alias: str) -> str | None:
    """Return the reason why an export or backup of the database may be incomplete, or None.

    Unlike `gap`, this supports a database that hasn't been migrated. It also reports entries from
    peers that were rejected because of the quota, which don't make listings fail.
    """
    with explaining_errors(alias):
        # Report nothing if the database predates the quarantine table.
        if DamagedRow._meta.db_table not in connections[alias].introspection.table_names():  # noqa: SLF001  (documented)
            return None
        sync_status = stored_sync_status(alias)
        if sync_status.shortfall:
            return QUOTA_TOO_SMALL
        return _unrepaired(list(damaged_keys(alias))) if sync_status.complete else _BEHIND


def _unrepaired(keys: list[str]) -> str | None:
    return f"damaged and not yet repaired: {named(keys)}" if keys else None


def named(keys: list[str]) -> str:
    """List the first `MAX_LISTED_KEYS` keys for an error message, and count the others."""
    return abbreviate(keys, most=MAX_LISTED_KEYS)
