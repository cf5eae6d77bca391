"""The sum, the sketch and the elements of a set, kept up to date as it changes.

A root shows whether two sets are equal. If they are not, the sketch shows which parts differ: it
has one cell for each of 256 parts, the sum over the entries there. The first byte of the key's hash
is the number of the part, so all versions of a key are in the same one. An *element* identifies an
entry in 64 bits: 16 of the hash of the key, then 48 of its own hash.

A large part has its own sketch of 32 cells. So a *range* is either a whole part or one cell of it.
It is a number of 16 bits: the part, then 0 for all of it, or the position of the cell plus 1.

Rateless sketches (Yang, Gilad, Alizadeh, 2024) find single differences with fewer bytes, but
need much more code, and more processor time for a large set.
"""

from collections.abc import Iterable, Iterator
from hashlib import sha256

from gossip.core.replica.entries import Entry
from gossip.core.replica.roots import MODULUS

PARTS = 256
CELLS = 32
"""Cells in the sketch of a part."""
_PART = 2**56
"""The number of possible elements in a part; `_RANGE` is the same for one cell of its sketch."""
_RANGE = _PART // CELLS
_CELL = 2**64 - 1
_OWN = 2**48 - 1


def element_of(entry: Entry) -> int:
    """Return the 64 bits that identify this entry when sets are compared."""
    name = int.from_bytes(sha256(entry.key.encode()).digest()[:2], "big")
    return name << 48 | entry.hash & _OWN


def ranges_of(parts: bytes) -> list[int]:
    """Return the ranges that the cells of a sketch sum up: all parts, or cells of these."""
    if not parts:
        return [part << 8 for part in range(PARTS)]
    return [part << 8 | place + 1 for part in parts for place in range(CELLS)]


def end_of(number: int) -> int:
    """The first element after a range."""
    part, place = divmod(number, 256)
    return part * _PART + (place * _RANGE or _PART)


def part_of(element: int) -> int:
    """The part of the set that an element belongs to."""
    return element // _PART


class Summary:
    """Sum, sketch and elements of one set."""

    def __init__(self) -> None:
        self.count = 0
        """The number of entries."""
        self._sums = [0] * PARTS
        self._keys: list[dict[int, str]] = [{} for _ in range(PARTS)]
        """By part: element to key."""

    def replace(self, old: Entry | None, new: Entry | None) -> None:
        """Count `new` instead of `old`, the entry before it of the same key."""
        if old is not None:
            element = element_of(old)
            self.count -= 1
            self._sums[part_of(element)] -= old.hash
            self._keys[part_of(element)].pop(element, None)
        if new is not None:
            element = element_of(new)
            self.count += 1
            self._sums[part_of(element)] += new.hash
            self._keys[part_of(element)][element] = new.key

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
            for element in self._keys[part]:
                sums[place * CELLS + element % _PART // _RANGE] += element
        return [total & _CELL for total in sums]

    def elements(self, ranges: Iterable[int], start: int = 0) -> Iterator[tuple[int, str]]:
        """The elements of these ranges from `start` on, in order, each with its key."""
        for number in sorted(set(ranges)):
            end = end_of(number)
            if end > start:
                first = max(start, end - (_RANGE if number % 256 else _PART))
                held = self._keys[number >> 8].items()
                yield from sorted(item for item in held if first <= item[0] < end)
