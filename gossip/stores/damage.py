"""Quarantines damaged rows in a table of their own, and reports which keys the database may lack.

A damaged row must leave the table of entries, because the upsert replaces only lesser rows: the
intact entry from a peer would change nothing, and a version that flipped upward would swallow every
later write. Its key counts as damaged until it has had an intact row again.

If the damage is in the key itself, `integrity.key_of` may be unable to recover the key. The node
then doesn't know which key is damaged. Reading that key reports it as missing (404), instead of
failing, until a peer sends it again.

The functions that write need a transaction of their caller.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from django.db import DatabaseError, connections
from django.db.models import Exists, OuterRef, QuerySet

from gossip.core.replica.entries import Entry
from gossip.models import DamagedRow, EntryRow
from gossip.stores.errors import explaining_errors
from gossip.stores.integrity import Row, RowDamaged, entry_from_row, key_of
from gossip.stores.row_scan import LocatedRow, delete_row, select_after, select_keys
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import is_complete, stored_sync_status
from gossip.utils.log import get_logger

log = get_logger()

_AT_ONCE: Final = 500
"""Rows in one query."""
NAMED: Final = 10
"""Keys that a message names."""
_BEHIND: Final = "the node has not caught up with its cluster yet"


def quarantine(alias: str, rows: Iterable[LocatedRow]) -> set[str]:
    """Quarantine the damaged ones of these rows; return the keys of the others."""
    intact = set()
    for place, row in rows:
        if (entry := _entry_or_quarantine(alias, row)) is None:
            delete_row(alias, place)
        else:
            intact.add(entry.key)
    return intact


def replace_damaged(alias: str, entries: Sequence[Entry]) -> int:
    """Store the entries again that a damaged row kept out, because its version looked greater.

    Returns their number.
    """
    keys = list({entry.key: None for entry in entries})
    intact = quarantine(alias, select_keys(alias, keys))
    return upsert_entries(alias, [entry for entry in entries if entry.key not in intact])


def note_repairs(alias: str) -> None:
    """Note the damaged keys that have a row again. Call it once all rows are known to be intact."""
    DamagedRow.objects.using(alias).filter(_has_row(), repaired=False).update(repaired=True)


def note_dropped(alias: str, keys: Iterable[str]) -> None:
    """Note that these keys had an intact row, a tombstone, although they now have none."""
    waiting = DamagedRow.objects.using(alias).filter(repaired=False)
    if waiting.exists():
        waiting.filter(key__in=list(keys)).update(repaired=True)


def damaged_keys(alias: str) -> QuerySet[DamagedRow, str]:
    """Return the keys whose row was quarantined, and that have had no other since, in order."""
    rows = DamagedRow.objects.using(alias).filter(~_has_row(), repaired=False, key__isnull=False)
    return rows.order_by("key").values_list("key", flat=True).distinct()


def repair_index(alias: str) -> None:
    """On SQLite, rebuild the table of entries if its index does not match it.

    SQLite stores each key twice. If one copy is damaged, queries miss intact rows, the upsert adds
    second rows, and the damaged row cannot be deleted. `REINDEX` fails if two keys became equal.
    """
    if connections[alias].vendor != "sqlite":
        return
    # `execute` returns the driver's own cursor, whose errors Django would not translate.
    with connections[alias].cursor() as cursor, connections[alias].wrap_database_errors:
        [verdict] = cursor.execute("PRAGMA integrity_check(gossip_entry)").fetchone()
        if verdict == "ok":
            return
        log.error("index_damaged", detail=" ".join(verdict.split())[:200])
        cursor.execute("CREATE TABLE gossip_copy AS SELECT * FROM gossip_entry NOT INDEXED")
        [copied] = cursor.execute("SELECT count(*) FROM gossip_copy").fetchone()
        # SQLite counts in the index, because that is smaller.
        [indexed] = cursor.execute("SELECT count(*) FROM gossip_entry").fetchone()
        if copied < indexed:
            raise DatabaseError(f"the file is malformed: {indexed - copied:,} rows are missing")
        # Without a condition SQLite empties table and index, and does not compare them.
        cursor.execute("DELETE FROM gossip_entry")
        last = None
        while rows := select_after(alias, last, _AT_ONCE, "gossip_copy"):
            last = rows[-1]
            upsert_entries(
                alias, filter(None, [_entry_or_quarantine(alias, row) for _, row in rows])
            )
        cursor.execute("DROP TABLE gossip_copy")


def _entry_or_quarantine(alias: str, row: Row) -> Entry | None:
    """Return the entry of an intact row. Keep a copy of a damaged one, and return None."""
    try:
        return entry_from_row(row)
    except RowDamaged as damage:
        problem = str(damage)
    key = key_of(row)
    DamagedRow.objects.using(alias).create(key=key, problem=problem, content=ascii(tuple(row)))
    log.error("row_damaged", key=key, detail=problem)
    return None


def _has_row() -> Exists:
    return Exists(EntryRow.objects.filter(key=OuterRef("key")))


def gap(prefix: str = "", after: str = "", *, key: str | None = None, alias: str) -> str | None:
    """Return why the database may lack entries; None if it has all. The connection stays open.

    It checks either one `key`, or the keys that have this prefix and follow `after`. Raises
    `ConfigurationError`.
    """
    with explaining_errors(alias):
        if not is_complete(alias):
            return _BEHIND
        with connections[alias].cursor() as cursor:
            # Nearly always the table is empty, and the query below would double the cost of a read.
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
    """Like `gap`, for a copy of the whole database, which may be of any release.

    It also counts what the quota has refused, which hinders no read.
    """
    with explaining_errors(alias):
        # Earlier releases record no gaps.
        if DamagedRow._meta.db_table not in connections[alias].introspection.table_names():  # noqa: SLF001  (documented)
            return None
        sync_status = stored_sync_status(alias)
        if sync_status.shortfall:
            return "the node is behind: its quota has refused entries of its peers"
        return _unrepaired(list(damaged_keys(alias))) if sync_status.complete else _BEHIND


def _unrepaired(keys: list[str]) -> str | None:
    return f"damaged and not yet repaired: {named(keys)}" if keys else None


def named(keys: list[str]) -> str:
    """Return the first of these keys, for a message."""
    more = f" and {len(keys) - NAMED:,} more" if len(keys) > NAMED else ""
    return ", ".join(map(repr, keys[:NAMED])) + more
