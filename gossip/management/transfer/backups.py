"""Reads the entries of a backup, which may be of any release, and changes nothing in it."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

from gossip.core.replica.entries import Entry
from gossip.formats.scanning import ArchiveFault
from gossip.stores.checking import Row, RowDamaged, entry_from_row, key_of
from gossip.stores.location import SQLITE_FILE
from gossip.stores.sqlite import uri_to_read

_MAGIC: Final = b"SQLite format 3\0"
# The first release has no column for signatures, and a restore needs none. All rows are read,
# whatever the prefix: the damage may be in a key, or in the index.
_ROWS: Final = """
    SELECT key, version, value, expires_at, timestamp, origin, value_hash, entry_hash, NULL
    FROM gossip_entry NOT INDEXED
"""
_MOVED_ASIDE: Final = """
    SELECT DISTINCT key FROM gossip_damaged
    WHERE NOT repaired AND key IS NOT NULL
    AND NOT EXISTS (SELECT 1 FROM gossip_entry WHERE gossip_entry.key = gossip_damaged.key)
"""


class Damaged(NamedTuple):
    """A key whose value the backup has lost."""

    key: str | None
    """None if the key itself is unreadable."""


def database_of(path: Path) -> Path | None:
    """Return the database if the path names a backup or its database. Raises `ArchiveFault`."""
    if path.is_dir():
        if not (path / SQLITE_FILE).exists():
            raise ArchiveFault(f"it is a directory, but no backup: it has no {SQLITE_FILE}")
        return path / SQLITE_FILE
    # A pipe would lose what is read here.
    if not path.is_file():
        return None
    with path.open("rb") as file:
        return path if file.read(len(_MAGIC)) == _MAGIC else None


def backup_entries(file: Path, prefix: str) -> Iterator[Entry | Damaged]:
    """Yield the entries and the damaged keys that begin with `prefix`. Raises `ArchiveFault`."""
    try:
        with closing(sqlite3.connect(uri_to_read(file), uri=True)) as database:
            database.text_factory = lambda text: text.decode(errors="surrogateescape")
            for found in chain(map(_checked, database.execute(_ROWS)), _moved_aside(database)):
                if found.key is None or found.key.startswith(prefix):
                    yield found
    except sqlite3.Error as error:
        raise ArchiveFault(f"its entries cannot be read ({error})") from error


def _checked(row: Row) -> Entry | Damaged:
    try:
        return entry_from_row(row)
    except RowDamaged:
        return Damaged(key_of(row))


def _moved_aside(database: sqlite3.Connection) -> Iterator[Damaged]:
    """Yield the keys that the node had found damaged, and still lacked at the backup."""
    # Earlier releases have no such table.
    if database.execute("SELECT 1 FROM sqlite_master WHERE name = 'gossip_damaged'").fetchone():
        yield from (Damaged(str(key)) for [key] in database.execute(_MOVED_ASIDE))
