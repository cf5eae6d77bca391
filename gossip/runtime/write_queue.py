"""Queues the writes of local clients for the node, and limits how many can be pending.

Large batches of writes are committed one at a time, and pause while a connection is congested.
Otherwise, one commit could overflow the queue of a connection or a watcher, and an import would
produce data faster than the peers can receive it. The next batch can start as soon as the previous
one is committed, so several batches can wait for replication at the same time.

Large single writes have a queue of their own, and are committed a few at a time. A small write or a
batch therefore never waits for a whole burst of them.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from itertools import count
from typing import Final, Generic, TypeVar

import msgspec

from gossip.core.effects import Reply
from gossip.core.errors import WriteRefused, WriteUnanswered, WriteUnconfirmed
from gossip.core.events import (
    Copies,
    KeyWrite,
    RequestId,
    WriteRequested,
    batch_size,
)
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry

SMALL_KEYS: Final = 50
"""The most keys that a batch can have and still count as small.

Small batches skip the lock that serializes large ones. A batch of several keys also counts as large
if its total size exceeds the limit for a single value.
"""
SMALL_VALUE: Final = 16_384
"""The most bytes that the value of a single write can have and still count as small."""
LARGE_VALUES_AT_ONCE: Final = 8
"""How many large single writes can share a commit. Together, they equal one maximum-size batch."""
LARGE_WAITING: Final = 100
"""The limit on the total size of pending large batches, as a multiple of the maximum batch size.

Large single writes count too. Further large writes and batches are rejected as `overloaded`.
"""
SUBMITTED: Final = 128 * 1_048_576
"""The limit in bytes for all writes that were submitted to the node and have no reply yet.

It is high enough to leave room for small writes while large batches are pending.
"""
PAUSE: Final = 0.5
"""The longest time, in seconds, that a maximum-size batch waits for congestion to clear.

