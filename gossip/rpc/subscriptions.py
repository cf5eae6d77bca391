"""Relays key changes and messages from the worker to watchers and listeners in another process.

The subscriptions share one connection to the worker. See `gossip.rpc.shared_streams`.
"""

import asyncio
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

import msgspec

from gossip.core.client_rules import SYNC_WAIT_TIMEOUT
from gossip.core.errors import GossipError, Unavailable
from gossip.rpc import protocol
from gossip.rpc.client import RESPONSE_TIMEOUT, RpcClient
from gossip.rpc.protocol import Worker, lag_tolerant_timeout
from gossip.runtime.streams import listeners
from gossip.runtime.streams.listeners import Gap, Listener, Message, Topics
from gossip.runtime.streams.watch import (
    Change,
    ChangeFilter,
    Subscription,
    SubscriptionItem,
    Watch,
    WatchEnded,
    WatchRefused,
)
from gossip.runtime.streams.watchers import OF_CHANGES, ReaderKind, WatchCounts, Watchers


class _Subscriptions[T: SubscriptionItem]:
    """Relays items from the worker to the subscribers in this process.

    `identity` returns the same value for all copies of an item, and is used to deduplicate them.
    """

    def __init__(
        self, client: RpcClient, kind: ReaderKind, identity: Callable[[T], Hashable]
    ) -> None:
        self._client = client
        self._identity = identity
        self._watchers: Watchers[T] = Watchers(self._leave, kind=kind)
        self._unsubscribe: dict[Subscription[T], Callable[[], None]] = {}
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

    async def _begin(
        self, watch: Subscription[T], method: Callable[..., object], *arguments: object
    ) -> Any:
        """Start the stream that fills `watch`, and return the worker's confirmation."""
        request = protocol.call(0, method, arguments)
        if len(request.arguments) > protocol.GROUP_BYTES:
            # The worker would respond to an oversized message by closing the shared connection.
            raise WatchRefused("the prefix, key or change ID is too long")
        self._watchers.admit(watch.interest, self._beginning)
        first: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self._beginning += 1
        try:
            async with lag_tolerant_timeout(RESPONSE_TIMEOUT + SYNC_WAIT_TIMEOUT):
                receive = partial(self._receive, watch, first)
                self._unsubscribe[watch] = await self._client.subscribe(request, receive)
                if isinstance(confirmation := await first, GossipError):
                    raise confirmation  # noqa: TRY301  # it needs the same cleanup as a timeout
        except BaseException as error:
            self._leave(watch)
            if isinstance(error, TimeoutError):
                raise Unavailable("the worker does not answer") from None
            if isinstance(error, WatchRefused):
                self._watchers.count_refusal(watch.interest, error)
            raise
        finally:
            self._beginning -= 1
        if not watch.has_ended:
            self._watchers.add(watch)
        return confirmation

    def _receive(self, watch: Subscription[T], first: asyncio.Future[object], result: Any) -> None:
        if not first.done():
            first.set_result(result)
        elif isinstance(result, GossipError):
            lost = WatchEnded("lost", f"events may have been lost: {result}")
            watch.end(result if isinstance(result, WatchEnded) else lost)
            self._leave(watch)
        # If the caller was just cancelled, the result may be the confirmation instead of a batch.
        elif not (first.cancelled() or all(map(watch.put, map(self._deduplicate, result)))):
            self._watchers.drop(watch)

    def _deduplicate(self, item: T) -> T:
        """Return the copy of this item that is already in memory, or else the item itself.

        Subscribers whose batches differ receive separate copies, so sharing one saves memory.
        """
        identity = self._identity(item)
        shared = self._waiting.get(identity)
        if shared is None:
            shared = self._waiting[identity] = item
            self._watchers.count_change(item)
        return shared

    def _leave(self, watch: Subscription[T]) -> None:
        self._watchers.remove(watch)
        if unsubscribe := self._unsubscribe.pop(watch, None):
            unsubscribe()


class RemoteWatches(_Subscriptions[Change]):
    """Watches keys through the worker."""

    def __init__(self, client: RpcClient) -> None:
        super().__init__(client, OF_CHANGES, lambda change: change.id)

    async def watch(
        self, interest: ChangeFilter, after: str | None, reader: asyncio.AbstractEventLoop
    ) -> Watch:
        """Start watching the changes that match `interest`, after the change ID `after` if given.

        The worker buffers recent changes, so a watch can be resumed from a different process.
        """
        watch = Watch(interest, "", self._leave, reader=reader)
        started: protocol.WatchStarted = await self._begin(watch, Worker.changes, interest, after)
        watch.start, watch.resumed = started.start, started.resumed
        return watch


class RemoteListeners(_Subscriptions[Message | Gap]):
    """Listens for messages through the worker.

    A message addressed to a single node has no ID, so messages are deduplicated by comparing all
    their fields.
    """

    def __init__(self, client: RpcClient) -> None:
        super().__init__(client, listeners.LISTENERS, msgspec.structs.astuple)

    async def listen(self, topics: Topics, reader: asyncio.AbstractEventLoop) -> Listener:
        """Subscribe to the messages that match `topics`, to be read in the event loop `reader`."""
        listener = listeners.MessageSubscription(
            topics, self._leave, reader=reader, bound=listeners.MAX_QUEUED_BYTES
        )
        await self._begin(listener, Worker.messages, topics)
        return listener

    def _deduplicate(self, item: Message | Gap) -> Message | Gap:
        if isinstance(item, Message) and item.deadline is not None:
            # Convert the deadline to our clock, because the worker may run on another machine.
            item = msgspec.structs.replace(item, deadline=item.deadline - self._client.skew)
        return super()._deduplicate(item)
