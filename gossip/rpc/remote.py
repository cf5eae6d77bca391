"""Proxy for a node that runs in another process."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from concurrent.futures import Future
from contextlib import AsyncExitStack, nullcontext, suppress
from math import inf
from secrets import token_bytes
from time import monotonic, monotonic_ns

import msgspec

from gossip.core.errors import Unavailable, Unsure
from gossip.core.health import Mark, Problem
from gossip.core.machine.events import Copies, KeyWrite
from gossip.core.machine.message_items import Outgoing
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberFilter, MemberView, Overview
from gossip.rpc.client import RpcClient, no_worker
from gossip.rpc.forwarding import ForwardingHub
from gossip.rpc.protocol import WORKER, Method, Worker
from gossip.rpc.read_cache import ReadCache
from gossip.rpc.server import Address
from gossip.rpc.snapshot import ClusterSnapshot
from gossip.rpc.subscriptions import RemoteListeners, RemoteWatches
from gossip.runtime.change_counters import CounterReader
from gossip.runtime.history import Record
from gossip.runtime.instruments import Vitals
from gossip.runtime.interfaces import STEP, NodeInterface
from gossip.runtime.scans import Scan, by_prefix
from gossip.runtime.streams.listeners import Listener, Topics
from gossip.runtime.streams.watch import ChangeFilter, Watch
from gossip.runtime.streams.watchers import WatchCounts
from gossip.runtime.timers import instant
from gossip.runtime.write_queue import Written
from gossip.stores.database_reads import StoredEntries

BLOCKING_TIMEOUT = 1.0
"""Seconds that a synchronous read may block the event loop while it waits for the worker."""
LISTINGS_AT_ONCE = 16
"""The most listings that wait for the worker at once, and the most that hold chunks read ahead.

