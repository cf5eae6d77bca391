"""A single subscription: the filter and the bounded queue of a watcher or a listener.

A watcher subscribes to changes of keys and members, and a listener subscribes to messages.
`WatchRefused` is raised if a subscription can't begin, and `WatchEnded` when it is over.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from enum import StrEnum
from typing import Any, Final, Protocol, Self

import msgspec

from gossip.core.errors import ErrorWithReason, GossipError
from gossip.core.machine.effects import NoticeKind
from gossip.core.replica.entries import Entry

MAX_QUEUED_BYTES: Final = 4 * 1_048_576
"""The queue limit of one watcher, in bytes.

All changes of a batch of writes arrive together, so this leaves room for two or three of the
largest batches. `gossip.runtime.streams.watchers` limits the total for all watchers.
"""
BATCH: Final = 65_536
"""The approximate size limit in bytes for one `batch` result, so that it is quick to process."""
FEW: Final = 8
"""The most queued items that a reader can take without being throttled by `wait_for_turn`."""
ITEM_OVERHEAD: Final = 350
"""The memory overhead of a change and its entry in bytes, excluding the key and the value."""
TAG_OVERHEAD: Final = 120
"""The memory overhead of a tag in bytes: two string objects and a dictionary slot."""


class ChangeKind(StrEnum):
    """The type of a `Change`. Each kind is also a string, such as `"data_set"`."""

    DATA_SET = "data_set"
    """A key was written."""
    DATA_DELETED = "data_deleted"
    """A key was deleted or has expired."""
    PEER_JOINED = NoticeKind.PEER_JOINED.value
    """A member joined the cluster, or returned after being lost or inactive."""
    PEER_SUSPECTED = NoticeKind.PEER_SUSPECTED.value
    """A member stopped responding. This is the first sign of a crash."""
    PEER_REFUTED = NoticeKind.PEER_REFUTED.value
    """A suspected member responded again."""
    PEER_LEFT = NoticeKind.PEER_LEFT.value
    """A member shut down cleanly or was forgotten."""
    PEER_REMOVED = NoticeKind.PEER_REMOVED.value
    """A member is now `"lost"`, normally after being suspected for `GOSSIP_CLEANUP_TIMEOUT`."""
    PEER_UPDATED = NoticeKind.PEER_UPDATED.value
    """The tags of a member or of the local node changed."""


class Change(msgspec.Struct, frozen=True, weakref=True):
    """A change to a key or a member, as reported by `watch`."""

    id: str
    """An identifier that you can pass to `watch` as `after`, to resume after this change."""
    kind: ChangeKind
    """What happened."""
    subject: str
    """The key that changed, or the node ID of the member that changed."""
    entry: Entry | None = None
    """The key's new `Entry`, which is a tombstone after a delete. It is `None` for a member."""
    detail: str = ""
    """A description of a member's change for people to read, which may be empty."""
    tags: dict[str, str] | None = None
    """All of the member's tags after the change, or `None` if a key changed."""

    @property
    def key(self) -> str | None:
        """The key that changed, or `None` if a member changed."""
        return None if self.entry is None else self.subject

    @property
    def size(self) -> int:
        """The approximate memory use, in bytes."""
        value = 0 if self.entry is None or self.entry.raw is None else len(self.entry.raw)
        size = ITEM_OVERHEAD + len(self.subject) + len(self.detail) + value
        if self.tags:
            size += sum(TAG_OVERHEAD + len(name) + len(text) for name, text in self.tags.items())
        return size


class ChangeFilter(msgspec.Struct, frozen=True):
    """A filter that selects the changes that a watcher receives."""

    kinds: frozenset[ChangeKind] = frozenset(ChangeKind)
    prefix: str = ""
    """Select only keys with this prefix. This doesn't affect changes to members."""
    internal: bool = False
    """Whether the watcher belongs to gossipnode itself rather than to the application.

    Internal watchers have a separate limit, and are left out of `WatchCounts`.
    """
    key: str | None = None
    """If set, select only this key. This doesn't affect changes to members."""

    def covers(self, change: Change, /) -> bool:
        if change.kind not in self.kinds:
            return False
        subject = change.subject
        return change.entry is None or (
            self.key in {None, subject} and subject.startswith(self.prefix)
        )


class WatchRefused(GossipError):
    """The node already has too many watchers or listeners, or is shutting down."""


