"""The hashes that anti-entropy compares: a shallow hash tree that is updated incrementally.

- The *root* (root hash) shows whether two sets are equal.
- A set is divided into 256 *parts* by the first byte of each key's hash. All versions of a key are
  therefore in the same part.
- The *sketch* (set digest) shows which parts differ. It has one *cell* for each part, which is the
  sum of the hashes of that part's entries. A large part also has a finer sketch of 32 cells.
- An *element* is a 64-bit ID for an entry: 16 bits of the key's hash, followed by 48 bits of the
  entry's hash.
- A *range* is either a whole part, or one cell of a part's finer sketch. It is encoded in two
  bytes. The first is the part number. The second is 0 for the whole part, or the cell's index + 1.

Rateless sketches (Yang, Gilad, Alizadeh, 2024) find single differences with fewer bytes, but need
much more code, and more processor time for a large set.
"""

import struct
from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from gossip.core.replica.entries import MAX_VERSION, OF_ENTRY, OF_KEY, Entry

MODULUS = 2**128
"""The modulus of the root hash's sum. It is so large that 2^64 hashes of 64 bits can't overflow."""
Count = Annotated[int, Meta(ge=0, le=MAX_VERSION)]
SILENT, REFUSED, AMBIGUOUS = "silent", "refused", "ambiguous"
"""The reasons that a node can report for not starting a new cluster yet (`Root.waits`): another
node doesn't respond, an attempt to join was refused, or a URL that responds may lead to more nodes.
"""

PARTS = 256
CELLS = 32
"""The number of subdivisions (cells) in each of the set's 256 hash buckets (parts)."""
_PART = 2**56
"""The number of possible 64-bit entry IDs in one hash bucket (part). `_RANGE` is the number of
possible IDs in one subdivision (cell) of a bucket.
"""
_RANGE = _PART // CELLS
_CELL = 2**64 - 1
_WIDTH = 8
"""The size of an element (an entry's 64-bit ID) in bytes."""
_OWN = slice(OF_ENTRY.stop - 6, OF_ENTRY.stop)


class Stage(StrEnum):
    """The progress of a node's initial sync, as reported to its peers. See `phases`."""

    COMPLETE = "complete"
    FETCHING = "fetching"
    SEARCHING = "searching"
    """The node hasn't found a peer from which it can download the data, or its download has
    stalled."""


class Root(msgspec.Struct, frozen=True, omit_defaults=True):
    """A root hash: the number of entries in a set and the sum of their hashes.

    Two sets with equal root hashes are treated as equal. The remaining fields report the sender's
    status, and aren't compared.
    """

    n: Count
    sum: Annotated[str, Meta(pattern=r"^[0-9a-f]{1,32}\Z")]
    """The sum of the entry hashes, in hexadecimal."""
    floor: Count = 0
    """The Unix time in milliseconds up to which the sender garbage-collects tombstones.

    Once a tombstone has been collected, it is no longer part of the set.
    """
    stage: Stage = Stage.COMPLETE
    waits: Annotated[str, Meta(max_length=16)] = ""
    """Why the sender may not bootstrap a cluster yet, or an empty string. See `bootstrap`."""

    def equals(self, other: Root) -> bool:
        """Whether the two sets are equal. This ignores `floor`, `stage` and `waits`."""
        return self.n == other.n and self.sum == other.sum


def element_of(entry: Entry) -> int:
    """Return the 64 bits that identify this entry when sets are compared."""
    return int.from_bytes(_packed(entry.hashes()))


def _packed(hashes: bytes) -> bytes:
    return hashes[OF_KEY] + hashes[_OWN]


def ranges_of(parts: bytes) -> list[int]:
    """Return the numbers that identify the subdivisions of the hash buckets in `parts`.

    If `parts` is empty, return one number for each of the 256 whole buckets.
    """
    if not parts:
        return [part << 8 for part in range(PARTS)]
    return [part << 8 | place + 1 for part in parts for place in range(CELLS)]


def end_of(number: int) -> int:
    """Return the exclusive upper bound of the 64-bit entry IDs in the given hash range."""
    part, place = divmod(number, 256)
    return part * _PART + (place * _RANGE or _PART)


class Summary:
    """Maintains the hashes that are needed to compare one set with a peer's copy."""

    def __init__(self) -> None:
        self.count = 0
        """The number of entries."""
        self._sums = [0] * PARTS
        self._packed = [bytearray() for _ in range(PARTS)]
        """The 64-bit entry IDs in each hash bucket, unsorted and packed as bytes. A dict would need
        five times the memory.
        """
        self._keys: list[list[str]] = [[] for _ in range(PARTS)]
        """The keys of the entries in each hash bucket, in the order of their IDs in `_packed`."""

    def add(self, entries: Iterable[Entry]) -> None:
        """Add entries to the summary. Any previous entries for their keys must be removed first."""
        for entry in entries:
            hashes = entry.hashes()
            part = hashes[0]
            self._packed[part] += _packed(hashes)
            self._keys[part].append(entry.key)
            self._sums[part] += int.from_bytes(hashes[OF_ENTRY])
            self.count += 1

    def remove(self, entries: Iterable[Entry]) -> None:
        """Remove entries that were previously added to the summary."""
        for entry in entries:
            element = _packed(entry.hashes())
            part = element[0]
            packed, keys = self._packed[part], self._keys[part]
            start = packed.index(element)
            # Keep searching until the key matches. The same bytes could also occur across two
            # neighboring elements, or as the element of another key.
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
        """Return the number of entries in one of the 256 hash buckets (parts)."""
        return len(self._keys[part])

    def sketch(self, parts: bytes = b"") -> list[int]:
        """Return a digest of the set: one 64-bit hash sum for each of its 256 hash buckets.

        If `parts` lists some buckets, return a sum for each of their subdivisions instead.
        """
        if not parts:
            return [total & _CELL for total in self._sums]
        sums = [0] * (len(parts) * CELLS)
        for place, part in enumerate(parts):
            for element in self._elements(part):
                sums[place * CELLS + element % _PART // _RANGE] += element
        return [total & _CELL for total in sums]

    def elements(self, ranges: Iterable[int], start: int = 0) -> Iterator[tuple[int, str]]:
        """Yield sorted (entry ID, key) pairs in these hash ranges, skipping IDs below `start`."""
        for number in sorted(set(ranges)):
            end = end_of(number)
            if end > start:
                first = max(start, end - (_RANGE if number % 256 else _PART))
                held = zip(self._elements(number >> 8), self._keys[number >> 8], strict=True)
                yield from sorted(item for item in held if first <= item[0] < end)
