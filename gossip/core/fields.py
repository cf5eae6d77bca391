"""The raw JSON structures of messages, and functions that validate individual fields.

Legacy nodes send invalid values in some fields, so `decoding` validates each field separately. For
an invalid value, the validators here return None, False or an empty string, and `decoding` decides
whether to reject the message.
"""

from collections.abc import Iterable
from typing import Any

import msgspec
from msgspec import Raw

from gossip.core.replica.digests import Root
from gossip.core.replica.entries import MAX_VERSION

MALFORMED = (msgspec.DecodeError, ValueError, RecursionError)
"""The exceptions that decoding untrusted JSON can raise, for invalid syntax, types or UTF-8, huge
integers, or deep nesting."""

to_json = msgspec.json.Encoder().encode


class WireEntry(msgspec.Struct, omit_defaults=True, rename="camel"):
    key: str
    value: Raw | msgspec.UnsetType = msgspec.UNSET
    version: Any = None
    timestamp: Any = None
    origin: Any = None
    deleted: Any = False
    expires_at: Any = None
    signature: Any = None


class WireRecord(msgspec.Struct, omit_defaults=True, rename="camel"):
    """The description of a node. The ID field is `nodeId` in a `join`, and `id` in a peer list."""

    node_id: Any = None
    id: Any = None
    public_key: Any = None
    api_endpoint: Any = None
    gossip_endpoint: Any = None
    region: Any = None
    capabilities: Any = None
    version: Any = None


class WireJoin(WireRecord, omit_defaults=True, rename="camel"):
    """The fields that this node reads or writes in the data of a `join`."""

    name: Any = ""
    status: Any = None
    row: Raw = Raw()
    anew: Any = False
    cluster: Any = ""
    node_key: Any = ""
    nonce: Any = ""
    to: Any = ""
    root: Root | None = None
    mroot: Root | None = None
    type: Any = None
    peers: Raw = Raw(b"null")
    peer: Raw = Raw(b"null")


# Validation of individual fields


def is_text(value: object, most: int) -> bool:
    """Whether the value is a string of 1 to `most` bytes in UTF-8."""
    if not isinstance(value, str) or not value:
        return False
    return len(value) * 4 <= most or len(value.encode()) <= most


def text(value: object, most: int) -> str:
    """Return the value if it is a string of 1 to `most` bytes, or an empty string otherwise."""
    return value if isinstance(value, str) and is_text(value, most) else ""


def integer(value: object) -> int | None:
    """Return the value as an integer from 1 to 2^53 - 1, or None if it isn't one.

    Whole floats are accepted, because JavaScript has only one number type. Booleans and strings are
    not.
    """
    if type(value) is int:
        return value if 1 <= value <= MAX_VERSION else None
    return integer(int(value)) if isinstance(value, float) and value.is_integer() else None


def ttl(value: object) -> int | None:
    """Return the value if it is a valid hop count (0 to 255), or None otherwise."""
    return value if type(value) is int and 0 <= value <= 255 else None


def count(value: object) -> int | None:
    """Return the value as an integer from 0 to 2^53 - 1, or None if it isn't one."""
    return 0 if value == 0 and type(value) is int else integer(value)


# Conversion between lists of integers and bytes, for anti-entropy messages

WIDTH, RANGE = 8, 2
"""The sizes in bytes of the numbers in anti-entropy messages.

`WIDTH` is for an entry's hash or a sum of such hashes. `RANGE` is for the number of a hash range.
"""


def pack(numbers: Iterable[int], width: int = WIDTH) -> bytes:
    """Concatenate the numbers as big-endian integers of `width` bytes each."""
    return b"".join(number.to_bytes(width, "big") for number in numbers)


def unpack(packed: bytes, width: int = WIDTH) -> list[int]:
    """Split the output of `pack` back into numbers."""
    starts = range(0, len(packed), width)
    return [int.from_bytes(packed[start : start + width], "big") for start in starts]
