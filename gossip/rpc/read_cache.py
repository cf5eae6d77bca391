"""A per-process cache of entries read from the node, invalidated by its change counters."""

from collections.abc import Iterable
from time import time_ns
from typing import Final

from gossip.core.replica.entries import Entry
from gossip.runtime.change_counters import CounterReader

MAX_BYTES: Final = 8 * 1_048_576
"""Memory at which all entries are dropped: a guess, about 10,000 small ones."""
_OVERHEAD: Final = 700
"""Bytes that an entry and its place here take without key and value."""


class ReadCache:
    """The responses of one engine. Any thread may call `peek`; the rest is for one event loop."""

    def __init__(self, counters: CounterReader) -> None:
        self.counters = counters
        self._entries: dict[str, tuple[int, bool, Entry | None]] = {}
        """For each key: its count, whether it had a value then, and its entry."""
        self._size = 0

    def keep(self, key: str, count: int, requested_at: int, entry: Entry | None) -> None:
        """Keep a response. The key's `count` and the wall time are from before the request."""
        if (former := self._entries.get(key)) is not None:
            self._size -= _size(key, former[2])
        if self._size + _size(key, entry) > MAX_BYTES:
            self._entries, self._size = {}, 0
        self._size += _size(key, entry)
        self._entries[key] = count, entry is not None and entry.lasts(requested_at), entry

    def peek(self, keys: Iterable[str]) -> dict[str, Entry] | None:
        """See `NodePort.peek_many`."""
        found: dict[str, Entry] = {}
        # All before the first check: another thread may keep a later part of a batch meanwhile.
        for key, kept in [(key, self._entries.get(key)) for key in keys]:
            if kept is None:
                return None
            count, was_live, entry = kept
            if count != self.counters.count(key):
                return None
            if entry is None:
                continue
            # If the clock has passed the expiry, either way, the node decides: it may be behind.
            if entry.expires_at is not None and entry.lasts(time_ns() // 10**6) != was_live:
                return None
            if was_live:
                found[key] = entry
        return found if self.counters.valid else None


def _size(key: str, entry: Entry | None) -> int:
    # The key is here twice, with up to four bytes for a character.
    each = len(key) if key.isascii() else 4 * len(key)
    return _OVERHEAD + 2 * each + (0 if entry is None else len(entry.value or b""))
