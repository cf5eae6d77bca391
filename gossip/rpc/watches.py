"""The watches of a process that does not run the node. Each has a connection to the worker."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from weakref import WeakValueDictionary

from gossip.rpc.calls import Batch, RemotePort
from gossip.rpc.client import RpcClient
from gossip.runtime.ports import Unavailable
from gossip.runtime.watch import Change, Interest, Watch, WatchEnded, WatchRefused
from gossip.runtime.watchers import WatchCounts, Watchers


class RemoteWatches:
    """Begins watches at the worker, and carries their changes into this process."""

    def __init__(self, client: RpcClient) -> None:
        self._client = client
        self._watchers = Watchers(self._leave)
        self._following: dict[Watch, asyncio.Task[None]] = {}
        self._beginning = 0
        self._waiting: WeakValueDictionary[str, Change] = WeakValueDictionary()
        """The changes that some watcher still holds, by id."""

    @property
    def counts(self) -> WatchCounts:
        return self._watchers.counts

    async def watch(
        self, interest: Interest, after: str | None, reader: asyncio.AbstractEventLoop
    ) -> Watch:
        """See `NodePort.watch`. The node keeps the latest changes, so any process can resume."""
        self._watchers.admit(interest, self._beginning)
        batches = self._client.stream(None, RemotePort.changes, interest, after)
        self._beginning += 1
        try:
            begun = await anext(batches)
        except WatchRefused as refusal:
            self._watchers.count_refusal(interest, refusal)
            raise
        finally:
            self._beginning -= 1
        missed: list[Change] | None = [] if begun.resumed else None
        watch = Watch(interest, begun.start, self._leave, reader=reader, missed=missed)
        self._watchers.add(watch)
        self._following[watch] = asyncio.create_task(self._follow(watch, batches))
        return watch

    def close(self) -> None:
        """End all watches, or their readers would wait for ever, and some servers for those."""
        for watch in self._watchers:
            watch.end(WatchEnded("stopping", "this process is stopping"))
            self._leave(watch)

    async def _follow(self, watch: Watch, batches: AsyncGenerator[Batch, None]) -> None:
        try:
            async with aclosing(batches):
                async for batch in batches:
                    if not all(watch.put(self._shared(change)) for change in batch.changes):
                        self._watchers.drop(watch)
                        return
                    # The next batch may be hours away, and this one has copies of its own.
                    batch.changes.clear()
        except WatchEnded as ended:
            watch.end(ended)
        except Unavailable as error:
            watch.end(WatchEnded("lost", f"what happened may be lost: {error}"))
        finally:
            self._leave(watch)

    def _shared(self, change: Change) -> Change:
        """Return the one copy of this change for all watchers: each connection brings its own."""
        shared = self._waiting.get(change.id)
        if shared is None:
            shared = self._waiting[change.id] = change
            self._watchers.count_change(change)
        return shared

    def _leave(self, watch: Watch) -> None:
        if self._watchers.remove(watch):
            self._following.pop(watch).cancel()
