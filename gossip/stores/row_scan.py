"""Reads raw rows of entries, including damaged ones that the database's driver cannot decode."""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import batched
from operator import length_hint
from typing import Any, Final

from django.db import OperationalError, connections

from gossip.columns import escaped, unescaped
from gossip.core.replica.steps import BULK_BYTES, first_step
from gossip.stores.entry_row import COLUMNS, TEXT_POSITIONS, Row

_COLUMNS: Final = ", ".join(COLUMNS)
_TEXTS_AS_BYTES: Final = ", ".join(
    f"textsend({name})" if str in types else name for name, types in COLUMNS.items()
)
_VALUE, _VALUE_HASH = map(list(COLUMNS).index, ("value", "value_hash"))

# The PostgreSQL driver fetches the whole result, so the query itself must enforce the size limit.
# `octet_length` measures a value without loading it, and `textsend` returns the bytes of a string
# without validating them.
_ON_SERVER: Final = """
    SELECT place::text, {columns}{extra}
    FROM (
        SELECT *, sum(octet_length(key) + coalesce(octet_length(value), 0))
            OVER (ORDER BY key ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS ahead
        FROM (SELECT ctid AS place, * FROM {table} {clauses} LIMIT %s) AS chosen
    ) AS measured
    WHERE coalesce(ahead, 0) < %s ORDER BY key
"""
_MAX_QUERY_KEYS: Final = 500
"""The maximum number of keys in an `IN` list, which is sent again for each chunk of its rows."""

lenient: Final = partial(str, encoding="utf-8", errors="surrogateescape")
"""Decodes any bytes; those that are not UTF-8 become lone surrogates."""

LocatedRow = tuple[Any, Row]
"""A row's location (`rowid` or `ctid`), valid until the transaction ends, and the row."""


def select_rows(
    alias: str,
    clauses: str,
    parameters: Sequence[str | int],
    most: int,
    *,
    size: int = BULK_BYTES,
    table: str = "gossip_entry",
    checksums: bool = False,
) -> list[LocatedRow]:
    """Return the first chunk of the rows that the SQL `clauses` select.

    With `checksums`, each row ends with its checksum. Only a migrated database has that column.

    The chunk ends at `most` rows or about `size` bytes (see `first_step`). A short chunk therefore
    doesn't mean that no rows are left. Only an empty one does.
    """
    connection, extra = connections[alias], ", checksum" if checksums else ""
    with connection.cursor() as cursor:
        if connection.vendor == "sqlite":

            def step() -> list[LocatedRow]:
                query = f"SELECT rowid, {_COLUMNS}{extra} FROM {table} {clauses}"  # noqa: S608
                cursor.execute(query, parameters)
                return [(row[0], row[1:]) for row in first_step(iter(cursor), most, size, _length)]

            try:
                return step()
            except OperationalError as error:
                # Errors from SQLite itself have an error code. One without a code comes from the
                # Python driver, and means that a string isn't valid UTF-8.
                if hasattr(error.__cause__, "sqlite_errorcode"):
                    raise
            # Retry with lenient decoding. It isn't the default because it is much slower.
            with _leniently(connection.connection):
                return step()
        stored = [escaped(each) if isinstance(each, str) else each for each in parameters]
        query = _ON_SERVER.format(
            columns=_TEXTS_AS_BYTES, table=table, clauses=clauses, extra=extra
        )
        cursor.execute(query, [*stored, most, size])
        return [_from_server(*row) for row in cursor.fetchall()]


def select_after(
    alias: str,
    last: LocatedRow | None,
    most: int,
    table: str = "gossip_entry",
    *,
    checksums: bool = False,
) -> list[LocatedRow]:
    """Return the chunk of rows after the intact row `last`, in the order that is fastest to read.

    If `last` is None, start at the beginning of the table.
    """
    if connections[alias].vendor == "sqlite":
        # Read in `rowid` order. In key order, SQLite would read most pages many times.
        clauses, start = "WHERE rowid > %s ORDER BY rowid", last[0] if last else 0
    else:
        clauses, start = "WHERE key > %s ORDER BY key", last[1][0] if last else ""
    return select_rows(alias, clauses, (start,), most, table=table, checksums=checksums)


def select_keys(alias: str, keys: Sequence[str]) -> Iterator[LocatedRow]:
    """Yield the rows for these keys. The caller may write to the database while iterating."""
    for left in map(set, batched(keys, _MAX_QUERY_KEYS, strict=False)):
        while left:
            clauses = f"WHERE key IN ({', '.join(['%s'] * len(left))})"
            rows = select_rows(alias, clauses, sorted(left), _MAX_QUERY_KEYS)
            yield from rows
            found = left.intersection(row[0] for _, row in rows)
            left.difference_update(found or left)


def delete_row(alias: str, location: Any) -> None:
    """Delete a row by its location, because a damaged key may be impossible to use in a query."""
    connection = connections[alias]
    where = "rowid = %s" if connection.vendor == "sqlite" else "ctid = %s::tid"
    with connection.cursor() as cursor:
        cursor.execute(f"DELETE FROM gossip_entry WHERE {where}", [location])  # noqa: S608


@contextmanager
def _leniently(driver: sqlite3.Connection) -> Iterator[None]:
    usual, driver.text_factory = driver.text_factory, lenient
    try:
        yield
    finally:
        driver.text_factory = usual


def _length(placed: Sequence[Any]) -> int:
    """Return the combined length of a row's key and value.

    In a damaged row, either may be a number instead of a string, and then counts as 0.
    """
    return length_hint(placed[1]) + length_hint(placed[1 + _VALUE])


def _from_server(location: str, *row: Any) -> LocatedRow:
    values = list(row)
    for at in TEXT_POSITIONS:
        if values[at] is not None:
            values[at] = unescaped(lenient(values[at]))
    values[_VALUE_HASH] = bytes(values[_VALUE_HASH])
    return location, tuple(values)
