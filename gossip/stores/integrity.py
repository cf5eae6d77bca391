"""Turns a stored row into an entry, unless the row is damaged.

Two hashes cover a row: `value_hash` its value, and `entry_hash` that hash with key, version and
expiry. No hash covers `timestamp`, `origin` and `signature`, which do not order entries.
"""

from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Any, Final

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import canonical, parse, respelled
from gossip.core.replica.entries import OF_ENTRY, Entry, interned

Row = Sequence[Any]
"""The values of `gossip.stores.rows.ENTRY_COLUMNS` and the signature, of any type if damaged.
Bytes of a text that are not UTF-8 appear as lone surrogates."""

_LONGEST_KEY: Final = Limits().key

_in_order = msgspec.json.Encoder(order="sorted").encode


class RowDamaged(ValueError):
    """A row is not as a node wrote it; the text says what is wrong."""


def entry_from_row(row: Row) -> Entry:
    """Return the entry of a row, with its hashes. Raises `RowDamaged`."""
    key, version, text, expires_at, timestamp, origin, value_hash, entry_hash, signature = row
    # SQLite stores any type in any column.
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
    # Equal values need only one object.
    origin, timestamp = interned(origin), version if timestamp == version else timestamp
    if not _plainly_has_hash(value, value_hash):
        if value is None or not _has_hash(canonical, value, value_hash):
            raise RowDamaged("the value does not match its hash")
        # Only such a value may have a number in an old spelling.
        value = respelled(value)
    entry = Entry(key, version, value, expires_at, timestamp, origin, signature, value_hash)
    if stored_hash(entry.hashes()) != entry_hash:
        raise RowDamaged("key, version and expiry do not match their hash")
    return entry


def stored_hash(hashes: bytes) -> int:
    """Return `entry_hash` for `Entry.hashes`. Databases have no unsigned 64-bit integer."""
    return int.from_bytes(hashes[OF_ENTRY], signed=True)


def key_of(row: Row) -> str | None:
    """Return the key to which a damaged row belongs; None if it cannot be determined.

    If a bit of the key itself has flipped, the hash of the entry shows which.
    """
    stored = row[0].encode(errors="surrogateescape") if isinstance(row[0], str) else row[0]
    if not isinstance(stored, bytes) or not 0 < len(stored) <= _LONGEST_KEY:
        return None
    if (key := _unflipped(stored, row)) is not None:
        return key
    return _text(stored)


def _plainly_has_hash(value: bytes | None, expected: bytes) -> bool:
    """Return whether the value has this hash as it is, or once the names in it are sorted.

    That is true of all intact values but those with rare numbers or names, and is much faster to
    check than the canonical form.
    """
    if value is None:
        return not expected
    return sha256(value).digest() == expected or _has_hash(_sorted, value, expected)


def _has_hash(spelled: Callable[[bytes], bytes], value: bytes, expected: bytes) -> bool:
    try:
        return sha256(spelled(value)).digest() == expected
    except (EntryFault, ValueError, RecursionError):
        return False


def _sorted(value: bytes) -> bytes:
    return _in_order(parse(value))


def _unflipped(stored: bytes, row: Row) -> str | None:
    """Return the key that differs in at most one bit and has the row's hash, if there is one."""
    _, version, value, expires_at, _, _, value_hash, entry_hash, _ = row
    numbers = (version, entry_hash, expires_at or 0)
    if not (isinstance(value_hash, bytes) and all(isinstance(each, int) for each in numbers)):
        return None
    # The hash of an entry depends on the hash of its value alone.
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
