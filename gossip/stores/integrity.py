"""Converts database rows to entries, and detects damaged rows.

Each row has two hashes. `value_hash` covers the value, and `entry_hash` covers `value_hash`, the
key, the version and the expiry time. Neither covers `timestamp`, `origin` or `signature`, which
don't affect which entry wins.

Recomputing those hashes is slow, so a row also has a `checksum` of all its columns. If it matches,
the row is unchanged since it was written, and its hashes are trusted. A mismatch proves nothing,
because rows that were written before that column existed have no checksum. The hashes then decide.
"""

from collections.abc import Callable, Sequence
from hashlib import sha256
from struct import Struct
from typing import Any, Final
from zlib import crc32

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import canonical, parse, respelled
from gossip.core.replica.entries import OF_ENTRY, Entry, interned

Row = Sequence[Any]
"""A raw row: the values of `gossip.stores.rows.ENTRY_COLUMNS`, followed by the signature.

In a damaged row, the values may have any type, and invalid UTF-8 appears as lone surrogates.
"""

_MAX_KEY_BYTES: Final = Limits().key
_KEY_HASHES: Final = 2**16

_in_order = msgspec.json.Encoder(order="sorted").encode
_packed = msgspec.msgpack.Encoder().encode
_key_and_entry_hash = Struct(">Hq").pack
"""Joins the parts `OF_KEY` and `OF_ENTRY` of `Entry.hashes()`."""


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
    if not is_unchanged:
        return entry_from_row(row)
    key, version, text, expires_at, timestamp, origin, value_hash, entry_hash, signature = row
    value = None if text is None else text.encode()
    origin, timestamp = interned(origin), version if timestamp == version else timestamp
    hashes = _key_and_entry_hash(saved % _KEY_HASHES, entry_hash) + value_hash
    return Entry(key, version, value, expires_at, timestamp, origin, signature, _hashes=hashes)


def entry_from_row(row: Row) -> Entry:
    """Return the entry of a row, with its hashes. Raises `RowDamaged`."""
    key, version, text, expires_at, timestamp, origin, value_hash, entry_hash, signature = row
    # Check the types, because SQLite allows a value of any type in any column.
    if not (
        type(key) is str
        and type(version) is type(timestamp) is type(entry_hash) is int
        and type(value_hash) is bytes
        and (text is None or type(text) is str)
        and (expires_at is None or type(expires_at) is int)
        and (origin is None or type(origin) is str)
        and (signature is None or type(signature) is str)
    ):
        raise RowDamaged("a column has the wrong type")
    try:
        f"{key}{origin}{signature}".encode()
        value = None if text is None else text.encode()
    except UnicodeEncodeError:
        raise RowDamaged("a text is not UTF-8") from None
    # Save memory: entries with the same origin share one string, and a timestamp that equals the
    # version shares its integer object.
    origin, timestamp = interned(origin), version if timestamp == version else timestamp
    if not _plainly_has_hash(value, value_hash):
        if value is None or not _has_hash(canonical, value, value_hash):
            raise RowDamaged("the value does not match its hash")
        # Old rows may spell large numbers differently, so normalize them. Values that pass
        # `_plainly_has_hash` contain no such numbers, so they skip this step.
        value = respelled(value)
    entry = Entry(key, version, value, expires_at, timestamp, origin, signature, value_hash)
    if stored_hash(entry.hashes()) != entry_hash:
        raise RowDamaged("key, version and expiry do not match their hash")
    return entry


def stored_hash(hashes: bytes) -> int:
    """Convert the result of `Entry.hashes()` to the integer for the `entry_hash` column.

    It is a signed integer, because the databases have no unsigned 64-bit type.
    """
    return int.from_bytes(hashes[OF_ENTRY], signed=True)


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
    _, version, value, expires_at, _, _, value_hash, entry_hash, _ = row
    numbers = (version, entry_hash, expires_at or 0)
    if not (isinstance(value_hash, bytes) and all(isinstance(each, int) for each in numbers)):
        return None
    # Use a placeholder for the value, because an entry's hash only includes the value's hash.
    stand_in = None if value is None else b"null"
    bits = int.from_bytes(stored)
    for flip in (0, *(1 << bit for bit in range(len(stored) * 8))):
        if (key := _text((bits ^ flip).to_bytes(len(stored)))) is not None:
            entry = Entry(key, version, stand_in, expires_at, _value_hash=value_hash)
            if stored_hash(entry.hashes()) == entry_hash:
                return key
    return None


def _text(encoded: bytes) -> str | None:
    try:
        return encoded.decode()
    except UnicodeDecodeError:
        return None
