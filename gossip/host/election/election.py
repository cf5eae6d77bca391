"""Elects the process that runs the engine. Without Redis, a lock on the data directory decides.

The process that acquires the lock serves the other processes on a socket in that directory. When
that process exits, the kernel releases the lock, and the next process that requests it wins.

A process that loses checks that the winner belongs to the same node (see `same_node`). For example,
a server that advertises a local port other than `PORT` refuses to use a data directory in which
another node is running.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final, Protocol

from gossip.conf import NodeSettings, data_dir
from gossip.host.election import presence
from gossip.host.launch import Role
from gossip.host.redis import snapshot_cache
from gossip.host.same_node import check_same_node
from gossip.logs.logger import get_logger
from gossip.rpc.server import RpcServer, serve_locally
from gossip.runtime.engine import Engine
from gossip.stores.lock import NO_PORT, DirectoryTaken, EngineLock

POLL_INTERVAL: Final = 0.25
"""Seconds between attempts to win the election, in a process that has lost it."""
RELEASE_TIMEOUT: Final = 5.0
"""Seconds to wait for a node that started automatically in development to release its lock.

The wait is limited because that node's process may be suspended.
"""

_log = get_logger()


class Election(Protocol):
    """The interface through which a process competes to be the one that runs the engine."""

    @property
    def last_epoch(self) -> int:
        """The epoch (the count of engine starts) that Redis had when this process won.

        A new worker needs a greater epoch, because the node's other processes ignore outdated
        workers. Without Redis, the election doesn't track epochs, so this is 0.
        """

    @property
    def has_successor(self) -> bool:
        """Whether a standby is known to be waiting to take over when this process stops."""

    @property
    def draining(self) -> bool:
        """Whether a web process that can't take over the node is draining."""

    @property
    def why_lost(self) -> str:
        """A log message that states this process's role, after `campaign` has returned False."""

    async def campaign(self) -> bool:
        """Try to become the worker, and return True on success.

        Raises `PortServed` if the node's web server already uses this process's port, or
        `ConfigurationError` if this process can never become the worker.
        """

    async def wait_won(self) -> None:
        """Wait until this process becomes the worker.

        Raises `ConfigurationError` if this process turns out to be misconfigured.
        """

    def lead(self, engine: Engine, epoch: int) -> AbstractAsyncContextManager[None]:
        """Serve the node's other processes for the duration of a `with` block.

        The engine must have loaded its data, but not have started yet.
        """


@asynccontextmanager
async def by_lock(settings: NodeSettings, role: Role) -> AsyncIterator[Election]:
    """Yield an election that uses the data directory's lock, and release the lock afterwards."""
    data_dir.prepare(settings)
    lock = EngineLock(settings.data_dir)
    try:
        yield _LockElection(settings, role, lock)
    finally:
        lock.release()


class _LockElection:
    last_epoch = 0
    draining = False
    why_lost = "Another process runs this node. This process takes over if it stops."
    has_successor = False
    """Always False, because a file lock doesn't show whether another process is waiting for it.

    In most cases the whole server is stopping anyway.
    """

    def __init__(self, settings: NodeSettings, role: Role, lock: EngineLock) -> None:
        self._settings = settings
        self._role = role
        self._lock = lock
        self._directory = settings.data_dir.stat()

    async def campaign(self) -> bool:
        deadline = time.monotonic() + RELEASE_TIMEOUT
        while self._is_development_holder(taken := self._try()) and time.monotonic() < deadline:  # noqa: ASYNC110  # a lock has to be polled
            await asyncio.sleep(POLL_INTERVAL)
        check_same_node(self._settings, self._role, taken)
        if presence.lacks_redis(self._settings):
            # Only warn, because the operator may be moving the node away from Redis.
            detail = (
                "This node's web server uses Redis, but this process doesn't, so the server may not"
                " find it. Set the same GOSSIP_REDIS_URL for this process, and restart it."
            )
            _log.warning("settings", detail=detail)
        if taken is not None and (holder := taken.holder):
            who = "A worker" if holder.port == NO_PORT else f"The web server on port {holder.port}"
            duty = "is its standby" if self._role is Role.WORKER else "forwards requests to it"
            self.why_lost = (
                f"{who} (process {holder.pid}) runs this node. This process {duty}, and takes over"
                " if it stops."
            )
        return taken is None

    async def wait_won(self) -> None:
        while self._has_directory():
            if self._try() is None:
                return
            # Poll, because a blocking `flock` call can't be cancelled.
            await asyncio.sleep(POLL_INTERVAL)
        detail = (
            "The data directory was replaced, or its lock file was deleted, so this process can"
            " no longer take over the node. Restart this process."
        )
        _log.error("data_dir_lost", data_dir=str(self._settings.data_dir), detail=detail)
        # Keep running even though the data directory is gone. The operator may need this process's
        # HTTP port to export the data that the worker still has in memory.
        await asyncio.Event().wait()

    def _has_directory(self) -> bool:
        try:
            # Treat a missing lock file as a deleted data directory. `rm -r` removes the files
            # before the directory, and trying to lock again in between would recreate the lock
            # file.
            self._lock.path.stat()
            return os.path.samestat(self._directory, self._settings.data_dir.stat())
        except OSError as error:
            return not isinstance(error, FileNotFoundError)

    def _try(self) -> DirectoryTaken | None:
        port = self._settings.port if self._role.has_port else NO_PORT
        development = self._role is Role.DEVELOPMENT
        try:
            self._lock.acquire(
                port,
                url=self._settings.public_url,
                development=development,
                web=self._role is Role.WEB,
                endpoint=self._settings.gossip_public_url,
                joins=data_dir.local_peer_ports(self._settings),
            )
        except DirectoryTaken as taken:
            if development:
                # A node that starts automatically in development doesn't wait for the lock. The
                # current holder might join a cluster in the meantime, and this node would then run
                # on that cluster's data without any peers.
                raise
            if self._is_development_holder(taken):
                self._lock.request()
            return taken
        return None

    @staticmethod
    def _is_development_holder(taken: DirectoryTaken | None) -> bool:
        return taken is not None and taken.holder is not None and taken.holder.development

    @asynccontextmanager
    async def lead(self, engine: Engine, epoch: int) -> AsyncIterator[None]:  # noqa: ARG002
        settings = self._settings
        server = RpcServer(
            engine.hub, engine.interface, counters=engine.counters, settings=settings
        )
        async with (
            serve_locally(server, settings.data_dir),
            snapshot_cache.publish_snapshots(settings, engine),
        ):
            yield