The wait is limited so that a frozen peer can't stop an import.
"""
_POLL: Final = 0.005
_LIMITS: Final = Limits()

T = TypeVar("T")


class Written(msgspec.Struct, Generic[T], frozen=True, array_like=True):
    """The result of a write, together with the number of nodes that stored it.

    The HTTP API uses this class. Functions such as `set` return only the result.
    """

    result: T
    """What the write returned, such as the new `Entry`."""
    copies: int | None = None
    """The number of nodes that stored the write.

    It is `None` if the caller didn't pass `copies` and the node's default is 1.
    """


_PendingReply = asyncio.Future[Reply]


class WriteQueue:
    """Submits batches of writes to the node, and returns the node's replies to the callers.

    `submit` passes a batch to the node, and at most `max_pending` batches can be waiting for a
    reply. `refused` is called with the reason when the node rejects a write, or when too many
    writes are pending. `copies` is the default number of nodes that must store a write.
    """

    def __init__(
        self,
        submit: Callable[[WriteRequested], None],
        refused: Callable[[str], None],
        congested: Callable[[], bool],
        max_pending: int,
        copies: Copies = 1,
    ) -> None:
        self.copies = copies
        self._submit = submit
        self._refused = refused
        self._congested = congested
        self._max_pending = max_pending
        self._replies: dict[RequestId, _PendingReply] = {}
        self._sizes: dict[RequestId, int] = {}
        self._submitted = 0
        """The total size in bytes of the writes that the node hasn't replied to yet.

        This includes writes whose callers were cancelled.
        """
        self._request_ids = count(1)
        self._large_lock = asyncio.Lock()
        self._large_value_slots = asyncio.Semaphore(LARGE_VALUES_AT_ONCE)
        self._queued = Counter[str]()
        """The keys of the writes that hold one of those slots or wait for one."""
        self._locked = Counter[str]()
        """The keys of the writes that hold the lock or wait for it."""
        self._commits: dict[RequestId, asyncio.Future[None]] = {}
        """A future to await the commit of each request that holds the lock or one of the slots."""
        self._large_bytes = 0
        """The total size in bytes of all pending large batches, as estimated by `_weight`."""
        self._open = True
        self.committing: set[RequestId] = set()
        """The pending requests that were passed to the journal, and so may already be on disk."""
        self._awaiting_copies: set[RequestId] = set()
        """The requests that are committed locally, and are waiting for peers to store them."""

    def __len__(self) -> int:
        return len(self._replies)

    async def write(
        self, writes: Sequence[KeyWrite | Entry], copies: Copies | None = None
    ) -> Written[tuple[Entry, ...]]:
        """Submit a batch of writes, and return the entries that the node wrote.

        Raises `WriteRefused` or `WriteUnconfirmed`, or `WriteUnanswered` if the node stops while
        the journal is committing the batch. If the caller is cancelled, the batch may still be
        written.
        """
        wanted = self.copies if copies is None else copies
        if len(writes) == 1:
            small = len(writes[0].value or b"") <= SMALL_VALUE
        else:
            small = len(writes) <= SMALL_KEYS and batch_size(writes) <= _LIMITS.value
        # A write queues behind the earlier writes of its keys, to keep their order.
        if small and not (_overlap(self._queued, writes) or _overlap(self._locked, writes)):
            reply = await self._replies[self._submit_batch(writes, wanted)]
        else:
            reply = await self._write_large(writes, wanted, alone=not small and len(writes) > 1)
        return Written(reply.entries, None if copies is None and wanted == 1 else reply.copies)

    def committed(self, requests: Iterable[RequestId]) -> None:
        """Record that these requests are committed, so that the next large batch can start.

        A committed request that has no reply yet is waiting for peers to store it.
        """
        for request in requests:
            if request in self._replies:
                self._awaiting_copies.add(request)
                if request in self._commits:
                    self._commits[request].set_result(None)

    def reply(self, effect: Reply) -> None:
        """Pass the node's reply to the writer that waits for it."""
        self.committing.discard(effect.request)
        self._awaiting_copies.discard(effect.request)
        self._submitted -= self._sizes.pop(effect.request)
        reply = self._replies.pop(effect.request)
        if reply.done():  # the writer was cancelled
            return
        if effect.refused is not None:
            self._refused(effect.refused)
            reply.set_exception(WriteRefused(effect.refused, effect.detail, effect.key))
        elif effect.confirmed:
            reply.set_result(effect)
        else:
            reply.set_exception(WriteUnconfirmed(effect.copies, effect.detail))

    async def settle(self, within: float) -> None:
        """Refuse new writes, and wait up to `within` seconds for the pending ones."""
        self._open = False
        if self._replies:
            await asyncio.wait(self._replies.values(), timeout=within)

    def fail_pending(self) -> None:
        """Fail all pending writes because the node is stopping.

        The exception depends on how far each write got. A write that has reached the journal may
        still succeed, because the journal commits its queue when it closes.
        """
        self._open = False
        for request, reply in self._replies.items():
            if reply.done():
                continue
            if request in self._awaiting_copies:
                detail = "the write is made, but the node stopped before it had counted the copies"
                reply.set_exception(WriteUnconfirmed(1, detail))
            elif request in self.committing:
                reply.set_exception(WriteUnanswered("the node is stopping"))
            else:
                reply.set_exception(WriteRefused("stopping", "the node is stopping"))
        self._replies.clear()

    async def _write_large(
        self, writes: Sequence[KeyWrite | Entry], copies: Copies, *, alone: bool
    ) -> Reply:
        if not self._open or self._large_bytes >= LARGE_WAITING * _LIMITS.batch_bytes:
            raise self._refusal()
        weight = _weight(writes)
        self._large_bytes += weight
        try:
            if not alone and _overlap(self._locked, writes):
                # Let the earlier batches of these keys go first.
                async with _turn(self._large_lock, self._locked, writes):
                    pass
            gate = self._large_lock if alone else self._large_value_slots
            async with _turn(gate, self._locked if alone else self._queued, writes):
                if alone:
                    await self._let_links_drain(PAUSE * weight / _LIMITS.batch_bytes)
                    if _overlap(self._queued, writes):
                        # Let the earlier single writes of these keys go first.
                        async with self._large_value_slots:
                            pass
                reply = await self._commit(self._submit_batch(writes, copies))
            return await reply
        finally:
            self._large_bytes -= weight

    async def _commit(self, request: RequestId) -> _PendingReply:
        """Wait until the batch is committed or has a reply, and return the future for its reply."""
        reply = self._replies[request]
        committed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._commits[request] = committed
        try:
            await asyncio.wait((reply, committed), return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            reply.cancel()
            raise
        finally:
            del self._commits[request]
        return reply

    def _submit_batch(self, writes: Sequence[KeyWrite | Entry], copies: Copies) -> RequestId:
        full = len(self._replies) >= self._max_pending or self._submitted >= SUBMITTED
        if full or not self._open:
            raise self._refusal()
        request = RequestId(next(self._request_ids))
        self._sizes[request] = size = batch_size(writes)
        self._submitted += size
        self._replies[request] = asyncio.get_running_loop().create_future()
        self._submit(WriteRequested(request, tuple(writes), copies))
        return request

    def _refusal(self) -> WriteRefused:
        """Return the error for a write that can't be queued, and count it if the queue is full."""
        if not self._open:
            return WriteRefused("stopping", "the node is stopping")
        self._refused("overloaded")
        return WriteRefused("overloaded", "too many writes are under way")

    async def _let_links_drain(self, within: float) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + within
        while self._open and self._congested() and loop.time() < deadline:  # noqa: ASYNC110  # there is no event to wait for
            await asyncio.sleep(_POLL)


@asynccontextmanager
async def _turn(
    gate: asyncio.Lock | asyncio.Semaphore, keys: Counter[str], writes: Sequence[KeyWrite | Entry]
) -> AsyncIterator[None]:
    """Acquire `gate`, and count the writes in `keys` while they wait for it or hold it."""
    keys.update(each.key for each in writes)
    try:
        async with gate:
            yield
    finally:
        if len(keys) <= len(writes) == keys.total():
            # Nothing else is counted, which is usual for a batch.
            keys.clear()
        else:
            for each in writes:
                keys[each.key] -= 1
                if not keys[each.key]:
                    keys.pop(each.key)


def _overlap(keys: Counter[str], writes: Sequence[KeyWrite | Entry]) -> bool:
    return bool(keys) and any(each.key in keys for each in writes)


def _weight(writes: Sequence[KeyWrite | Entry]) -> int:
    """Return the size of a batch for flow control, in bytes.

    This is the greater of its actual size and a fixed cost per key. For example, a batch with the
    maximum number of keys counts as a maximum-size batch, however small its values are.
    """
    return max(batch_size(writes), len(writes) * _LIMITS.batch_bytes // _LIMITS.batch_keys)
