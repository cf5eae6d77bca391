"""The keys of a map in order, so that a range costs the same in a small map and in a large one."""

import sys
from collections.abc import Iterator
from itertools import chain, islice

from sortedcontainers import SortedList

PAGE = 500
"""Keys that a cursor copies at a time."""
_GREATEST = chr(sys.maxunicode)


class KeyIndex:
    """A sorted set of keys, which may change while it is read."""

    def __init__(self) -> None:
        self._keys = SortedList()

    def add(self, key: str) -> None:
        """Add a key that is not here yet."""
        self._keys.add(key)

    def remove(self, key: str) -> None:
        """Remove a key that is here."""
        self._keys.remove(key)

    def keys(self, prefix: str = "", after: str = "") -> Iterator[str]:
        """A cursor over the keys that have this prefix and follow `after`.

        A key that stays comes exactly once; one that is added or removed meanwhile may come. The
        first page and the last key are fixed by this call, so appended keys do not prolong it.
        """
        below_end = self._keys.irange(None, _end_of(prefix), (True, False), reverse=True)
        last = next(below_end, None)
        if last is None:
            return iter(())
        first = self._page(max(prefix, _next_after(after)), last)
        return chain.from_iterable(self._pages(first, last))

    def _pages(self, page: list[str], last: str) -> Iterator[list[str]]:
        yield page
        while len(page) == PAGE:
            page = self._page(_next_after(page[-1]), last)
            yield page

    def _page(self, least: str, last: str) -> list[str]:
        # A copy, because an iterator of the list does not survive a change.
        return list(islice(self._keys.irange(least, last), PAGE))


def _next_after(key: str) -> str:
    """The least text that is greater than this key."""
    return key + "\0"


def _end_of(prefix: str) -> str | None:
    """The least text above all that have this prefix; None if there is none."""
    stem = prefix.rstrip(_GREATEST)
    return stem[:-1] + chr(ord(stem[-1]) + 1) if stem else None
