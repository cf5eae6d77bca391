"""Queues the writes of local clients for the node, and limits how many can be pending.

Large batches of writes are committed one at a time, and pause while a connection is congested.
Otherwise, one commit could overflow the queue of a connection or a watcher, and an import would
produce data faster than the peers can receive it. The next batch can start as soon as the previous
one is committed, so several batches can wait for replication at the same time.

Large single writes have a queue of their own, and are committed a few at a time. A small write or a
batch therefore never waits for a whole burst of them.

Writes of the same key keep their order. Each key has a line of the writes that are waiting to be
submitted, and a write waits until it is first in the lines of all its keys. This can't deadlock,
because the lines and the queues of large writes are all in order of arrival.
"""

import asyncio
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from itertools import count
from typing import Final

import msgspec

from gossip.core.errors import WriteRefused, WriteUnanswered, WriteUnconfirmed
from gossip.core.limits import Limits
from gossip.core.machine.effects import Reply
from gossip.core.machine.events import Copies, KeyWrite, RequestId, WriteRequested, batch_size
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

Large single writes count too, as do small writes that wait for an earlier write of their key.
Further writes of these kinds are rejected as `overloaded`.
"""
MAX_SUBMITTED_BYTES: Final = 128 * 1_048_576
"""The limit in bytes for all writes that were submitted to the node and have no reply yet.

It is high enough to leave room for small writes while large batches are pending.
"""
BATCH_DELAY: Final = 0.5
"""The longest time, in seconds, that a maximum-size batch waits for congestion to clear.

The wait is limited so that a frozen peer can't stop an import.
"""
_POLL_INTERVAL: Final = 0.005
_LIMITS: Final = Limits()


class Written[T](msgspec.Struct, frozen=True, array_like=True):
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
        self._lines = defaultdict[str, OrderedDict[asyncio.Event, None]](OrderedDict)
        """For each key, the events that wake its waiting writes, oldest first.

        A line is an `OrderedDict`, so that a cancelled write can leave it in constant time.
        """
        self._commits: dict[RequestId, asyncio.Future[None]] = {}
        """A future to await the commit of each request that `_write_in_turn` has submitted."""
        self._large_bytes = 0
        """The total size in bytes of the writes in `_write_in_turn`, as estimated by `_weight`."""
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
            small = len(writes[0].raw or b"") <= SMALL_VALUE
        else:
            small = len(writes) <= SMALL_KEYS and batch_size(writes) <= _LIMITS.value
        if small and not (self._lines and any(each.key in self._lines for each in writes)):
            reply = await self._replies[self._submit_batch(writes, wanted)]
        else:
            reply = await self._write_in_turn(writes, wanted, small=small)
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
                detail = (
                    "the write is stored, but the node stopped before its copies were confirmed"
                )
                reply.set_exception(WriteUnconfirmed(1, detail))
            elif request in self.committing:
                reply.set_exception(WriteUnanswered("the node is stopping"))
            else:
                reply.set_exception(WriteRefused("stopping", "the node is stopping"))
        self._replies.clear()

    async def _write_in_turn(
        self, writes: Sequence[KeyWrite | Entry], copies: Copies, *, small: bool
    ) -> Reply:
        """Submit a write after the earlier writes of its keys, and return the node's reply.

        A large write also needs the lock or a slot, its `gate`, which it holds until its commit.
        """
        if not self._open or self._large_bytes >= LARGE_WAITING * _LIMITS.batch_bytes:
            raise self._refusal()
        weight, keys, turn = _weight(writes), {each.key for each in writes}, asyncio.Event()
        for key in keys:
            self._lines[key][turn] = None
        self._large_bytes += weight
        is_batch = not small and len(writes) > 1
        gate = nullcontext() if small else self._large_lock if is_batch else self._large_value_slots
        try:
            # Queue for the gate first. Otherwise, each write of a busy key would join that queue
            # only after the previous one had left it, and wait for many writes that came later.
            # The price is that large values that wait for a batch of their key occupy slots. If
            # they occupy all of them, the large values of other keys wait for that batch too.
            async with gate:
                for key in keys:
                    while next(iter(self._lines[key])) is not turn:
                        turn.clear()
                        await turn.wait()
                if is_batch:
                    await self._let_links_drain(BATCH_DELAY * weight / _LIMITS.batch_bytes)
                request = self._submit_batch(writes, copies)
                self._leave_lines(keys, turn)
                reply = await self._commit(request)
            return await reply
        finally:
            self._leave_lines(keys, turn)
            self._large_bytes -= weight

    def _leave_lines(self, keys: set[str], turn: asyncio.Event) -> None:
        """Remove a write from the lines of its keys, and wake the first write of each line.

        This empties `keys`, so a second call does nothing.
        """
        while keys:
            line = self._lines[key := keys.pop()]
            del line[turn]
            if line:
                next(iter(line)).set()
            else:
                del self._lines[key]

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
        full = len(self._replies) >= self._max_pending or self._submitted >= MAX_SUBMITTED_BYTES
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
            await asyncio.sleep(_POLL_INTERVAL)


def _weight(writes: Sequence[KeyWrite | Entry]) -> int:
    """Return the size of a batch for flow control, in bytes.

    This is the greater of its actual size and a fixed cost per key. For example, a batch with the
    maximum number of keys counts as a maximum-size batch, however small its values are.
    """
    return max(batch_size(writes), len(writes) * _LIMITS.batch_bytes // _LIMITS.batch_keys)
