"""Splits many entries into chunks (*steps*) that are bounded in number and in bytes.

A number alone is no bound: a thousand entries have ten kilobytes or a hundred megabytes.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final, TypeVar

from gossip.core.replica.entries import Entry

STEP_BYTES: Final = 65_536
"""Bytes that end a step of a listing. A client that never reads holds a few such steps."""
BULK_BYTES: Final = 1_048_576
"""Bytes that end a step of a start, a commit, an import or an export on the database."""

T = TypeVar("T")


def in_steps(entries: Iterable[Entry], most: int, size: int) -> Iterator[list[Entry]]:
    """Yield all entries in steps, each as `first_step` takes it."""
    left = iter(entries)
    while step := first_step(left, most, size, _length):
        yield step


def first_step(items: Iterator[T], most: int, size: int, length: Callable[[T], int]) -> list[T]:
    """Take `most` items, or fewer once they have `size` bytes. The last one may exceed `size`.

    Takes nothing in advance, so the next step begins with an item that is fresh.
    """
    step: list[T] = []
    for item in items:
        step.append(item)
        size -= length(item)
        if size <= 0 or len(step) == most:
            break
    return step


def _length(entry: Entry) -> int:
    return len(entry.key) + len(entry.value or b"")
