"""The local clients that wait for the node to answer their writes.

Large batches take turns, and pause while a link is congested. Otherwise one commit could release
more than a link or a watcher may have waiting, and an import would outrun the peers. A turn ends
with the commit, so that batches wait for their copies side by side.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Final, Generic, TypeVar

import msgspec

from gossip.core.effects import Reply
from gossip.core.errors import WriteRefused, WriteUnanswered, WriteUnconfirmed
from gossip.core.events import Copies, KeyWrite, RequestId, WriteRequested, batch_size
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry

SMALL_KEYS: Final = 50
"""Keys of a batch that needs no turn, unless it is larger than a single value may be."""
LARGE_WAITING: Final = 100
"""Full batches that may wait for their answer; beyond it one is refused as `overloaded`."""
SUBMITTED: Final = 128 * 1_048_576
"""Bytes of all writes that the node has not answered: room for small ones beside the large."""
PAUSE: Final = 0.5
"""Seconds that a full batch waits for congested links: a frozen peer must not stop an import."""
_POLL: Final = 0.005
_LIMITS: Final = Limits()

T = TypeVar("T")


class Written(msgspec.Struct, Generic[T], frozen=True, array_like=True):
    """The result of an acknowledged write."""

    result: T
    copies: int | None = None
    """The nodes that have stored it; None if neither the writer nor the default asked for any."""


_Answer = asyncio.Future[Reply]


class Writers:
    """Passes batches to the node with `submit`, and its replies back. `most` may be under way.

    `refused` is told the reason of each refusal. `copies` applies to writers that name none.
    """

    def __init__(
        self,
        submit: Callable[[WriteRequested], None],
        refused: Callable[[str], None],
        congested: Callable[[], bool],
        most: int,
        copies: Copies = 1,
    ) -> None:
        self.copies = copies
        self._submit = submit
        self._refused = refused
        self._congested = congested
        self._most = most
        self._replies: dict[RequestId, _Answer] = {}
        self._sizes: dict[RequestId, int] = {}
        self._submitted = 0
        """The sum of `_sizes`. A write counts until its reply, even if its writer has left."""
        self._request_ids = count(1)
        self._turns = asyncio.Lock()
        self._turn: tuple[RequestId, asyncio.Future[None]] | None = None
        """The batch that has the turn, and the end of its commit."""
        self._large = 0
        """Bytes of the large batches that wait, as `_weight` counts them."""
        self._open = True
        self.committing: set[RequestId] = set()
        """The requests that the journal has."""
        self._made: set[RequestId] = set()
        """The requests that are committed, and wait for their copies."""

    def __len__(self) -> int:
        return len(self._replies)

    async def write(
        self, writes: Sequence[KeyWrite | Entry], copies: Copies | None = None
    ) -> Written[tuple[Entry, ...]]:
        """Return the entries that the node wrote for this batch.

        Raises `WriteRefused`, `WriteUnconfirmed`, or `WriteUnanswered` if the node ends while the
        journal commits the batch. If the caller is cancelled, the batch may still be written.
        """
        wanted = self.copies if copies is None else copies
        if len(writes) == 1 or (len(writes) <= SMALL_KEYS and batch_size(writes) <= _LIMITS.value):
            reply = await self._replies[self._ask(writes, wanted)]
        else:
            reply = await self._write_large(writes, wanted)
        return Written(reply.entries, None if copies is None and wanted == 1 else reply.copies)

    def committed(self, requests: Iterable[RequestId]) -> None:
        """Note commits that the node has handled. Those without a reply wait for their copies."""
        for request in requests:
            if request in self._replies:
                self._made.add(request)
                if self._turn is not None and self._turn[0] == request:
                    self._turn[1].set_result(None)

    def reply(self, effect: Reply) -> None:
        """Give a writer the answer of the node."""
        self.committing.discard(effect.request)
        self._made.discard(effect.request)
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
        """Refuse new writes, and give the others these seconds to be answered."""
        self._open = False
        if self._replies:
            await asyncio.wait(self._replies.values(), timeout=within)

    def dismiss(self) -> None:
        """Answer the writers that still wait. The journal commits what it has when it closes."""
        self._open = False
        for request, reply in self._replies.items():
            if reply.done():
                continue
            if request in self._made:
                detail = "the write is made, but the node stopped before it had counted the copies"
                reply.set_exception(WriteUnconfirmed(1, detail))
            elif request in self.committing:
                reply.set_exception(WriteUnanswered("the node is stopping"))
            else:
                reply.set_exception(WriteRefused("stopping", "the node is stopping"))
        self._replies.clear()

    async def _write_large(self, writes: Sequence[KeyWrite | Entry], copies: Copies) -> Reply:
        self._check(self._large, LARGE_WAITING * _LIMITS.batch_bytes)
        weight = _weight(writes)
        self._large += weight
        try:
            async with self._turns:
                await self._let_links_drain(PAUSE * weight / _LIMITS.batch_bytes)
                reply = await self._commit(self._ask(writes, copies))
            return await reply
        finally:
            self._large -= weight

    async def _commit(self, request: RequestId) -> _Answer:
        """Return the future of the reply, once the batch is committed or answered."""
        reply = self._replies[request]
        committed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._turn = request, committed
        try:
            await asyncio.wait((reply, committed), return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            reply.cancel()
            raise
        finally:
            self._turn = None
        return reply

    def _ask(self, writes: Sequence[KeyWrite | Entry], copies: Copies) -> RequestId:
        self._check(len(self._replies), self._most)
        self._check(self._submitted, SUBMITTED)
        request = RequestId(next(self._request_ids))
        self._sizes[request] = size = batch_size(writes)
        self._submitted += size
        self._replies[request] = asyncio.get_running_loop().create_future()
        self._submit(WriteRequested(request, tuple(writes), copies))
        return request

    def _check(self, waiting: int, most: int) -> None:
        if not self._open:
            raise WriteRefused("stopping", "the node is stopping")
        if waiting >= most:
            self._refused("overloaded")
            raise WriteRefused("overloaded", "too many writes are under way")

    async def _let_links_drain(self, within: float) -> None:
        loop = asyncio.get_running_loop()
        ends = loop.time() + within
        while self._open and self._congested() and loop.time() < ends:  # noqa: ASYNC110  # no event says so
            await asyncio.sleep(_POLL)


def _weight(writes: Sequence[KeyWrite | Entry]) -> int:
    """The bytes of a batch, or more if its keys are the greater part of a full batch."""
    return max(batch_size(writes), len(writes) * _LIMITS.batch_bytes // _LIMITS.batch_keys)
