"""Digests of a set for anti-entropy: a shallow hash tree that is updated as the set changes.

A root shows whether two sets are equal. If they are not, the sketch shows which parts differ: it
has one cell for each of 256 parts, the sum over the entries there. The first byte of the key's hash
is the number of the part, so all versions of a key are in the same one. An *element* identifies an
entry in 64 bits: 16 of the hash of the key, then 48 of its own hash.

A large part has its own sketch of 32 cells. So a *range* is either a whole part or one cell of it.
It is a number of 16 bits: the part, then 0 for all of it, or the position of the cell plus 1.

Rateless sketches (Yang, Gilad, Alizadeh, 2024) find single differences with fewer bytes, but
need much more code, and more processor time for a large set.
"""

import struct
from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from gossip.core.replica.entries import MAX_VERSION, OF_ENTRY, OF_KEY, Entry

MODULUS = 2**128
"""Modulus of the sum, so wide that 2^64 hashes of 64 bits cannot wrap."""
Count = Annotated[int, Meta(ge=0, le=MAX_VERSION)]
SILENT, REFUSED = "silent", "refused"
"""The values of `Root.waits`."""

PARTS = 256
CELLS = 32
"""Cells in the sketch of a part."""
_PART = 2**56
"""The number of possible elements in a part; `_RANGE` is the same for one cell of its sketch."""
_RANGE = _PART // CELLS
_CELL = 2**64 - 1
_WIDTH = 8
"""Bytes of an element."""
_OWN = slice(OF_ENTRY.stop - 6, OF_ENTRY.stop)


class Stage(StrEnum):
    """How far a node is in fetching the state of its cluster (`phases`)."""

    COMPLETE = "complete"
    FETCHING = "fetching"
    SEARCHING = "searching"
    """It has no peer from which it can fetch."""


class Root(msgspec.Struct, frozen=True, omit_defaults=True):
    """The number of entries in a set, and the sum of their hashes. Equal roots mean equal sets."""

    n: Count
    sum: Annotated[str, Meta(pattern=r"^[0-9a-f]{1,32}\Z")]
    """In hexadecimal digits."""
    floor: Count = 0
    """Old tombstones up to this time were dropped, and are no longer part of the set."""
    stage: Stage = Stage.COMPLETE
    waits: Annotated[str, Meta(max_length=16)] = ""
    """Why a searching node may not found a cluster yet (see `bootstrap`)."""

    def equals(self, other: "Root") -> bool:
        """Whether both sets are equal, whatever else their nodes say."""
        return self.n == other.n and self.sum == other.sum


def element_of(entry: Entry) -> int:
    """Return the 64 bits that identify this entry when sets are compared."""
    return int.from_bytes(_packed(entry.hashes()))


def _packed(hashes: bytes) -> bytes:
    return hashes[OF_KEY] + hashes[_OWN]


def ranges_of(parts: bytes) -> list[int]:
    """Return the range of each cell of a sketch: of the whole set, or of these parts of it."""
    if not parts:
        return [part << 8 for part in range(PARTS)]
    return [part << 8 | place + 1 for part in parts for place in range(CELLS)]


def end_of(number: int) -> int:
    """The first element after a range."""
    part, place = divmod(number, 256)
    return part * _PART + (place * _RANGE or _PART)


class Summary:
    """Sum, sketch and elements of one set."""

    def __init__(self) -> None:
        self.count = 0
        """The number of entries."""
        self._sums = [0] * PARTS
        self._packed = [bytearray() for _ in range(PARTS)]
        """The elements of each part, in any order. A dictionary takes five times the memory."""
        self._keys: list[list[str]] = [[] for _ in range(PARTS)]
        """The key of each element, in the same order."""

    def add(self, entries: Iterable[Entry]) -> None:
        """Count entries whose keys have none here."""
        for entry in entries:
            hashes = entry.hashes()
            part = hashes[0]
            self._packed[part] += _packed(hashes)
            self._keys[part].append(entry.key)
            self._sums[part] += int.from_bytes(hashes[OF_ENTRY])
            self.count += 1

    def remove(self, entries: Iterable[Entry]) -> None:
        """Stop counting entries that were added."""
        for entry in entries:
            element = _packed(entry.hashes())
            part = element[0]
            packed, keys = self._packed[part], self._keys[part]
            start = packed.index(element)
            # These bytes may also span two elements, or be the element of another key.
            while keys[start // _WIDTH] != entry.key:
                start = packed.index(element, start + 1)
            del packed[start : start + _WIDTH], keys[start // _WIDTH]
            self._sums[part] -= entry.hash
            self.count -= 1

    def _elements(self, part: int) -> tuple[int, ...]:
        return struct.unpack(f">{self.size(part)}Q", self._packed[part])

    @property
    def total(self) -> int:
        """The sum of the hashes of all entries."""
        return sum(self._sums) % MODULUS

    def size(self, part: int) -> int:
        """The number of entries in a part."""
        return len(self._keys[part])

    def sketch(self, parts: bytes = b"") -> list[int]:
        """The sketch: for each range of `ranges_of(parts)` a sum in 64 bits."""
        if not parts:
            return [total & _CELL for total in self._sums]
        sums = [0] * (len(parts) * CELLS)
        for place, part in enumerate(parts):
            for element in self._elements(part):
                sums[place * CELLS + element % _PART // _RANGE] += element
        return [total & _CELL for total in sums]

    def elements(self, ranges: Iterable[int], start: int = 0) -> Iterator[tuple[int, str]]:
        """The elements of these ranges from `start` on, in order, each with its key."""
        for number in sorted(set(ranges)):
            end = end_of(number)
            if end > start:
                first = max(start, end - (_RANGE if number % 256 else _PART))
                held = zip(self._elements(number >> 8), self._keys[number >> 8], strict=True)
                yield from sorted(item for item in held if first <= item[0] < end)
