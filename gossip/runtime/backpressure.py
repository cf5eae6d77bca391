"""Backpressure for local clients: `Writers` limits their writes, and `Senders` their messages.

Large batches of writes are committed one at a time, and pause while a connection is congested.
Otherwise, one commit could overflow the queue of a connection or a watcher, and an import would
produce data faster than the peers can receive it. The next batch can start as soon as the previous
one is committed, so several batches can wait for replication at the same time.

A message is accepted immediately, except in these cases:

- A congested connection blocks its destination.
- An earlier sender is waiting for the same destinations.
- At least `BATCH_BYTES` bytes of messages are already queued for the node.

The node receives all accepted messages as one event, so messages from the same event loop iteration
can share a frame.

If a message can't be accepted, its sender waits, and fails after `SEND_TIMEOUT`. There is one
first-in, first-out queue for each set of destinations, so senders that wait for a slow member
don't hold up the other queues.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Final, Generic, Protocol, TypeVar

import msgspec

from gossip.core.effects import Reply
from gossip.core.errors import GossipError, WriteRefused, WriteUnanswered, WriteUnconfirmed
from gossip.core.events import (
    Copies,
    KeyWrite,
    RequestId,
    SendRequested,
    WriteRequested,
    batch_size,
)
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from gossip.core.user_messages import Outgoing

SMALL_KEYS: Final = 50
"""The most keys that a batch can have and still count as small.

Small batches skip the lock that serializes large ones. A batch of several keys also counts as large
if its total size exceeds the limit for a single value.
"""
LARGE_WAITING: Final = 100
"""The limit on the total size of pending large batches, as a multiple of the maximum batch size.

Further large batches are rejected as `overloaded`.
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

BATCH_BYTES: Final = 65_536
"""Once this many bytes of messages are queued for the node, further senders must wait.

The node needs a few milliseconds to process that amount.
"""
SEND_TIMEOUT: Final = 3.0
"""How long a blocked sender waits before it fails, in seconds.

The value is a guess: longer than the delay of a busy peer, and well below client timeouts.
"""
WAITING: Final = 16 * 1_048_576
"""The maximum total size, in bytes, of the messages that wait for the same destinations.

A `send` call that would exceed it is rejected as `overloaded`.
"""
ALL_WAITING: Final = 2 * WAITING
"""The limit in bytes for all blocked sends together.

It is greater than `WAITING`, so that the queue for one slow member can't use up all the space.
"""
RECORD: Final = 200
"""The approximate memory overhead of a message in bytes, excluding its topic and value."""
CALL: Final = 1_000
"""The approximate memory overhead of a blocked `send` call in bytes, excluding its messages."""

_UNREACHABLE: Final = {
    "unknown": "is not listed",
    "gone": "has left or is lost",
    "unsupported": "runs software that takes no messages",
}
_UNPROVEN: Final = (
    "This node's id does not come from its key, so members refuse its messages:"
    " list all members in GOSSIP_MEMBERS_FILE"
)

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