The first limit keeps listings from delaying other calls. The second bounds the memory that stalled
readers use, at about 1 MB each.
"""
READ_AHEAD = 8
"""How many chunks a listing requests in one call, because a call costs as much as a chunk."""


class RemoteNode:
    """A proxy for the engine in the worker process. Implements `NodeHandle` and `NodeInterface`.

    Create it in the event loop that uses it. `find` and `name` are passed to `RpcClient`. `alias`
    is the Django alias of the node's database, or None if this process can't read that database.
    The database contains every write that the node has acknowledged.

    While the worker doesn't respond, entries are read from that database. The member list and the
    node's status then come from the last response. With Redis, they come from the worker's snapshot
    in Django's cache if that is newer.
    """

    def __init__(
        self, find: Callable[[], Awaitable[Address | None]], alias: str | None, name: str = "worker"
    ) -> None:
        self.held = AsyncExitStack()
        """Additional resources that `close` releases after everything else."""
        self.client = RpcClient(find, self._end_streams, name)
        self.stored = StoredEntries(alias)
        self._turns = asyncio.Semaphore(LISTINGS_AT_ONCE)
        self._reading_ahead = asyncio.Semaphore(LISTINGS_AT_ONCE)
        self.hub = ForwardingHub(self.client)
        self.loop = asyncio.get_running_loop()
        self._watches = RemoteWatches(self.client)
        self._listeners = RemoteListeners(self.client)
        self._cache: tuple[object, ReadCache | None] = None, None
        """The RPC session and its read cache.

        The cache is None if this process can't read the worker's change counters, which it needs to
        detect outdated entries.
        """
        self.in_other_thread: Callable[[], RemoteNode] | None = None
        """Returns another proxy for this node that runs in a different thread, for `get_now`."""
        self._asking: Future[list[Entry | None]] | None = None
        """The latest read that `get_now` sent to the worker.

        Until the worker answers it, further `get_now` calls read the database instead.
        """
        self._snapshot: ClusterSnapshot | None = None
        self._snapshot_at = -inf
        """When the worker took `_snapshot`, by the monotonic clock of this process."""
        self.refusal = ""
        """An error message if this process rejects the worker because their databases differ.

        It is normally empty. While it is set, reads don't fall back to this process's database or
        to the worker's cached snapshot, because either one may belong to a different node.
        """

    def keep_snapshot(self, snapshot: ClusterSnapshot) -> None:
        """Remember the worker's snapshot, so that it stays available if Django's cache loses it."""
        now = instant()
        # Don't allow a negative age, because the worker's clock may be ahead of ours.
        self._snapshot, self._snapshot_at = (
            snapshot,
            now.monotonic - max(0, now.wall - snapshot.at) / 1000,
        )

    async def close(self) -> None:
        """Close all connections."""
        # Close the forwarded peer connections first. That can take a second, and requests should
        # keep working meanwhile.
        await self.hub.close()
        if self._asking is not None:
            self._asking.cancel()
        self._watches.close()
        self._listeners.close()
        await self.client.close()
        self.stored.close()
        await self.held.aclose()

    def _end_streams(self) -> None:
        self._watches.end_silent()
        self._listeners.end_silent()

    # `NodeHandle`

    @property
    def interface(self) -> NodeInterface:
        return self

    @property
    def reasons(self) -> tuple[str, ...]:
        if not self.client.connected:
            return (Problem.WORKER.reason(self.client.last_error),)
        if self.client.last(Worker.vitals).ready:
            return ()
        # The overview is fetched after the vitals, so the node may have become ready in between.
        return self.client.last(Worker.overview).reasons or (Problem.STARTING.reason(),)

    # `NodeInterface`

    @property
    def ready(self) -> bool:
        return not self.reasons

    @property
    def stale_for(self) -> float:
        if not self.client.connected and self._snapshot_is_newer(Worker.overview):
            return monotonic() - self._snapshot_at
        return self.client.silent_for

    @property
    def stale(self) -> str | None:
        return self.client.stale if self.client.connected else WORKER

    @property
    def partial(self) -> bool:
        return self.client.partial

    async def get(self, key: str) -> Entry | None:
        return (await self.get_many([key]))[0]

    async def get_many(self, keys: list[str]) -> list[Entry | None]:
        try:
            return await self._get_and_cache(keys)
        except Unsure:
            raise
        except Unavailable:
            entries = await self._fallback().get_many(keys)
            self._mark_stale()
            return entries

    def get_now(self, keys: list[str]) -> list[Entry | None]:
        """Read these keys synchronously, by calling the worker from another thread.

        This call blocks our event loop, so our own connection couldn't receive the response. The
        database is only a fallback, because writes from peers reach it with a delay.
        """
        if self.in_other_thread is not None and self._responds_at_once():
            other = self.in_other_thread()
            if (found := other.peek_many(keys)) is not None:
                return [found.get(key) for key in keys]
            self._asking = asyncio.run_coroutine_threadsafe(other.get_from_node(keys), other.loop)
            try:
                return self._asking.result(BLOCKING_TIMEOUT)
            except Unsure:
                raise
            except TimeoutError, Unavailable:
                self._mark_stale()
        return self._fallback().get_now(keys)

    def _fallback(self) -> StoredEntries:
        """Return the database reader, which serves reads when the worker can't.

        Raises `Unavailable` if this process has rejected the worker because they use different
        databases.
        """
        if self.refusal:
            raise Unavailable(self.refusal)
        return self.stored

    def _responds_at_once(self) -> bool:
        silent = self._asking is not None and not self._asking.done()
        # During the initial sync, the worker may take several seconds to answer a read.
        catching_up = self.client.stale in (Mark.PROVISIONAL, Mark.BEHIND) and not self.ready
        return self.client.connected and not (silent or catching_up)

    async def get_from_node(self, keys: list[str]) -> list[Entry | None]:
        """Read all these keys from the worker, waiting indefinitely if it is disconnected."""
        entries: list[Entry | None] = []
        while step := keys[len(entries) : len(entries) + STEP]:
            await self.client.wait_connected(None)
            try:
                entries += await self._get_and_cache(step)
            except Unavailable:
                if self.client.connected:
                    raise
        return entries

    def peek(self, key: str) -> tuple[bool, Entry | None]:
        found = self.peek_many((key,))
        return (False, None) if found is None else (True, found.get(key))

    def peek_many(self, keys: Iterable[str]) -> dict[str, Entry] | None:
        session, cache = self._cache
        return None if cache is None or session is not self.client.session else cache.peek(keys)

    async def _get_and_cache(self, keys: list[str]) -> list[Entry | None]:
        if (cache := await self._read_cache()) is None:
            return await self._call_if_connected(Worker.get_many, keys)
        counts, wall = [cache.counters.count(key) for key in keys], instant().wall
        entries = await self._call_if_connected(Worker.get_many, keys)
        for key, count, entry in zip(keys, counts, entries, strict=False):
            cache.keep(key, count, wall, entry)
        return entries

    async def _read_cache(self) -> ReadCache | None:
        """Return the read cache for the current connection to the worker, creating it if needed.

        Return None if this process has no access to the worker's change counters.
        """
        self._require_connection()
        if (session := self.client.session) is not self._cache[0]:
            self._cache, requested_at = (session, None), monotonic_ns()
            # Ask where the worker's change counters are. If the call fails, the session has no
            # cache. If it is cancelled, reset `_cache` so that the next read asks again.
            with suppress(Unavailable):
                try:
                    location = await self.client.call(Worker.counters)
                except asyncio.CancelledError:
                    self._cache = None, None
                    raise
                reader = location and CounterReader.open(location, requested_at)
                if reader and session is self._cache[0]:
                    self._cache = session, ReadCache(reader)
        return self._cache[1]

    async def scan(self, wanted: Scan) -> AsyncIterator[list[Entry]]:
        """Yield chunks of entries from the worker, or from the database once the worker is lost."""
        session, cursor, most = self.client.session, token_bytes(16), 2
        try:
            while True:
                is_crowded = self._reading_ahead.locked()
                async with nullcontext() if is_crowded else self._reading_ahead:
                    count = 1 if is_crowded else most
                    steps = await self._steps(session, cursor, wanted, count)
                    is_last = len(steps) < count
                    while steps:
                        wanted = wanted._replace(after=steps[0][-1].key)
                        yield steps.pop(0)
                        await asyncio.sleep(0)
                if is_last:
                    return
                # Read far ahead only now, because many callers need only the first keys.
                most = READ_AHEAD
        except Unsure:
            raise
        except Unavailable:
            async for stored in by_prefix(wanted, self._fallback().entries):
                self._mark_stale()
                yield stored
            self._mark_stale()

    async def _steps(
        self, session: object, cursor: bytes, wanted: Scan, count: int
    ) -> list[list[Entry]]:
        async with self._turns:
            if self.client.session is not session:
                # A new worker may be missing keys, and callers check for that only at the start.
                raise Unavailable("the worker was lost")
            found = await self._call_if_connected(Worker.steps, cursor, wanted, count)
        steps, self.client.partial = found
        return steps

    async def members(self) -> list[MemberView]:
        return await self._latest(Worker.members)

    async def find_members(self, wanted: MemberFilter) -> list[MemberView]:
        try:
            return await self._call_if_connected(Worker.find_members, wanted)
        except Unavailable:
            # The worker is unreachable, so filter the cached members.
            return wanted.select(await self.members())

    async def absent(self) -> list[MemberView]:
        return await self._call_if_connected(Worker.absent)

    async def overview(self) -> Overview:
        found = await self._latest(Worker.overview)
        reasons = tuple(dict.fromkeys((*found.reasons, *self.reasons)))
        # Callers use `me.last_seen` as the current time, so update it even if the overview is
        # cached.
        me = msgspec.structs.replace(found.me, last_seen=instant().wall)
        return msgspec.structs.replace(found, me=me, reasons=reasons, stale=self.stale)

    async def vitals(self) -> Vitals:
        return await self._latest(Worker.vitals)

    async def history(self, kind: str, before: int | None, limit: int | None) -> list[Record]:
        return await self.client.call(Worker.history, kind, before, limit)

    async def write(
        self,
        key: str,
        value: bytes | None,
        only_if: Condition | None = None,
        lifetime: int | None = None,
        copies: Copies | None = None,
    ) -> Written[Entry]:
        return await self.client.call(Worker.write, key, value, only_if, lifetime, copies)

    async def batch(
        self, writes: list[KeyWrite], copies: Copies | None = None
    ) -> Written[list[Entry]]:
        return await self.client.call(Worker.batch, writes, copies)

    async def merge(self, entries: list[Entry], copies: Copies | None = None) -> Written[int]:
        return await self.client.call(Worker.merge, entries, copies)

    async def ask_for_links(self) -> None:
        await self.client.call(Worker.ask_for_links)

    async def tag(self, name: str, value: str | None, lifetime: int | None) -> None:
        await self.client.call(Worker.tag, name, value, lifetime)

    async def forget(self, node_id: str) -> None:
        await self.client.call(Worker.forget, node_id)

    async def _latest[T](self, method: Method[[], T]) -> T:
        try:
            return await self._call_if_connected(method)
        except Unavailable:
            self._mark_stale()
            if not self._snapshot_is_newer(method):
                return self.client.last(method)
        cached: T = getattr(self._snapshot, method.__name__)
        return cached

    def _mark_stale(self) -> None:
        """Mark the current result as stale, because it comes from a cache or the database.

        This applies even if the worker has started to respond again in the meantime.
        """
        self.client.stale = WORKER

    def _snapshot_is_newer[T](self, method: Method[[], T]) -> bool:
        return not self.refusal and self._snapshot_at > self.client.kept_at(method)

    async def _call_if_connected[**P, T](
        self, method: Method[P, T], *arguments: P.args, **_: P.kwargs
    ) -> T:
        self._require_connection()
        return await self.client.call(method, *arguments, **_)

    def _require_connection(self) -> None:
        """Raise `Unavailable` immediately if the worker isn't connected.

        Callers can then use cached or stored data instead of waiting for a new worker.
        """
        if not self.client.connected:
            raise Unavailable(no_worker())

    async def watch(
        self, interest: ChangeFilter, after: str | None, reader: asyncio.AbstractEventLoop
    ) -> Watch:
        return await self._watches.watch(interest, after, reader)

    @property
    def watch_counts(self) -> WatchCounts:
        return self._watches.counts

    async def send(self, messages: list[Outgoing]) -> None:
        await self.client.call(Worker.send, messages)

    async def listen(self, topics: Topics, reader: asyncio.AbstractEventLoop) -> Listener:
        return await self._listeners.listen(topics, reader)

    @property
    def listener_counts(self) -> WatchCounts:
        return self._listeners.counts
