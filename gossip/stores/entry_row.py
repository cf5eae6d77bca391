"""Defines the row in which an entry is stored. All SQL for whole rows is derived from `COLUMNS`.

To add a column, follow the steps in the docstring of `gossip.stores`.
"""

import sqlite3
from collections.abc import Iterator, Sequence
from struct import Struct
from types import NoneType
from typing import Any, Final

from gossip.core.replica.entries import OF_ENTRY, OF_VALUE, Entry, interned

COLUMNS: Final[frozendict[str, tuple[type, ...]]] = frozendict(
    key=(str,),
    version=(int,),
    value=(str, NoneType),
    expires_at=(int, NoneType),
    timestamp=(int,),
    origin=(str, NoneType),
    value_hash=(bytes,),
    entry_hash=(int,),
    signature=(str, NoneType),
)
"""The columns of `EntryRow` except its checksum, each with the types that it may hold.

Never change their order, because the stored checksums depend on it.
"""
TEXT_POSITIONS: Final = tuple(at for at, types in enumerate(COLUMNS.values()) if str in types)

Row = Sequence[Any]
"""The values of `COLUMNS`. It is a plain tuple, because startup reads one for every key.

In a damaged row, the values may have any type, and invalid UTF-8 appears as lone surrogates.
"""

_key_and_entry_hash = Struct(">Hq").pack
"""Joins the parts `OF_KEY` and `OF_ENTRY` of `Entry.hashes()`."""


def entry_to_row(entry: Entry) -> Row:
    """Return the row of an entry, computing its hashes if necessary."""
    hashes = entry.hashes()
    return (
        entry.key,
        entry.version,
        None if entry.raw is None else entry.raw.decode(),
        entry.expires_at,
        entry.timestamp,
        entry.origin,
        hashes[OF_VALUE],
        # The databases have no unsigned 64-bit type.
        int.from_bytes(hashes[OF_ENTRY], signed=True),
        entry.signature,
    )


def unchecked_entry(row: Row, key_hash: int) -> Entry:
    """Reverse `entry_to_row`, and trust the row's hashes. `gossip.stores.integrity` checks them."""
    key, version, text, expires_at, timestamp, origin, value_hash, entry_hash, signature = row
    raw = None if text is None else text.encode()
    # Save memory: entries with the same origin share one string, and a timestamp that equals the
    # version shares its integer object.
    origin, timestamp = interned(origin), version if timestamp == version else timestamp
    hashes = _key_and_entry_hash(key_hash, entry_hash) + value_hash
    return Entry(key, version, raw, expires_at, timestamp, origin, signature, _hashes=hashes)


def backup_rows(database: sqlite3.Connection) -> Iterator[Row]:
    """Return the rows of a backup in any stored format, with None for columns that it predates."""
    present = {name for _, name, *_ in database.execute("PRAGMA table_info(gossip_entry)")}
    selected = ", ".join(
        "NULL" if NoneType in types and name not in present else name
        for name, types in COLUMNS.items()
    )
    # Bypass the index, which may be corrupt.
    return database.execute(f"SELECT {selected} FROM gossip_entry NOT INDEXED")  # noqa: S608
