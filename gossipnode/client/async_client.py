"""`AsyncClient`: a node's HTTP interface for coroutines."""

import os
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from contextlib import aclosing
from types import TracebackType
from typing import Any, Self, TypeVar

import httpx

from gossipnode.client import batches, endpoints, messages
from gossipnode.client.address import options
from gossipnode.client.connections import AsyncConnections
from gossipnode.client.errors import ClientError
from gossipnode.client.failover import INHERITED, NodeSelector, PerProcess, Probe
from gossipnode.client.listen import WAIT, MessageReader, QueryStream, Subscriber
from gossipnode.client.models import (
    Change,
    Condition,
    Copies,
    Entry,
    Gap,
    Health,
    Member,
    Message,
    Write,
)
from gossipnode.client.responses import require_caught_up
from gossipnode.client.retry import (
    FAILURES,
    MAX_CONCURRENT,
    RETRIES,
    TIMEOUT,
    Attempts,
    to_client_error,
)
from gossipnode.client.sse import AsyncStream
from gossipnode.client.watch import Watcher, check_stream
from gossipnode.client.watch_targets import KeysTarget, MembersTarget, WatchTarget

T = TypeVar("T")


class AsyncClient:
    """The same as `gossipnode.client.Client`, with coroutines for one event loop."""

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        token: str | None = None,
        *,
        timeout: float = TIMEOUT,
        retries: int = RETRIES,
        tls: ssl.SSLContext | None = None,
        startup_timeout: float = 0.0,
    ) -> None:
        # Not at the top: a script that only uses `Client` would wait for the import.
        import asyncio

        nodes = options(url, token, timeout, tls)
        self._connections = PerProcess(lambda: AsyncConnections(nodes))
        self._nodes = NodeSelector(len(nodes))
        self._urls = [str(node["base_url"]) for node in nodes]
        self._timeout = timeout
        self._retries = retries
        self._startup_timeout = startup_timeout
        self._semaphore = PerProcess(lambda: asyncio.Semaphore(MAX_CONCURRENT))

    async def get(self, key: str) -> Entry | None:
        """Read a key; None if it has no value."""
        return await self._call(endpoints.get(key))

    async def set(
        self,
        key: str,
        value: object,
        *,
        ttl: float | None = None,
        if_absent: bool = False,
        if_version: int | None = None,
        only_if: Condition | None = None,
        copies: Copies | None = None,
    ) -> Entry:
        """Write a key; return once it is on the node's disk. See `Client.set`."""
        version = endpoints.required_version(only_if, if_version, if_absent=if_absent)
        return await self._call(
            endpoints.set_value(key, value, ttl=ttl, if_version=version, copies=copies)
        )

    async def delete(
        self,
        key: str,
        *,
        if_version: int | None = None,
        only_if: Condition | None = None,
        copies: Copies | None = None,
    ) -> int:
        """Delete a key on all nodes, and return the version of the deletion.

        Raises `KeyMissing` if the key has no value on the node that handles the request. An
        unconditional delete still takes effect in that case: it removes a value that was just set
        on another node and hasn't arrived yet.
        """
        version = endpoints.required_version(only_if, if_version)
        return await self._call(endpoints.delete(key, if_version=version, copies=copies))

    async def entries(self, prefix: str = "") -> AsyncIterator[Entry]:
        """Yield all entries whose keys begin with `prefix`, in order of keys, read page by page."""
        call: endpoints.Call[endpoints.KeyPage] | None = endpoints.page(prefix)
        while call is not None:
            page = await self._call(call)
            for entry in page.entries():
                yield entry
            call = page.next

    async def batch(self, writes: Iterable[Write], *, copies: Copies | None = None) -> list[Change]:
        """Write and delete keys: all or none at this node. See `Client.batch`."""
        listed = list(writes)
        return await self._call(batches.batch(listed, copies)) if listed else []

    async def delete_prefix(
        self, prefix: str, dry_run: bool = False, *, copies: Copies | None = None
    ) -> int:
        """Delete all keys that begin with `prefix`, batch by batch; return their number."""
        deletion = batches.PrefixDeletion(prefix, copies, dry_run=dry_run)
        while deletion.call is not None:
            deletion.take(await self._call(deletion.call))
        return deletion.count

    async def merge(self, lines: Sequence[bytes], *, copies: Copies | None = None) -> int:
        """Merge one batch of the entries of an export; return how many were newer."""
        return await self._call(batches.merge(lines, copies)) if lines else 0

    async def check_writable(self, *, merge: bool = False, copies: Copies | None = None) -> None:
        """See `Client.check_writable`."""
        await self._call(batches.empty(copies, merges=merge))

    async def export(self, prefix: str = "", *, partial: bool = False) -> AsyncIterator[bytes]:
        """Yield the lines of an export of the keys that begin with `prefix`, with line breaks."""
        export = batches.Export(prefix, partial=partial)
        attempts = Attempts(self._nodes, self._retries, self._timeout, is_read=True)
        await self._probe(attempts.probes())
        while True:
            try:
                stream = self._stream(self._nodes, attempts.begin(), export.request(), export.check)
                async with aclosing(stream) as parts:
                    await anext(parts)
                    await self._probe(attempts.probes_after_response())
                    if attempts.must_repeat:
                        continue
                    async for received in parts:
                        for line in export.lines(received):
                            yield line
                export.finish()
            except FAILURES as error:
                if export.has_begun:
                    raise to_client_error(error, is_read=True) from error.__cause__
                await self._connections.get().sleep(attempts.retry_delay(error))
            else:
                return

    async def forget(self, node_id: str) -> None:
        """Remove a member that is gone for good, on all nodes."""
        await self._call(endpoints.forget(node_id))

    async def members(
        self, status: str | None = endpoints.DEFAULT_STATUS, *, tag: str | Iterable[str] | None = ()
    ) -> list[Member]:
        """Return the responding node, then the other members; or only those of one status.

        `tag` selects by `NAME` or `NAME=VALUE`; of several, all must hold. It finds only active
        members, unless you give a `status`, such as `all`.
        """
        return await self._call(endpoints.members(status, tag))

    async def tag(self, name: str, value: str, *, ttl: float | None = None) -> None:
        """Set a tag of the node of the first URL, until that restarts or for `ttl` seconds."""
        await self._call(endpoints.tag(name, value, ttl=ttl))

    async def untag(self, name: str) -> None:
        """Remove a tag of the node of the first URL, if it has it."""
        await self._call(endpoints.untag(name))

    async def tags(self) -> dict[str, str]:
        """Return the tags of the node of the first URL."""
        return await self._call(endpoints.tags())

    async def send(self, topic: str, value: object, *, to: str | None = None) -> None:
        """Send a message to all members, or to the one with the id `to`. See `Client.send`."""
        await self._call(messages.send(topic, value, to))

    async def send_many(
        self, pairs: Iterable[tuple[str, object]], *, to: str | None = None
    ) -> None:
        """Send up to 1,000 pairs of topic and value, 1 MiB in all: in order, and all or none."""
        if listed := list(pairs):
            await self._call(messages.send_many(listed, to))

    async def listen(self, prefix: str = "") -> AsyncStream[Message | Gap]:
        """Return the messages with this prefix, from now on. See `Client.listen`."""
        subscriber = Subscriber(
            prefix, self._urls, self._retries, self._timeout, startup_timeout=self._startup_timeout
        )
        items = self._until_closed(self._read_messages(subscriber), must_open=True)
        return await AsyncStream.open(items)

    async def reply(self, message: Message, value: object) -> None:
        """Reply to a query, as the member that delivered it."""
        await self._call(messages.reply(message, value, self._urls))

    async def ask(
        self, topic: str, value: object, *, to: str | None = None, wait: float = WAIT
    ) -> AsyncStream[Message]:
        """Send a query; return the replies of the next `wait` seconds. See `Client.ask`."""
        attempts = Attempts(self._nodes, self._retries, self._timeout, is_read=False)
        await self._probe(attempts.probes())
        async with self._semaphore.get():
            return await AsyncStream.open(
                self._read_messages(QueryStream(topic, value, to, wait, attempts))
            )

    async def health(self) -> Health:
        """Return the health of the node."""
        return await self._call(endpoints.health())

    def watch(
        self,
        prefix: str = "",
        *,
        current: bool = False,
        exact: bool = False,
        on_synced: Callable[[], object] | None = None,
    ) -> AsyncGenerator[Change, None]:
        """Yield changes of all keys that begin with `prefix`, until the client is closed.

        With `current` it begins with the current values. See `Client.watch`.
        """
        keys = KeysTarget(prefix, current=current, exact=exact)
        return self._until_closed(self._read_changes(self._watcher(keys, on_synced=on_synced)))

    def watch_members(
        self, *, current: bool = False, on_synced: Callable[[], object] | None = None
    ) -> AsyncGenerator[Member, None]:
        """Yield each member that appears or changes its status or tags, until `close()`.

        With `current` it begins with all members. One that is no longer listed is `removed`.
        """
        watcher = self._watcher(MembersTarget(current=current), on_synced=on_synced)
        return self._until_closed(self._read_changes(watcher))

    async def wait(self, key: str, *, newer_than: int = 0, within: float | None = None) -> Entry:
        """Return the entry of a key once it has a value with a version above `newer_than`.

        Raises `WaitTimeout` after `within` seconds.
        """
        keys = KeysTarget(key, current=True, exact=True)
        watcher = self._watcher(keys, within=within)
        async with (
            self._connections.get().interruptible(),
            aclosing(self._read_changes(watcher)) as changes,
        ):
            while True:
                entry = (await anext(changes)).entry
                if entry is not None and entry.version > newer_than:
                    return entry

    async def close(self) -> None:
        """Close this process's connections, and end its watches and listeners.

        You can call this from any task. Loops over `watch()`, `watch_members()` and
        `listen()` end without an error. A pending `wait()` and all later calls raise `BadRequest`.
        """
        await self._connections.get().close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    async def _call(self, call: endpoints.Call[T], attempts: Attempts | None = None) -> T:
        attempts = attempts or Attempts.of(call, self._nodes, self._retries, self._timeout)
        await self._probe(attempts.probes())
        connections, caught_up = self._connections.get(), None
        while True:
            try:
                # Choose the node after the wait for the semaphore: it may have failed meanwhile.
                async with self._semaphore.get():
                    node = attempts.begin()
                    response = await connections.send(
                        node, **call.request(), timeout=attempts.timeout
                    )
                result = call.parse_response(response)
                if call.needs_readiness(response, result) and node != caught_up:
                    readiness = await connections.send(
                        node, method="GET", url="readyz", timeout=attempts.timeout
                    )
                    require_caught_up(readiness)
                    # Ask again: it may have caught up only after that response.
                    caught_up = node
                    continue
            except FAILURES as error:
                await self._connections.get().sleep(attempts.retry_delay(error))
            else:
                self._nodes.note_response(node, response)
                attempts.succeed()
                await self._probe(attempts.probes_after_response())
                if not attempts.must_repeat:
                    return result

    async def _probe(self, probes: Iterable[Probe]) -> None:
        for probe in probes:
            try:
                probe.finish(await self._connections.get().send(probe.node, **probe.request()))
            except FAILURES as error:
                probe.finish(error)

    async def _stream(
        self,
        nodes: NodeSelector,
        node: int,
        request: dict[str, Any],
        check: Callable[[httpx.Response], None],
    ) -> AsyncGenerator[bytes, None]:
        """Yield an empty part once the node has accepted the request, then the response's parts.

        `check` raises the error for a response that is not wanted.
        In a forked process it ends early: the rest belongs to the parent.
        """
        pid = os.getpid()
        response = await self._connections.get().send(node, stream=True, **request)
        parts = response.aiter_bytes()
        try:
            if not response.is_success:
                await response.aread()
            check(response)
            nodes.note_response(node, response)
            yield b""
            if os.getpid() != pid:
                return
            async for part in parts:
                yield part
                if os.getpid() != pid:
                    return
        finally:
            if os.getpid() == pid:
                await response.aclose()
            else:
                INHERITED.append(parts)

    async def _read_messages(self, reader: MessageReader[T]) -> AsyncGenerator[T | None, None]:
        while True:
            failure: Exception | None = None
            try:
                node = reader.begin()
                stream = self._stream(reader.nodes, node, reader.request(), messages.check_events)
                async with aclosing(stream) as parts:
                    async for received in parts:
                        for item in reader.receive(received):
                            yield item
                        if reader.is_over:
                            return
                        await self._probe(reader.probes())
                        if reader.should_reconnect():
                            break
            except FAILURES as error:
                failure = error
            if reader.ends_on_close:
                self._connections.get().check_open()
            await self._connections.get().sleep(reader.retry_delay(failure))

    def _watcher(self, target: WatchTarget[T], **options: Any) -> Watcher[T]:
        self._connections.get().check_open()
        return Watcher(
            target,
            self._nodes,
            retries=self._retries,
            startup_timeout=self._startup_timeout,
            **options,
        )

    async def _read_changes(self, watcher: Watcher[T]) -> AsyncGenerator[T, None]:
        while True:
            failure: Exception | None = None
            try:
                stream = self._stream(self._nodes, watcher.node, watcher.request(), check_stream)
                async with aclosing(stream) as parts:
                    async for received in parts:
                        for change in watcher.receive(received):
                            yield change
                        while watcher.to_read is not None:
                            read = await self._call(
                                watcher.to_read, watcher.attempts(self._timeout)
                            )
                            for change in watcher.take(read):
                                yield change
                        await self._probe(watcher.probes())
                        if watcher.should_reconnect():
                            break
            except FAILURES as error:
                failure = error
            self._connections.get().check_open()
            await self._connections.get().sleep(watcher.retry_delay(failure))

    async def _until_closed(
        self, items: AsyncGenerator[T, None], *, must_open: bool = False
    ) -> AsyncGenerator[T, None]:
        """Yield the items of a stream, and end without an error when the client is closed.

        With `must_open`, closing the client before the first item raises `BadRequest` instead.
        """
        async with aclosing(items):
            while True:
                try:
                    async with self._connections.get().interruptible():
                        item = await anext(items)
                except StopAsyncIteration:
                    return
                except ClientError:
                    if must_open or not self._connections.get().is_closed:
                        raise
                    return
                must_open = False
                yield item
