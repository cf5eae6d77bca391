"""Relays key changes and messages from the worker to watchers and listeners in another process.

Each subscription has its own connection to the worker.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Hashable
from contextlib import aclosing
from typing import Generic, TypeVar
from weakref import WeakValueDictionary

import msgspec

from gossip.core.client_rules import CATCH_UP_WITHIN
from gossip.core.errors import Unavailable
from gossip.rpc.client import RESPONSE_TIMEOUT, RpcClient
from gossip.rpc.protocol import Worker, lag_tolerant_timeout
from gossip.runtime import listeners
from gossip.runtime.listeners import Gap, Listener, Message, Topics
from gossip.runtime.watch import (
    Change,
    ChangeFilter,
    Filter,
    Subscription,
    T,
    Watch,
    WatchEnded,
    WatchRefused,
)
from gossip.runtime.watchers import OF_CHANGES, ReaderKind, WatchCounts, Watchers

B = TypeVar("B")


class _Subscriptions(Generic[T]):
    """Relays items from the worker to the subscribers in this process.

    `identity` returns the same value for all copies of an item, and is used to deduplicate them.
    """

    def __init__(self, kind: ReaderKind, identity: Callable[[T], Hashable]) -> None:
        self._identity = identity
        self._watchers: Watchers[T] = Watchers(self._leave, kind=kind)
        self._relays: dict[Subscription[T], asyncio.Task[None]] = {}
        self._beginning = 0
        self._waiting: WeakValueDictionary[Hashable, T] = WeakValueDictionary()
        """The items that subscribers still reference, so that a duplicate can reuse the object."""

    @property
    def counts(self) -> WatchCounts:
        return self._watchers.counts

    def close(self) -> None:
        """End all subscriptions, so that code that is reading from them doesn't block shutdown."""
        for watch in self._watchers:
            watch.end(WatchEnded("stopping", "this process is stopping"))
            self._leave(watch)

    def end_silent(self) -> None:
        """End the application's subscriptions, because the worker has stopped responding.

        The subscribers receive `WatchEnded`, so they can switch to another node. gossipnode's
        internal subscriptions stay open and wait for the worker.
        """
        for watch in self._watchers:
            if not watch.interest.internal:
                watch.end(WatchEnded("lost", "the worker does not answer"))
                self._leave(watch)

    async def _begin(self, interest: Filter, batches: AsyncGenerator[B, None]) -> B:
        """Wait for the worker to confirm the subscription with a first batch, and return it."""
        self._watchers.admit(interest, self._beginning)
        self._beginning += 1
        try:
            async with lag_tolerant_timeout(RESPONSE_TIMEOUT + CATCH_UP_WITHIN):
                return await anext(batches)
        except TimeoutError:
            raise Unavailable("the worker does not answer") from None
        except WatchRefused as refusal:
            self._watchers.count_refusal(interest, refusal)
            raise
        finally:
            self._beginning -= 1

    def _add(
        self,
        watch: Subscription[T],
        batches: AsyncGenerator[B, None],
        items: Callable[[B], list[T]],
    ) -> None:
        self._watchers.add(watch)
        self._relays[watch] = asyncio.create_task(self._relay(watch, batches, items))

    async def _relay(
        self,
        watch: Subscription[T],
        batches: AsyncGenerator[B, None],
        items: Callable[[B], list[T]],
    ) -> None:
        try:
            async with aclosing(batches):
                async for batch in batches:
                    if not all(watch.put(self._deduplicate(item)) for item in items(batch)):
                        self._watchers.drop(watch)
                        return
                    # Empty the batch so that its memory can be freed. Otherwise, we would keep it
                    # until the next batch arrives, which may take hours.
                    items(batch).clear()
        except WatchEnded as ended:
            watch.end(ended)
        except Unavailable as error:
            watch.end(WatchEnded("lost", f"what happened may be lost: {error}"))
        finally:
            self._leave(watch)

    def _deduplicate(self, item: T) -> T:
        """Return the copy of this item that is already in memory, or else the item itself.

        Each subscriber's connection delivers a separate copy, so sharing one saves memory.
        """
        identity = self._identity(item)
        shared = self._waiting.get(identity)
        if shared is None:
            shared = self._waiting[identity] = item
            self._watchers.count_change(item)
        return shared

    def _leave(self, watch: Subscription[T]) -> None:
        if self._watchers.remove(watch):
            self._relays.pop(watch).cancel()


class RemoteWatches(_Subscriptions[Change]):
    """Watches keys through the worker."""

    def __init__(self, client: RpcClient) -> None:
        super().__init__(OF_CHANGES, lambda change: change.id)
        self._client = client

    async def watch(
        self, interest: ChangeFilter, after: str | None, reader: asyncio.AbstractEventLoop
    ) -> Watch:
        """Start watching the changes that match `interest`, after the change ID `after` if given.

        The worker buffers recent changes, so a watch can be resumed from a different process.
        """
        batches = self._client.stream(None, Worker.changes, interest, after)
        first = await self._begin(interest, batches)
        missed: list[Change] | None = [] if first.resumed else None
        watch = Watch(interest, first.start, self._leave, reader=reader, missed=missed)
        self._add(watch, batches, lambda batch: batch.changes)
        return watch


class RemoteListeners(_Subscriptions[Message | Gap]):
    """Listens for messages through the worker.

    A message addressed to a single node has no ID, so messages are deduplicated by comparing all
    their fields.
    """

    def __init__(self, client: RpcClient) -> None:
        super().__init__(listeners.LISTENERS, msgspec.structs.astuple)
        self._client = client

    async def listen(self, topics: Topics, reader: asyncio.AbstractEventLoop) -> Listener:
        """Subscribe to the messages that match `topics`, to be read in the event loop `reader`."""
        batches = self._client.stream(None, Worker.messages, topics)
        await self._begin(topics, batches)
        listener = listeners.MessageSubscription(
            topics, self._leave, reader=reader, bound=listeners.QUEUED
        )
        self._add(listener, batches, lambda batch: batch)
        return listener

    def _deduplicate(self, item: Message | Gap) -> Message | Gap:
        if isinstance(item, Message) and item.deadline is not None:
            # Convert the deadline to our clock, because the worker may run on another machine.
            item = msgspec.structs.replace(item, deadline=item.deadline - self._client.skew)
        return super()._deduplicate(item)
