"""The fields of messages: how they are written, and checks of single ones.

Legacy nodes get some fields wrong, so `decoding` checks each. An invalid value becomes None or an
empty text.
"""

from collections.abc import Iterable
from typing import Any

import msgspec
from msgspec import Raw

from gossip.core.replica.digests import Root
from gossip.core.replica.entries import MAX_VERSION

MALFORMED = (msgspec.DecodeError, ValueError, RecursionError)
"""What decoding hostile JSON raises: syntax, types, UTF-8, huge integers, nesting."""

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
    """The description of a node. Its id is `nodeId` in a `join` and `id` in a list."""

    node_id: Any = None
    id: Any = None
    public_key: Any = None
    api_endpoint: Any = None
    gossip_endpoint: Any = None
    region: Any = None
    capabilities: Any = None
    version: Any = None


class WireJoin(WireRecord, omit_defaults=True, rename="camel"):
    """All fields that the data of a `join` may have."""

    name: Any = ""
    status: Any = None
    row: Raw = Raw()
    anew: Any = False
    cluster: Any = ""
    node_key: Any = ""
    nonce: Any = ""
    root: Root | None = None
    mroot: Root | None = None
    type: Any = None
    peers: Raw = Raw(b"null")
    peer: Raw = Raw(b"null")


# Checks


def is_text(value: object, most: int) -> bool:
    """Whether this is text of 1 to `most` bytes."""
    if not isinstance(value, str) or not value:
        return False
    return len(value) * 4 <= most or len(value.encode()) <= most


def text(value: object, most: int) -> str:
    """This text if it has 1 to `most` bytes, else an empty one."""
    return value if isinstance(value, str) and is_text(value, most) else ""


def integer(value: object) -> int | None:
    """An integer in 1 … 2^53 - 1 as JavaScript writes it: never a boolean, never text."""
    if type(value) is int:
        return value if 1 <= value <= MAX_VERSION else None
    return integer(int(value)) if isinstance(value, float) and value.is_integer() else None


def ttl(value: object) -> int | None:
    """Hops left: 0 … 255."""
    return value if type(value) is int and 0 <= value <= 255 else None


def count(value: object) -> int | None:
    """An integer in 0 … 2^53 - 1."""
    return 0 if value == 0 and type(value) is int else integer(value)


# Packed numbers: the cells of sketches, elements, and ranges

WIDTH, RANGE = 8, 2
"""Bytes of a cell or an element, and of a range."""


def pack(numbers: Iterable[int], width: int = WIDTH) -> bytes:
    """The numbers one after another, big-endian."""
    return b"".join(number.to_bytes(width, "big") for number in numbers)


def unpack(packed: bytes, width: int = WIDTH) -> list[int]:
    """The numbers in packed bytes."""
    starts = range(0, len(packed), width)
    return [int.from_bytes(packed[start : start + width], "big") for start in starts]
