"""Implementations of `NodeReader` that answer in the caller's thread, without a running node."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator

from gossip.core.replica.entries import Entry
from gossip.runtime.scans import Scan, by_prefix
from gossip.runtime.timers import instant


class SynchronousReader(ABC):
    """Provides all the ways to read keys on top of the two methods that subclasses implement."""

    loop = None
    stale: str | None = None
    partial = False

    @abstractmethod
    def get_now(self, keys: list[str]) -> list[Entry | None]:
        """Return the entries for these keys, in order, with None for unknown keys."""

    @abstractmethod
    def entries(self, prefix: str, after: str, /) -> AsyncIterator[list[Entry]]:
        """Yield chunks of the entries whose keys have `prefix` and sort after `after`."""

    def scan(self, wanted: Scan) -> AsyncIterator[list[Entry]]:
        return by_prefix(wanted, self.entries)

    async def get(self, key: str) -> Entry | None:
        return self.get_now([key])[0]

    async def get_many(self, keys: list[str]) -> list[Entry | None]:
        return self.get_now(keys)

    def peek(self, key: str) -> tuple[bool, Entry | None]:
        return True, self.peek_many([key]).get(key)

    def peek_many(self, keys: list[str]) -> dict[str, Entry]:
        found, now = self.get_now(keys), instant().wall
        return {entry.key: entry for entry in found if entry is not None and entry.lasts(now)}


class EmptyReader(SynchronousReader):
    """Answers as if the node had no entries."""

    def get_now(self, keys: list[str]) -> list[Entry | None]:
        return [None] * len(keys)

    async def entries(self, _prefix: str, _after: str, /) -> AsyncIterator[list[Entry]]:
        # Yield one empty chunk to make this an async generator. `gossip.services` skips empty
        # chunks.
        yield []
