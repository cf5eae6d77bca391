"""One subscription: the filter and the bounded queue of a watcher or a listener.

WatchRefused   the watch did not begin: there are too many, or the node does not serve
WatchEnded     the watch is over: `slow`, the reader lagged too far behind; `lost`, the web process
               lost the worker; `stopping`; or `over`, its time has passed
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from enum import StrEnum
from typing import Any, Final, Generic, Protocol, Self, TypeVar

import msgspec

from gossip.core.effects import NoticeKind
from gossip.core.errors import GossipError
from gossip.core.replica.entries import Entry

QUEUED: Final = 4 * 1_048_576
"""Bytes that may wait for one reader: room for two or three of the largest batches of writes, each
of which arrives at once. `gossip.runtime.watchers` bounds the sum."""
BATCH: Final = 65_536
"""Bytes after which a reader gets its batch, so that no step takes long."""
FEW: Final = 8
"""Changes that a reader may take without first yielding to other readers."""
RECORD: Final = 350
"""Bytes that a change and its entry take without key and value."""
TAG: Final = 120
"""Bytes that a tag takes without name and value: two string objects and a slot."""


class ChangeKind(StrEnum):
    """What a `Change` reports."""

    DATA_SET = "data_set"
    DATA_DELETED = "data_deleted"
    PEER_JOINED = NoticeKind.PEER_JOINED.value
    PEER_SUSPECTED = NoticeKind.PEER_SUSPECTED.value
    PEER_REFUTED = NoticeKind.PEER_REFUTED.value
    PEER_LEFT = NoticeKind.PEER_LEFT.value
    PEER_REMOVED = NoticeKind.PEER_REMOVED.value
    PEER_UPDATED = NoticeKind.PEER_UPDATED.value


class Change(msgspec.Struct, frozen=True, weakref=True):
    """One change of the data or of a member."""

    id: str
    """A watcher can resume after this id: see `gossip.runtime.feed`."""
    kind: ChangeKind
    subject: str
    """The key, or the node id of the member."""
    entry: Entry | None = None
    """The new entry of the key, perhaps a tombstone; None if the change is about a member."""
    detail: str = ""
    """Human-readable details about a member."""
    tags: dict[str, str] | None = None
    """All tags of the member after the change; None if the change is about a key."""

    @property
    def key(self) -> str | None:
        """The key; None if the change is about a member."""
        return None if self.entry is None else self.subject

    @property
    def size(self) -> int:
        """Bytes of memory, roughly."""
        value = 0 if self.entry is None or self.entry.value is None else len(self.entry.value)
        size = RECORD + len(self.subject) + len(self.detail) + value
        if self.tags:
            size += sum(TAG + len(name) + len(text) for name, text in self.tags.items())
        return size


class ChangeFilter(msgspec.Struct, frozen=True):
    """The changes that a watcher wants."""

    kinds: frozenset[ChangeKind] = frozenset(ChangeKind)
    prefix: str = ""
    """The prefix of the keys. It does not filter changes of members."""
    internal: bool = False
    """Whether the node itself watches. Such watchers have their own limit, and are not counted."""
    key: str | None = None
    """The only key of interest. It does not filter changes of members either."""

    def covers(self, change: Change, /) -> bool:
        if change.kind not in self.kinds:
            return False
        subject = change.subject
        return change.entry is None or (
            self.key in {None, subject} and subject.startswith(self.prefix)
        )


class WatchRefused(GossipError):
    """There is no room for another watcher, or the node does not serve."""


class WatchEnded(GossipError):
    """The watch is over; `reason` is `slow`, `lost`, `stopping` or `over`."""

    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason


class SubscriptionItem(Protocol):
    """What a `Subscription` queues: a change, or a message."""

    @property
    def key(self) -> str | None:
        """The text that prefixes select; None if they do not apply."""

    @property
    def size(self) -> int:
        """Bytes of memory, roughly."""


class Filter(Protocol):
    """The items that a reader wants: see `ChangeFilter`."""

    @property
    def prefix(self) -> str: ...
    @property
    def key(self) -> str | None: ...
    @property
    def internal(self) -> bool: ...
    def covers(self, item: Any, /) -> bool: ...


T = TypeVar("T", bound=SubscriptionItem)


class Subscription(Generic[T]):
    """The changes, or messages, for one reader, in order. `bound` bytes of them may wait.

    Iteration ends when the node stops or the time is over; for any other reason it raises
    `WatchEnded`. The feed adds changes in the node's event loop. The reader takes them in its own,
    which may run in another thread, so each side writes fields that the other only reads.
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
        self.interest = interest
        self.turn: Callable[[], Awaitable[None]] | None = None
        """A reader in the node's event loop awaits this before it takes many changes."""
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
        """Wakes the reader at its deadline or before. Waits share it: timers are costly."""
        self._batch: deque[T] = deque()

    def put(self, change: T, size: int = 0) -> bool:
        """Append a change, whose `size` may be known. If too much waits, end and return False."""
        if self._ended is not None:
            # Items may be missing already, so the reader must not get a later one.
            return True
        self._bytes_put += size or change.size
        if self._bytes_put - self._bytes_taken > self._bound:
            return self._drop_as_slow()
        self._queue.append(change)
        # A reader that has yet to take an earlier change finds this one behind it.
        if len(self._queue) == 1:
            self._wake()
        return True

    @property
    def unread(self) -> int:
        """Bytes that wait for the reader."""
        return self._bytes_put - self._bytes_taken

    def sweep(self, *, strict: bool) -> bool:
        """Find a reader that has stalled, and return False if its watch was ended for that.

        With `strict`, a watch ends if one of its changes has waited since the last call.
        """
        if strict and self._bytes_taken < self._put_at_sweep:
            return self._drop_as_slow()
        self._put_at_sweep = self._bytes_put
        return True

    def _drop_as_slow(self) -> bool:
        self._queue.clear()
        self.end(WatchEnded("slow", "the reader was too slow for what happened"))
        return False

    def end(self, ended: WatchEnded) -> None:
        """End the watch, unless it has ended. The reader still gets the changes that wait."""
        self._ended = self._ended or ended
        self._wake()

    @property
    def has_changes(self) -> bool:
        """Whether changes wait, so that `batch` returns at once."""
        return bool(self._queue)

    @property
    def has_ended(self) -> bool:
        """Whether `batch` raises once the changes that wait are taken."""
        return self._ended is not None

    async def batch(self, deadline: float | None = None) -> list[T]:
        """Wait for the next changes and return them, some 64 KiB at most. Raises `WatchEnded`.

        Returns an empty list if none has come by `deadline`, a time of the reader's event loop.
        """
        while True:
            if len(self._queue) > FEW:
                await self.wait_for_turn()
            # Read first, because the feed may run in another thread: what it put before the
            # end is in the queue by now.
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
            # Another thread notifies through the reader's event loop, so not before this waits.
            self._wakeup.clear()
            await self._wakeup.wait()

    async def wait_for_turn(self) -> None:
        """Let other readers of the node's event loop go first, before a large piece of work."""
        if self.turn is not None and self._reader_loop is self._node_loop:
            await self.turn()

    def close(self) -> None:
        """Stop watching. Call it in the event loop of the reader, any number of times."""
        self._cancel_alarm()
        if asyncio.get_running_loop() is self._node_loop:
            self._leave(self)
            return
        # The node's event loop may have ended, and its feed with it.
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
            # The usual case, which spares each reader of a change the sum of its size.
            taken += self._queue
            self._queue.clear()
            self._bytes_taken = self._bytes_put
            return taken
        size = 0
        # The feed may empty the queue of a slow reader right now.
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
        # If the reader's event loop has ended, the watch ends once its queue is full.
        with suppress(RuntimeError):
            self._reader_loop.call_soon_threadsafe(self._wakeup.set)

    def _on_alarm(self) -> None:
        self._alarm = None
        self._wakeup.set()

    def _cancel_alarm(self) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
            self._alarm = None


class Watch(Subscription[Change]):
    """The changes for one reader, in the order in which they happened."""

    def __init__(
        self,
        interest: ChangeFilter,
        start: str,
        leave: Callable[["Watch"], None],
        *,
        reader: asyncio.AbstractEventLoop,
        missed: list[Change] | None = None,
    ) -> None:
        super().__init__(interest, leave, reader=reader, bound=QUEUED, missed=missed)
        self.start = start
        """The id after which the watch begins."""
        self.resumed = missed is not None
        """Whether the watch begins where the reader asked, without a gap."""
