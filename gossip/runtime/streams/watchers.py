"""Tracks the subscriptions of one process, indexes them by prefix, and limits their resource use.

Watchers share the `Change` objects in their queues, so the limit for each queue says little about
total memory use. A separate check, the *sweep*, limits the total. It runs after every
`MAX_HELD_BYTES / 2` bytes of changes. If the queues together hold more than `MAX_HELD_BYTES / 2`
bytes, the sweep drops each watcher that still hasn't read the changes that were in its queue at the
previous sweep.

Message listeners are kept in a second set, with the same rules.
"""

import asyncio
import resource
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import msgspec

from gossip.logs.logger import ThrottledWarnings, get_logger
from gossip.runtime.streams.watch import Filter, Subscription, SubscriptionItem, WatchRefused

WATCHERS: Final = 1_024
"""The maximum number of watchers, enough for a thousand clients and a few status pages."""
MAX_INTERNAL: Final = 64
"""The maximum number of internal watchers, in addition to `WATCHERS`.

For example, gossipnode uses an internal watcher to publish changes on the channel layer (see
`gossip.layer.publisher`).
"""
FILES_PER_WATCHER: Final = 4
"""The process's file descriptor limit is divided by this number to limit the number of watchers.

An HTTP client that watches uses one descriptor, so watchers can use a quarter of all descriptors.
The rest remain for listeners, peers, other clients and files.
"""
MAX_HELD_BYTES: Final = 64 * 1_048_576
"""The approximate limit in bytes for the unread changes of all watchers together."""
MAX_PARALLEL: Final = 16
"""How many subscribers may read a long queue in one iteration of the node's event loop."""

_log = get_logger()


class WatchCounts(msgspec.Struct, frozen=True):
    """Statistics about watches or listeners, from `watch_counts` or `listener_counts`.

    A process that doesn't run the node counts only its own watches or listeners.
    """

    watching: int
    """The number of watches or listeners that are open now."""
    refused: int
    """The number of subscriptions rejected so far, usually because too many were open."""
    dropped: int
    """The number of subscriptions dropped so far, because they were read too slowly."""


class ReaderKind(NamedTuple):
    """A type of subscriber: watcher or listener.

    `name` appears in error messages. The process's file descriptor limit is divided by
    `descriptors` to limit the number of such subscribers.
    """

    name: str
    descriptors: int


OF_CHANGES: Final = ReaderKind("watcher", FILES_PER_WATCHER)


class Watchers[T: SubscriptionItem]:
    """A set of subscriptions in one event loop.

    The `leave` callback is called to remove a subscription whose reader is too slow.
    """

    def __init__(
        self,
        leave: Callable[[Subscription[T]], None],
        held: int = MAX_HELD_BYTES,
        kind: ReaderKind = OF_CHANGES,
    ) -> None:
        self._kind = kind
        self._leave = leave
        self._between_sweeps = held // 2
        self._bytes_since_sweep = 0
        self._all: dict[Subscription[T], None] = {}
        self._by_prefix: dict[str, dict[Filter, dict[Subscription[T], None]]] = {}
        """The watchers, indexed by key prefix so that a change visits only those that may match."""
        self._lengths: Counter[int] = Counter()
        """How many watchers have a prefix of each length."""
        self._internal = 0
        self._refused = 0
        self._dropped = 0
        self._slots = asyncio.Semaphore(MAX_PARALLEL)
        self._warnings = ThrottledWarnings()

    def __iter__(self) -> Iterator[Subscription[T]]:
        return iter(tuple(self._all))

    def __len__(self) -> int:
        return len(self._all)

    @property
    def counts(self) -> WatchCounts:
        """The numbers of open, rejected and dropped subscriptions. Any thread may read them."""
        return WatchCounts(len(self._all) - self._internal, self._refused, self._dropped)

    def admit(self, interest: Filter, beginning: int = 0) -> None:
        """Raise `WatchRefused` if the limit on subscriptions has been reached.

        `beginning` is the number of subscriptions that were admitted but haven't been added yet.
        """
        limit = MAX_INTERNAL if interest.internal else _max_watchers(self._kind.descriptors)
        if (self._internal if interest.internal else self.counts.watching + beginning) < limit:
            return
        remedy = "Use another node"
        if not interest.internal and limit < WATCHERS:
            remedy = f"Raise its `ulimit -n` to {WATCHERS * self._kind.descriptors}"
        name = self._kind.name
        refusal = WatchRefused(f"this node is at its limit of {limit:,} {name}s. {remedy}")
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
        # Count the change's size even if no watcher matched. A client that resumes a watch later
        # may still get this change added to its queue.
        self.count_change(change)

    def count_change(self, change: T) -> None:
        """Add a change's size to a running total, and check for stalled readers at intervals.

        Call this once per change, not once per watcher, because their queues share one object.
        """
        self._bytes_since_sweep += change.size
        if self._bytes_since_sweep >= self._between_sweeps:
            self._bytes_since_sweep = 0
            crowded = sum(watch.unread for watch in self) > self._between_sweeps
            for watch in self:
                if not watch.sweep(strict=crowded):
                    self.drop(watch)

    def drop(self, watch: Subscription[T]) -> None:
        """Remove a subscription whose reader was too slow, and update the statistics."""
        if not watch.interest.internal:
            self._dropped += 1
            _log.info(f"{self._kind.name}_dropped", reason="slow")
        self._leave(watch)

    async def _throttle(self) -> None:
        """Wait for a turn to read, so that many subscribers together don't block the event loop.

        Up to `MAX_PARALLEL` subscribers get a turn in each iteration of the loop.
        """
        if len(self._all) > MAX_PARALLEL:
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
