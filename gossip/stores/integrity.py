"""Converts database rows to entries, and detects damaged rows.

Each row has two hashes. `value_hash` covers the value, and `entry_hash` covers `value_hash`, the
key, the version and the expiry time. Neither covers `timestamp`, `origin` or `signature`, which
don't affect which entry wins.

Recomputing those hashes is slow, so a row also has a `checksum` of all its columns. If it matches,
the row is unchanged since it was written, and its hashes are trusted. A mismatch proves nothing,
because rows that were written before that column existed have no checksum. The hashes then decide.
"""

from collections.abc import Callable
from hashlib import sha256
from itertools import product
from typing import Final
from zlib import crc32

import msgspec
from msgspec.structs import replace

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import canonical, parse, respelled
from gossip.core.replica.entries import Entry
from gossip.stores.entry_row import COLUMNS, Row, unchecked_entry

_MAX_KEY_BYTES: Final = Limits().key
_KEY_HASHES: Final = 2**16
_VALID_TYPES: Final = frozenset(product(*COLUMNS.values()))
"""Each combination of types that an intact row can have."""

_in_order = msgspec.json.Encoder(order="sorted").encode
_packed = msgspec.msgpack.Encoder().encode


class RowDamaged(ValueError):
    """Raised when a row is malformed or doesn't match its hashes. The message has the details."""


def checksum(row: Row, key_hash: int) -> int:
    """Return a CRC-32 of a row's values and their types, followed by the key's 16-bit hash.

    Startup needs the key's hash too. Recomputing it would slow every start, and a column of its own
    would slow every write.
    """
    return crc32(_packed(row), key_hash) * _KEY_HASHES + key_hash


def restored_entry(stored: Row) -> Entry:
    """Return the entry of a row that ends with its checksum. Raises `RowDamaged`."""
    row, saved = stored[:-1], stored[-1]
    try:
        is_unchanged = type(saved) is int and checksum(row, saved % _KEY_HASHES) == saved
    except UnicodeEncodeError:
        is_unchanged = False
    return unchecked_entry(row, saved % _KEY_HASHES) if is_unchanged else entry_from_row(row)


def entry_from_row(row: Row) -> Entry:
    """Return the entry of a row, with its hashes. Raises `RowDamaged`."""
    # Check the types, because SQLite allows a value of any type in any column.
    if tuple(map(type, row)) not in _VALID_TYPES:
        raise RowDamaged("a column has the wrong type")
    try:
        _packed(row)
    except UnicodeEncodeError:
        raise RowDamaged("a text is not UTF-8") from None
    stored = unchecked_entry(row, key_hash=0)
    value, value_hash = stored.raw, stored.value_hash
    if not _plainly_has_hash(value, value_hash):
        if value is None or not _has_hash(canonical, value, value_hash):
            raise RowDamaged("the value does not match its hash")
        # Old rows may spell large numbers differently, so normalize them. Values that pass
        # `_plainly_has_hash` contain no such numbers, so they skip this step.
        value = respelled(value)
    entry = replace(stored, raw=value, _value_hash=value_hash, _hashes=None)
    if entry.hash != stored.hash:
        raise RowDamaged("key, version and expiry do not match their hash")
    return entry


def key_of(row: Row) -> str | None:
    """Return the key to which a damaged row belongs; None if it cannot be determined.

    If a single bit of the key has flipped, the entry's hash is used to recover the original key.
    Otherwise, the key is returned as stored, so it is wrong if it has more serious damage.
    """
    stored = row[0].encode(errors="surrogateescape") if isinstance(row[0], str) else row[0]
    if not isinstance(stored, bytes) or not 0 < len(stored) <= _MAX_KEY_BYTES:
        return None
    if (key := _repair_bit_flip(stored, row)) is not None:
        return key
    return _text(stored)


def _plainly_has_hash(value: bytes | None, expected: bytes) -> bool:
    """Return True if the value matches the hash, either unchanged or with its object keys sorted.

    This is much faster than computing canonical JSON, but False doesn't prove that the value is
    damaged. Canonical JSON formats some numbers differently, and sorts some non-ASCII keys
    differently.
    """
    if value is None:
        return not expected
    return sha256(value).digest() == expected or _has_hash(_sorted, value, expected)


def _has_hash(spelled: Callable[[bytes], bytes], value: bytes, expected: bytes) -> bool:
    try:
        return sha256(spelled(value)).digest() == expected
    except EntryFault, ValueError, RecursionError:
        return False


def _sorted(value: bytes) -> bytes:
    return _in_order(parse(value))


def _repair_bit_flip(stored: bytes, row: Row) -> str | None:
    """Recover a key in which at most one bit has flipped, or return None.

    Try the key as `stored`, and then with each bit flipped, until it matches the row's hash.
    """
    column = dict(zip(COLUMNS, row, strict=True))
    version, expires_at = column["version"], column["expires_at"]
    value_hash, entry_hash = column["value_hash"], column["entry_hash"]
    numbers = (version, entry_hash, expires_at or 0)
    if not (isinstance(value_hash, bytes) and all(isinstance(each, int) for each in numbers)):
        return None
    # Use a placeholder for the value, because an entry's hash only includes the value's hash.
    stand_in = None if column["value"] is None else b"null"
    bits = int.from_bytes(stored)
    for flip in (0, *(1 << bit for bit in range(len(stored) * 8))):
        if (key := _text((bits ^ flip).to_bytes(len(stored)))) is not None:
            entry = Entry(key, version, stand_in, expires_at, _value_hash=value_hash)
            if entry.hash == entry_hash % 2**64:
                return key
    return None


def _text(encoded: bytes) -> str | None:
    try:
        return encoded.decode()
    except UnicodeDecodeError:
        return None
