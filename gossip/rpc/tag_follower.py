"""Replicates the tags that were set at run time from the worker to the node's other processes.

Each standby and each ASGI server process other than the worker is a *follower*. When a follower
connects, it offers its own copy of the tag table to the worker. The worker then sends the current
table, and sends it again after each change. The follower confirms each table that it receives.

The worker disconnects a follower that doesn't confirm within `CONFIRM_TIMEOUT` seconds. A follower
that was paused for nearly that long may have missed a change, so it discards its table and
reconnects. See `gossip.runtime.shared_tags` for what happens in a takeover.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from time import monotonic
from typing import Final, Protocol

import msgspec
from websockets.asyncio.connection import Connection
from websockets.exceptions import ConnectionClosed

from gossip.core.errors import Unavailable
from gossip.rpc import protocol
from gossip.rpc.protocol import lag_tolerant_timeout
from gossip.runtime.shared_tags import SharedTags, TagTable
from gossip.runtime.tasks import cancel
from gossip.utils.log import get_logger

CONFIRM_TIMEOUT: Final = 5.0
"""Seconds that a tag change waits for a follower to confirm.

This is half of the timeout for the whole call (`gossip.services.dispatch.TIMEOUT`).
"""
STALL_TIMEOUT: Final = 4.0
"""A follower discards its tag table if its event loop stalls for more than this many seconds."""
_TICK: Final = 1.0
_RETRY_DELAY: Final = 0.25
"""Seconds to wait before trying to connect to the worker again.

An attempt can fail because the worker is stopping, or because it runs an older release.
"""

_log = get_logger()


class FollowerHello(msgspec.Struct, frozen=True, array_like=True):
    """The first message that a process sends to the worker to subscribe to the node's tags."""

    table: TagTable
    standby: bool
    """Whether the sender is a standby process, which copies the tags but serves no clients."""


class Upstream(Protocol):
    """The part of the `RpcClient` interface that a `TagFollower` uses."""

    @property
    def session(self) -> object | None: ...
    async def wait_connected(self, within: float | None) -> None: ...
    async def connect(self, path: str) -> Connection: ...


class TagFollower:
    """Keeps a copy of the worker's tags in another process, so that they survive a takeover."""

    def __init__(self, on_tags: Callable[[], None], *, standby: bool = False) -> None:
        """`on_tags` is called whenever the worker sends a tag table that isn't empty."""
        self._on_tags = on_tags
        self._standby = standby
        self._released = False
        self._table = TagTable()
        self._last_tick = monotonic()
        self._connection: Connection | None = None
        self._session: object | None = None

    @property
    def table(self) -> TagTable:
        """This process's copy of the worker's tags, emptied after a long stall (see
        `STALL_TIMEOUT`).
        """
        self._check_stall()
        return self._table

    def release(self) -> bool:
        """Return whether this process may exit now, and if so, stop following the worker's tags.

        A process without unexpired tags may always exit. Otherwise, it must be connected to a
        worker that hasn't announced its own exit (`TagTable.orphaned`), so that the worker keeps
        the tags.
        """
        relied_on = self._connection is None or self._table.orphaned
        if not (relied_on and self._table.lasting().tags):
            self._released = True
            self._disconnect()
        return self._released

    @asynccontextmanager
    async def following(self, upstream: Upstream) -> AsyncIterator[None]:
        """Keep this process's copy of the worker's tags up to date during the block."""
        tasks = (
            asyncio.create_task(self._follow(upstream)),
            asyncio.create_task(self._tick(upstream)),
        )
        try:
            yield
        finally:
            await cancel(*tasks)

    async def _follow(self, upstream: Upstream) -> None:
        while not self._released:
            await upstream.wait_connected(None)
            self._session = upstream.session
            try:
                with suppress(Unavailable, ConnectionClosed, msgspec.DecodeError):
                    await self._replicate(await upstream.connect(protocol.TAGS))
            finally:
                self._disconnect()
            await asyncio.sleep(_RETRY_DELAY)

    async def _replicate(self, connection: Connection) -> None:
        hello = FollowerHello(self.table.shifted(-monotonic()), self._standby)
        self._connection = connection
        await connection.send(protocol.encode(hello))
        while True:
            table = msgspec.msgpack.decode(await connection.recv(decode=False), type=TagTable)
            self._check_stall()
            if self._connection is not connection or self._released:
                return
            if table.revision[0] != self._table.revision[0]:
                _log.info("carrying_tags", epoch=table.revision[0])
            self._table = table.shifted(monotonic())
            if table.tags:
                self._on_tags()
            await connection.send(b"")

    async def _tick(self, upstream: Upstream) -> None:
        while True:
            await asyncio.sleep(_TICK)
            self._check_stall()
            if upstream.session not in (None, self._session):
                # The RPC client has reconnected, perhaps to a new worker, so reconnect too. Our
                # connection may not close by itself if a child of the previous worker has inherited
                # it.
                self._disconnect()

    def _check_stall(self) -> None:
        before, self._last_tick = self._last_tick, monotonic()
        if self._last_tick - before > STALL_TIMEOUT:
            self._table = TagTable()
            self._disconnect()

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            protocol.abort(connection)


async def serve_follower(connection: Connection, tags: SharedTags, hello: FollowerHello) -> None:
    """Send the node's tags to another process (a follower), and again after every change.

    First pass the follower's own copy to `SharedTags.offer`, because it may contain tags from
    before a takeover.

    This ends when the follower disconnects, or doesn't confirm a change in time.
    """
    tags.offer(hello.table.shifted(monotonic()))
    with tags.copy() as copy, suppress(TimeoutError):
        closed = asyncio.create_task(connection.wait_closed())
        closed.add_done_callback(lambda _: copy.outdated.set())
        try:
            while True:
                copy.outdated.clear()
                table = tags.table
                async with lag_tolerant_timeout(CONFIRM_TIMEOUT):
                    await connection.send(protocol.encode(table.shifted(-monotonic())))
                    await connection.recv()
                tags.confirm(copy, table.revision)
                await copy.outdated.wait()
        finally:
            closed.cancel()