class Writers:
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
        self._lock_holder: tuple[RequestId, asyncio.Future[None]] | None = None
        """The ID of the large batch that holds `_large_lock`, and a future to await its commit."""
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
        if len(writes) == 1 or (len(writes) <= SMALL_KEYS and batch_size(writes) <= _LIMITS.value):
            reply = await self._replies[self._submit_batch(writes, wanted)]
        else:
            reply = await self._write_large(writes, wanted)
        return Written(reply.entries, None if copies is None and wanted == 1 else reply.copies)

    def committed(self, requests: Iterable[RequestId]) -> None:
        """Record that these requests are committed, so that the next large batch can start.

        A committed request that has no reply yet is waiting for peers to store it.
        """
        for request in requests:
            if request in self._replies:
                self._awaiting_copies.add(request)
                if self._lock_holder is not None and self._lock_holder[0] == request:
                    self._lock_holder[1].set_result(None)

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

    async def _write_large(self, writes: Sequence[KeyWrite | Entry], copies: Copies) -> Reply:
        self._check_capacity(self._large_bytes, LARGE_WAITING * _LIMITS.batch_bytes)
        weight = _weight(writes)
        self._large_bytes += weight
        try:
            async with self._large_lock:
                await self._let_links_drain(PAUSE * weight / _LIMITS.batch_bytes)
                reply = await self._commit(self._submit_batch(writes, copies))
            return await reply
        finally:
            self._large_bytes -= weight

    async def _commit(self, request: RequestId) -> _PendingReply:
        """Wait until the batch is committed or has a reply, and return the future for its reply."""
        reply = self._replies[request]
        committed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._lock_holder = request, committed
        try:
            await asyncio.wait((reply, committed), return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            reply.cancel()
            raise
        finally:
            self._lock_holder = None
        return reply

    def _submit_batch(self, writes: Sequence[KeyWrite | Entry], copies: Copies) -> RequestId:
        self._check_capacity(len(self._replies), self._max_pending)
        self._check_capacity(self._submitted, SUBMITTED)
        request = RequestId(next(self._request_ids))
        self._sizes[request] = size = batch_size(writes)
        self._submitted += size
        self._replies[request] = asyncio.get_running_loop().create_future()
        self._submit(WriteRequested(request, tuple(writes), copies))
        return request

    def _check_capacity(self, waiting: int, limit: int) -> None:
        if not self._open:
            raise WriteRefused("stopping", "the node is stopping")
        if waiting >= limit:
            self._refused("overloaded")
            raise WriteRefused("overloaded", "too many writes are under way")

    async def _let_links_drain(self, within: float) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + within
        while self._open and self._congested() and loop.time() < deadline:  # noqa: ASYNC110  # there is no event to wait for
            await asyncio.sleep(_POLL)


def _weight(writes: Sequence[KeyWrite | Entry]) -> int:
    """Return the size of a batch for flow control, in bytes.

    This is the greater of its actual size and a fixed cost per key. For example, a batch with the
    maximum number of keys counts as a maximum-size batch, however small its values are.
    """
    return max(batch_size(writes), len(writes) * _LIMITS.batch_bytes // _LIMITS.batch_keys)


class SendRefused(GossipError):
    """The node rejected a message. Nothing was sent.

    The `reason` attribute is one of the following:

    - `"unreachable"`: The recipient is unknown, has left, or can't receive messages.
    - `"overloaded"`: Messages are being sent faster than the other nodes accept them.
    - `"unproven"`: The other members can't verify the local node's ID.
    - `"offline"`: The server is showing a backup, and isn't connected to a cluster.
    - `"stopping"`: The node is shutting down.
    """

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(detail or reason)
        self.reason = reason


class RouteStatus(Protocol):
    """The part of `gossip.core.node.Node` that reports reachability and congestion."""

    def unreachable(self, to: str) -> str | None: ...
    @property
    def congested(self) -> bool: ...
    def must_wait(self, to: str) -> bool: ...


class _Queue:
    """The senders that wait for the same destinations."""

    def __init__(self) -> None:
        self.waiters: OrderedDict[asyncio.Future[None], Sequence[Outgoing]] = OrderedDict()
        self.size = 0


class Senders:
    """Collects outgoing messages for the node, and blocks their senders during congestion.

    It calls `announce` when messages become available. The driver then fetches them with `take`.
    """

    def __init__(self, node: RouteStatus, announce: Callable[[], None]) -> None:
        self._node = node
        self._announce = announce
        self._accepted: list[Outgoing] = []
        self._accepted_size = 0
        self._queues: OrderedDict[frozenset[str], _Queue] = OrderedDict()
        """One queue for each set of destinations. A queue moves to the end when it is served."""
        self._waiting_size = 0
        self._open = True
        self.refused = 0
        """The number of `send` calls that were rejected as `overloaded`."""

    def __len__(self) -> int:
        """Return the number of blocked `send` calls."""
        return sum(len(queue.waiters) for queue in self._queues.values())

    async def send(self, messages: Sequence[Outgoing]) -> None:
        """Wait until all these messages are accepted, or raise `SendRefused` and send none."""
        if not self._open:
            raise SendRefused("stopping", "the node is stopping")
        self._check_addressees(messages)
        destinations = frozenset(message.to for message in messages)
        queue = self._queues.get(destinations)
        if not (queue and queue.waiters) and self._has_room(destinations):
            self._accept(messages)
        else:
            await self._wait(destinations, messages)

    def take(self) -> SendRequested:
        """Remove the accepted messages, and return them as an event."""
        event = SendRequested(tuple(self._accepted))
        self._accepted.clear()
        self._accepted_size = 0
        return event

    def admit(self) -> None:
        """Unblock waiting senders while there is room. Call this after the node handles events."""
        for destinations, queue in list(self._queues.items()):
            while queue.waiters and self._has_room(destinations):
                self._queues.move_to_end(destinations)
                self._admit(*queue.waiters.popitem(last=False))

    def _admit(self, waiter: asyncio.Future[None], messages: Sequence[Outgoing]) -> None:
        if waiter.done():  # the sender was cancelled, or refused
            return
        try:
            # Check the recipients again. The congestion may have ended only because a recipient
            # left.
            self._check_addressees(messages)
        except SendRefused as refusal:
            waiter.set_exception(refusal)
        else:
            self._accept(messages)
            waiter.set_result(None)

    def close(self) -> None:
        """Reject all blocked and future sends, because the node is stopping."""
        self._open = False
        for waiter in (waiter for queue in self._queues.values() for waiter in queue.waiters):
            if not waiter.done():
                waiter.set_exception(SendRefused("stopping", "the node is stopping"))

    def _has_room(self, destinations: frozenset[str]) -> bool:
        if self._accepted_size >= BATCH_BYTES:
            return False
        return not (self._node.congested and any(map(self._node.must_wait, destinations)))

    def _check_addressees(self, messages: Sequence[Outgoing]) -> None:
        for message in messages:
            why = self._node.unreachable(message.to)
            if why == "unproven":
                raise SendRefused(why, _UNPROVEN)
            if why:
                detail = f"Member '{message.to}' {_UNREACHABLE.get(why, why)}"
                raise SendRefused("unreachable", detail)

    def _accept(self, messages: Sequence[Outgoing]) -> None:
        if messages and not self._accepted:
            self._announce()
        self._accepted += messages
        self._accepted_size += _size(messages)

    async def _wait(self, destinations: frozenset[str], messages: Sequence[Outgoing]) -> None:
        size, queue = CALL + _size(messages), self._queues.get(destinations, _Queue())
        if queue.size + size > WAITING or self._waiting_size + size > ALL_WAITING:
            raise self._overloaded("too many messages wait to be sent")
        loop = asyncio.get_running_loop()
        waiter = loop.create_future()
        timer = loop.call_later(SEND_TIMEOUT, self._time_out, waiter)
        self._queues[destinations] = queue
        queue.waiters[waiter] = messages
        queue.size += size
        self._waiting_size += size
        try:
            await waiter
        finally:
            timer.cancel()
            queue.waiters.pop(waiter, None)
            queue.size -= size
            self._waiting_size -= size
            if not queue.size:
                del self._queues[destinations]

    def _time_out(self, waiter: asyncio.Future[None]) -> None:
        if not waiter.done():
            waiter.set_exception(self._overloaded("the peers do not take messages as fast"))

    def _overloaded(self, detail: str) -> SendRefused:
        self.refused += 1
        return SendRefused("overloaded", f"{detail}: nothing was sent, try again later")


def _size(messages: Sequence[Outgoing]) -> int:
    return sum(RECORD + len(message.topic) + len(message.value) for message in messages)
