"""The progress of an import or export, for a terminal and for a log alike."""

import sys
import time
from collections.abc import Iterable, Iterator
from typing import Final, TypeVar

TELL_EVERY: Final = 1.0
"""Seconds between two messages of progress."""

T = TypeVar("T")


class Progress:
    """Reports progress on standard error now and then, but not for a quick operation."""

    def __init__(self, done: str, total: int | None = None) -> None:
        self._done = done
        self._of = "" if total is None else f" of {total:,}"
        self._due = time.monotonic() + TELL_EVERY

    def at(self, count: int) -> None:
        """Report that so many entries are done, if a message is due."""
        if time.monotonic() >= self._due:
            self._due = time.monotonic() + TELL_EVERY
            sys.stderr.write(f"{self._done} {count:,}{self._of} entries\n")

    def through(self, items: Iterable[T]) -> Iterator[T]:
        """Yield the items, and report their number."""
        for count, item in enumerate(items, start=1):
            yield item
            self.at(count)
