"""Holds the entries of an import in a temporary SQLite database, to keep memory use constant.

Nothing may be imported until the whole source is validated, and standard input can be read only
once, so the entries have to be kept somewhere. The database also detects duplicate keys. SQLite
deletes the database when it is closed.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from typing import Final

from gossip.core.replica.entries import FIELDS, Entry, field_values
from gossip.core.replica.steps import BULK_BYTES, in_steps
from gossip.formats.json_scanner import refuse

BATCH_SIZE: Final = 200
"""The maximum number of entries to fetch in one query."""

_COLUMNS: Final = ", ".join(FIELDS)
_INSERT: Final = f"INSERT OR {{}} INTO entry VALUES ({'?, ' * len(FIELDS)}?)"  # noqa: S608


class Spool:
    """A temporary on-disk set of entries, one per key. A full disk raises `sqlite3.Error`."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("")
        self._database.execute(f"CREATE TABLE entry ({_COLUMNS}, line, PRIMARY KEY (key))")
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def add(self, entry: Entry, line: int, *, by_version: bool) -> None:
        """Add an entry that was read from the given line.

        If the key was already added and `by_version` is true, the entry with the greater version is
        kept. If `by_version` is false, the two entries must be equal, or this raises
        `ArchiveFault`.
        """
        row = (*field_values(entry), line)
        if self._database.execute(_INSERT.format("IGNORE"), row).rowcount:
            self._count += 1
            return
        query = f"SELECT line, {_COLUMNS} FROM entry WHERE key = ?"  # noqa: S608
        before, *fields = self._database.execute(query, (entry.key,)).fetchone()
        held = Entry(*fields)
        if not by_version and entry != held:
            refuse(
                line,
                f"the key {entry.key!r} already has a different value on line {before}. Remove one"
                " of the two",
            )
        if entry.supersedes(held):
            self._database.execute(_INSERT.format("REPLACE"), row)

    def get(self, key: str) -> Entry | None:
        """Return the entry of a key."""
        return next(iter(self._select("key = ?", key)), None)

    def set_value(self, key: str, raw: bytes) -> None:
        """Replace the value in the entry of a key."""
        self._database.execute("UPDATE entry SET raw = ? WHERE key = ?", (raw, key))

    def drop(self, key: str) -> None:
        """Remove the entry of a key, if it has one."""
        self._count -= self._database.execute("DELETE FROM entry WHERE key = ?", (key,)).rowcount

    def span(self) -> tuple[str, str]:
        """Return the first key and the last. The spool must not be empty."""
        query = "SELECT (SELECT min(key) FROM entry), (SELECT max(key) FROM entry)"
        first, last = self._database.execute(query).fetchone()
        return first, last

    def entries(self, prefix: str = "") -> Iterator[Entry]:
        """Yield the entries with this prefix, sorted by key. It's safe to call `drop` meanwhile."""
        found = self._select("key >= ?", prefix)
        while found := [entry for entry in found if entry.key.startswith(prefix)]:
            yield from found
            found = self._select("key > ?", found[-1].key)

    def __iter__(self) -> Iterator[Entry]:
        return self.entries()

    def close(self) -> None:
        """Close the temporary database, which makes SQLite delete it."""
        self._database.close()

    def _select(self, condition: str, key: str) -> list[Entry]:
        query = f"SELECT {_COLUMNS} FROM entry WHERE {condition} ORDER BY key"  # noqa: S608
        with closing(self._database.execute(query, (key,))) as rows:
            return next(in_steps((Entry(*row) for row in rows), BATCH_SIZE, BULK_BYTES), [])