class WatchEnded(ErrorWithReason):
    """A watch or listener has ended, so you may have missed changes or messages.

    In the Python API, the `reason` attribute is one of the following:

    - `"slow"`: Your code fell too far behind.
    - `"lost"`: This process lost its connection to the process that runs the node.
    - `"stopping"`: The node or this process is shutting down.
    - `"over"`: The `wait` time has passed.

    For the last two reasons, a loop ends normally, and only `Subscription.batch` raises the
    exception.
    """


class SubscriptionItem(Protocol):
    """What a `Subscription` queues: a change, or a message."""

    @property
    def key(self) -> str | None:
        """The key or topic that filters match against, or None if the item has neither."""

    @property
    def size(self) -> int:
        """The approximate memory use, in bytes."""


class Filter(Protocol):
    """A filter that selects the items for a subscription, such as `ChangeFilter` or `Topics`."""

    @property
    def prefix(self) -> str: ...
    @property
    def key(self) -> str | None: ...
    @property
    def internal(self) -> bool: ...
    def covers(self, item: Any, /) -> bool: ...


class Subscription[T: SubscriptionItem]:
    """An async iterator that delivers changes or messages to one reader, in order.

    You get a subscription from `watch`, `alisten` or `aask`. Iteration ends when the node shuts
    down or the `wait` time has passed. If the subscription ends for any other reason, such as too
    many unread items, iteration raises `WatchEnded`.
    """

    def __init__(
        self,
        interest: Filter,
        leave: Callable[[Any], None],
        *,
        reader: asyncio.AbstractEventLoop,
        bound: int,
        missed: list[T] | None = None,
    ) -> None:
        """Create a subscription that can queue up to `bound` bytes for its reader.

        `put` adds items in the node's event loop. The reader removes them in the loop `reader`,
        which may run in another thread. To avoid a lock, each side updates its own byte counter.
        """
        self.interest = interest
        self.turn: Callable[[], Awaitable[None]] | None = None
        """A function that a reader awaits before it takes many items, to let other tasks run."""
        self._bound = bound
        self._leave = leave
        self._reader_loop = reader
        self._node_loop = asyncio.get_running_loop()
        self._queue = deque(missed or ())
        self._bytes_put = sum(change.size for change in self._queue)
        self._bytes_taken = 0
        self._put_at_sweep = 0
        self._ended: WatchEnded | None = None
        self._wakeup = asyncio.Event()
        self._alarm: asyncio.TimerHandle | None = None
        """A timer that wakes the reader at or before its deadline.

        Consecutive waits reuse it, because creating a timer for each would be slow.
        """
        self._batch: deque[T] = deque()

    def put(self, change: T, size: int = 0) -> bool:
        """Queue an item. If the queue overflows, end the subscription and return False.

        Pass `size` if you already know the item's size, to avoid computing it again.
        """
        if self._ended is not None:
            # The subscription has ended, and may have lost items. Discard this one, so that the
            # reader never sees an item after a gap.
            return True
        self._bytes_put += size or change.size
        if self._bytes_put - self._bytes_taken > self._bound:
            return self._drop_as_slow()
        self._queue.append(change)
        # Wake the reader only if the queue was empty. Otherwise, it finds this item when it takes
        # the earlier ones.
        if len(self._queue) == 1:
            self._wake()
        return True

    @property
    def unread(self) -> int:
        """The size in bytes of the items that the reader hasn't taken yet."""
        return self._bytes_put - self._bytes_taken

    def sweep(self, *, strict: bool) -> bool:
        """End the subscription and return False if its reader has stalled. Otherwise, return True.

        A reader has stalled if it still hasn't read an item that was waiting at the previous
        `sweep`. If `strict` is False, skip the check, and only note which items are waiting now.
        """
        if strict and self._bytes_taken < self._put_at_sweep:
            return self._drop_as_slow()
        self._put_at_sweep = self._bytes_put
        return True

    def _drop_as_slow(self) -> bool:
        self._queue.clear()
        self.end(WatchEnded("slow", "the reader was too slow, and has missed events"))
        return False

    def end(self, ended: WatchEnded) -> None:
        """End the subscription. Queued items are still delivered.

        If the subscription has already ended, it keeps its original reason for ending.
        """
        self._ended = self._ended or ended
        self._wake()

    @property
    def has_changes(self) -> bool:
        """Whether any items are queued for the reader."""
        return bool(self._queue)

    @property
    def has_ended(self) -> bool:
        """Whether the subscription has ended, so that `batch` raises once the queue is empty."""
        return self._ended is not None

    async def batch(self, deadline: float | None = None) -> list[T]:
        """Wait for the next items, and return them together, usually up to about 64 KiB.

        Args:
            deadline: When to stop waiting, on the clock of the running event loop (`loop.time()`).
                By default there is no limit.

        Returns:
            A list of changes or messages, which is empty if none arrived before `deadline`.

        Raises:
            WatchEnded: If the subscription has ended and no items are left.
        """
        while True:
            if len(self._queue) > FEW:
                await self.wait_for_turn()
            # Read `_ended` before checking the queue, because `put` and `end` may run in another
            # thread. If the subscription has ended, all its items are then already in the queue.
            ended = self._ended
            if self._queue and (changes := self._take()):
                return changes
            if ended is not None:
                raise ended
            if deadline is not None and (self._alarm is None or deadline < self._alarm.when()):
                if deadline <= self._reader_loop.time():
                    return []
                self._cancel_alarm()
                self._alarm = self._reader_loop.call_at(deadline, self._on_alarm)
            # Clearing the event can't lose a wakeup. Other threads set it through this event loop,
            # which can't run their callback until the `await` below.
            self._wakeup.clear()
            await self._wakeup.wait()

    async def wait_for_turn(self) -> None:
        """Take turns if many readers share the node's event loop. Call this before lengthy work."""
        if self.turn is not None and self._reader_loop is self._node_loop:
            await self.turn()

    def close(self) -> None:
        """Stop watching. Call it in the event loop of the reader, any number of times."""
        self._cancel_alarm()
        if asyncio.get_running_loop() is self._node_loop:
            self._leave(self)
            return
        # Ignore the error if the node's event loop has closed. There is then no need to
        # unsubscribe.
        with suppress(RuntimeError):
            self._node_loop.call_soon_threadsafe(self._leave, self)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if not self._batch:
            try:
                self._batch.extend(await self.batch())
            except WatchEnded as ended:
                if ended.reason in {"stopping", "over"}:
                    raise StopAsyncIteration from None
                raise
        return self._batch.popleft()

    def _take(self) -> list[T]:
        taken: list[T] = []
        if self._reader_loop is self._node_loop and self._bytes_put - self._bytes_taken <= BATCH:
            # Fast path: the whole queue fits into one batch, so don't add up the item sizes.
            taken += self._queue
            self._queue.clear()
            self._bytes_taken = self._bytes_put
            return taken
        size = 0
        # Stop when the queue is empty. Checking its length first wouldn't be safe, because the
        # node's thread may clear the queue at any time to drop a slow reader.
        with suppress(IndexError):
            while size < BATCH:
                change = self._queue.popleft()
                size += change.size
                taken.append(change)
        self._bytes_taken += size
        return taken

    def _wake(self) -> None:
        if self._reader_loop is self._node_loop:
            self._wakeup.set()
            return
        # Ignore a reader whose event loop has closed. It is dropped when its queue overflows.
        with suppress(RuntimeError):
            self._reader_loop.call_soon_threadsafe(self._wakeup.set)

    def _on_alarm(self) -> None:
        self._alarm = None
        self._wakeup.set()

    def _cancel_alarm(self) -> None:
        if self._alarm is not None:
            self._alarm.cancel()


class Watch(Subscription[Change]):
    """The async iterator of `Change` objects that `watch` provides.

    Attributes:
        start: The ID of the position at which this watch started. To resume before you have
            received any change, pass it to `watch` as `after`.
        resumed: Whether the watch continues exactly from the `after` that you passed. If it is
            `False`, you may have missed changes.
    """

    def __init__(
        self,
        interest: ChangeFilter,
        start: str,
        leave: Callable[[Watch], None],
        *,
        reader: asyncio.AbstractEventLoop,
        missed: list[Change] | None = None,
    ) -> None:
        super().__init__(interest, leave, reader=reader, bound=MAX_QUEUED_BYTES, missed=missed)
        self.start = start
        """The ID to pass to `watch` as `after`, to resume from where this watch started."""
        self.resumed = missed is not None
        """Whether the watch continues from the requested ID without missing any changes."""
