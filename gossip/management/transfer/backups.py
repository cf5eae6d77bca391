"""Reads the entries of a backup, which may be of any release, and changes nothing in it."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

from gossip.core.replica.entries import Entry
from gossip.formats.scanning import ArchiveFault
from gossip.stores.checking import RowDamaged, entry_from_row, key_of
from gossip.stores.location import SQLITE_FILE
from gossip.stores.sqlite import uri_to_read

_MAGIC: Final = b"SQLite format 3\0"
# The first release has no column for signatures, and a restore needs none.
_QUERY: Final = """
    SELECT key, version, value, expires_at, timestamp, origin, value_hash, entry_hash, NULL
    FROM gossip_entry WHERE key >= ? ORDER BY key
"""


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


def backup_entries(file: Path, prefix: str) -> Iterator[Entry]:
    """Yield the entries whose keys begin with `prefix`. Raises `ArchiveFault`."""
    try:
        with closing(sqlite3.connect(uri_to_read(file), uri=True)) as database:
            database.text_factory = lambda text: text.decode(errors="surrogateescape")
            for row in database.execute(_QUERY, (prefix,)):
                # The keys are in order, so those with the prefix come first.
                if not str(row[0]).startswith(prefix):
                    return
                try:
                    yield entry_from_row(row)
                except RowDamaged as damage:
                    raise ArchiveFault(
                        f"the row of key {key_of(row)!r} is damaged ({damage}); other keys can be"
                        " restored with --prefix"
                    ) from damage
    except sqlite3.Error as error:
        raise ArchiveFault(f"its entries cannot be read ({error})") from error
