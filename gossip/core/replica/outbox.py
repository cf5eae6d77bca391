"""The entries that wait to be sent, by link."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

import msgspec

from gossip.core.events import LinkId
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import encode_entry


class PushBatch(msgspec.Struct):
    """Entries with the same `hops`, for links that wait for the same ones."""

    links: tuple[LinkId, ...]
    hops: int
    entries: tuple[bytes, ...]
    """Encoded."""


_Item = tuple[Entry, int, bytes]
"""An entry, its hops and its text."""


class _Waiting(msgspec.Struct):
    entries: dict[str, _Item] = {}
    bytes: int = 0

    def remove(self, key: str) -> None:
        self.bytes -= len(self.entries.pop(key)[2])


class BroadcastQueue:
    """The entries to push, by link and key: a newer version replaces the older one.

    Links that wait for the same entries get the same frames, so that a write to all members is
    encoded once.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._waiting: defaultdict[LinkId, _Waiting] = defaultdict(_Waiting)

    def add(
        self, entry: Entry, hops: int, links: Iterable[LinkId], text: bytes | None = None
    ) -> None:
        """Queue an entry for these links. `text`: what to send instead of all its fields."""
        item = entry, hops, text or encode_entry(entry)
        for link in links:
            waiting = self._waiting[link]
            if entry.key in waiting.entries:
                waiting.remove(entry.key)
            waiting.entries[entry.key] = item
            waiting.bytes += len(item[2])

    def has(self, link: LinkId, entry: Entry) -> None:
        """Drop an entry that the peer of this link has: it sent the same one itself."""
        waiting = self._waiting.get(link)
        if waiting is None or (item := waiting.entries.get(entry.key)) is None:
            return
        if not item[0].supersedes(entry):
            waiting.remove(entry.key)

    def fullness(self, link: LinkId) -> float:
        """What waits for this link, as a share of what a peer that reads would let pile up."""
        if (waiting := self._waiting.get(link)) is None:
            return 0.0
        limits = self._limits
        return max(
            len(waiting.entries) / limits.outbox_entries, waiting.bytes / limits.outbox_bytes
        )

    def overflows(self, link: LinkId) -> bool:
        """Whether too much waits for this link."""
        return self.fullness(link) > 1

    def drop(self, link: LinkId) -> None:
        """Forget a link that is gone."""
        self._waiting.pop(link, None)

    def take(self, writable: Iterable[LinkId]) -> Iterator[PushBatch]:
        """Remove and return what waits for these links, in the order of their numbers."""
        groups: dict[tuple[int, ...], tuple[list[_Item], list[LinkId]]] = {}
        for link in sorted(link for link in writable if link in self._waiting):
            items = list(self._waiting.pop(link).entries.values())
            # One `add` gives all its links the same item, so equal ids mean equal contents.
            groups.setdefault(tuple(map(id, items)), (items, []))[1].append(link)
        for items, links in groups.values():
            by_hops: dict[int, list[bytes]] = {}
            for _, hops, text in items:
                by_hops.setdefault(hops, []).append(text)
            for hops, entries in by_hops.items():
                yield PushBatch(tuple(links), hops, tuple(entries))
