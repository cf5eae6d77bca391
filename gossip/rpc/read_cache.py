"""A per-process cache of entries read from the node, invalidated by its change counters."""

from collections.abc import Iterable
from time import time_ns
from typing import Final

from gossip.core.replica.entries import Entry
from gossip.runtime.change_counters import CounterReader

MAX_BYTES: Final = 8 * 1_048_576
"""The size at which the cache is cleared. This is a rough guess, for about 10,000 small entries."""
_OVERHEAD: Final = 700
"""The memory in bytes that one cached entry needs, excluding its key and value."""


class ReadCache:
    """Caches the entries read from one engine.

    Any thread may call `peek`. Call `keep` only from a single event loop.
    """

    def __init__(self, counters: CounterReader) -> None:
        self.counters = counters
        self._entries: dict[str, tuple[int, bool, Entry | None]] = {}
        """Maps each key to `(change counter, was_live, entry)`, as of the time of the fetch.

        `was_live` is False if the key was missing, deleted or expired.
        """
        self._size = 0

    def keep(self, key: str, count: int, requested_at: int, entry: Entry | None) -> None:
        """Cache an entry that was fetched from the worker.

        `count` is the key's change counter, and `requested_at` is the Unix time in milliseconds.
        Read both before the fetch, so that a change during the fetch invalidates the entry.
        """
        if (former := self._entries.get(key)) is not None:
            self._size -= _size(key, former[2])
        if self._size + _size(key, entry) > MAX_BYTES:
            self._entries, self._size = {}, 0
        self._size += _size(key, entry)
        self._entries[key] = count, entry is not None and entry.lasts(requested_at), entry

    def peek(self, keys: Iterable[str]) -> dict[str, Entry] | None:
        """Return the cached entries of these keys, or None if any key is a cache miss.

        Keys that are cached as missing, deleted or expired are left out of the result.
        """
        found: dict[str, Entry] = {}
        # Look up all keys before checking any counter. Otherwise, another thread could cache newer
        # entries in between, and the result could show only part of a batch write.
        for key, kept in [(key, self._entries.get(key)) for key in keys]:
            if kept is None:
                return None
            count, was_live, entry = kept
            if count != self.counters.count(key):
                return None
            if entry is None:
                continue
            # Report a cache miss if the entry has expired since it was cached, so that the caller
            # asks the worker. If the node is still syncing, the cluster may have a newer value.
            # Also report a miss if an expired entry is valid again because the clock was set back.
            if entry.expires_at is not None and entry.lasts(time_ns() // 10**6) != was_live:
                return None
            if was_live:
                found[key] = entry
        return found if self.counters.valid else None


def _size(key: str, entry: Entry | None) -> int:
    # The key is stored twice (in the dict and in the entry), with up to four bytes per character.
    each = len(key) if key.isascii() else 4 * len(key)
    return _OVERHEAD + 2 * each + (0 if entry is None else len(entry.raw or b""))
