"""The subscriptions of one process: limits on their number and memory, and an index by prefix.

Watchers share the changes that wait for them, so a bound for each says little about their sum. The
sum has its own rule: a sweep comes after every `HELD / 2` bytes of changes. If more than that is
unread, it drops each watcher that still has not read what waited for it at the previous sweep.

The listeners to messages are a second set with the same rules.
"""

import asyncio
import resource
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final, Generic, NamedTuple

import msgspec

from gossip.runtime.watch import Filter, Subscription, T, WatchRefused
from gossip.utils.log import ThrottledWarnings, get_logger

WATCHERS: Final = 1_024
"""Maximum number of watchers: a thousand services, and some status pages."""
INTERNAL: Final = 64
"""Maximum number of internal watchers, which come on top: one for each process."""
DESCRIPTORS: Final = 4
"""The process needs this many file descriptors for each watcher. A watcher of a web process takes
two, and the other half is left to peers, clients and files."""
HELD: Final = 64 * 1_048_576
"""Bytes of changes that may wait for all readers together."""
AT_ONCE: Final = 16
"""Readers that take a large batch in one iteration of the event loop."""

_log = get_logger()


class WatchCounts(msgspec.Struct, frozen=True):
    """Statistics about watches or listeners, from `watch_counts` or `listener_counts`."""

    watching: int
    """The number that are open now."""
    refused: int
    """The number that were rejected since the node started, because too many were open."""
    dropped: int
    """The number that were ended since the node started, because their reader was too slow."""


class ReaderKind(NamedTuple):
    """A kind of reader: its name in logs and refusals, and its `DESCRIPTORS`."""

    name: str
    descriptors: int


OF_CHANGES: Final = ReaderKind("watcher", DESCRIPTORS)


class Watchers(Generic[T]):
    """A set of watches in one event loop. It calls `leave` for a watch that it drops."""

    def __init__(
        self,
        leave: Callable[[Subscription[T]], None],
        held: int = HELD,
        kind: ReaderKind = OF_CHANGES,
    ) -> None:
        self._kind = kind
        self._leave = leave
        self._between_sweeps = held // 2
        self._bytes_since_sweep = 0
        self._all: dict[Subscription[T], None] = {}
        self._by_prefix: dict[str, dict[Filter, dict[Subscription[T], None]]] = {}
        """By the prefix of their keys, so that a change costs only its own watchers."""
        self._lengths: Counter[int] = Counter()
        """How many watchers have a prefix of each length."""
        self._internal = 0
        self._refused = 0
        self._dropped = 0
        self._slots = asyncio.Semaphore(AT_ONCE)
        self._warnings = ThrottledWarnings()

    def __iter__(self) -> Iterator[Subscription[T]]:
        return iter(tuple(self._all))

    def __len__(self) -> int:
        return len(self._all)

    @property
    def counts(self) -> WatchCounts:
        """The present counts. Any thread may read them."""
        return WatchCounts(len(self._all) - self._internal, self._refused, self._dropped)

    def admit(self, interest: Filter, beginning: int = 0) -> None:
        """Raise `WatchRefused` if there is no room. `beginning` counts watches not yet added."""
        limit = INTERNAL if interest.internal else _max_watchers(self._kind.descriptors)
        if (self._internal if interest.internal else self.counts.watching + beginning) < limit:
            return
        remedy = "use another node"
        if not interest.internal and limit < WATCHERS:
            remedy = f"raise its `ulimit -n` to {WATCHERS * self._kind.descriptors}"
        name = self._kind.name
        refusal = WatchRefused(f"this node has as many {name}s as it can, {limit}: {remedy}")
        self.count_refusal(interest, refusal)
        raise refusal

    def count_refusal(self, interest: Filter, refusal: WatchRefused) -> None:
        if not interest.internal:
            self._refused += 1
        self._warnings.warn(f"{self._kind.name}s_refused", detail=str(refusal))

    def add(self, watch: Subscription[T]) -> None:
        interest, prefix = watch.interest, _prefix_of(watch.interest)
        watch.turn = self._throttle
        self._all[watch] = None
        self._by_prefix.setdefault(prefix, {}).setdefault(interest, {})[watch] = None
        self._lengths[len(prefix)] += 1
        self._internal += interest.internal

    def remove(self, watch: Subscription[T]) -> bool:
        """Remove a watch, and return whether it was there."""
        if watch not in self._all:
            return False
        interest, prefix = watch.interest, _prefix_of(watch.interest)
        del self._all[watch]
        interests = self._by_prefix[prefix]
        del interests[interest][watch]
        if not interests[interest]:
            del interests[interest]
        if not interests:
            del self._by_prefix[prefix]
        self._lengths -= Counter([len(prefix)])
        self._internal -= interest.internal
        return True

    def send(self, change: T) -> None:
        """Queue a change for all watchers whose filter covers it."""
        matching: list[Subscription[T]] = []
        for prefix in self._prefixes_of(change):
            for interest, watches in self._by_prefix.get(prefix, {}).items():
                if interest.covers(change):
                    matching += watches
        size = change.size
        for watch in matching:
            if not watch.put(change, size):
                self.drop(watch)
        # Also if nobody wants it: a watcher that resumes may.
        self.count_change(change)

    def count_change(self, change: T) -> None:
        """Count the memory of a change, once for all its watchers."""
        self._bytes_since_sweep += change.size
        if self._bytes_since_sweep >= self._between_sweeps:
            self._bytes_since_sweep = 0
            crowded = sum(watch.unread for watch in self) > self._between_sweeps
            for watch in self:
                if not watch.sweep(strict=crowded):
                    self.drop(watch)

    def drop(self, watch: Subscription[T]) -> None:
        """Count and remove a watch that has ended as too slow."""
        if not watch.interest.internal:
            self._dropped += 1
            _log.info(f"{self._kind.name}_dropped", reason="slow")
        self._leave(watch)

    async def _throttle(self) -> None:
        """Keep a thousand readers with much to send from blocking the event loop together."""
        if len(self._all) > AT_ONCE:
            async with self._slots:
                await asyncio.sleep(0)

    def _prefixes_of(self, change: T) -> list[str]:
        if (key := change.key) is None:
            return list(self._by_prefix)
        return [key[:length] for length in self._lengths if length <= len(key)]


def _prefix_of(interest: Filter) -> str:
    return interest.key or interest.prefix


def _max_watchers(each: int) -> int:
    descriptors, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if descriptors == resource.RLIM_INFINITY:
        return WATCHERS
    return min(WATCHERS, descriptors // each)
