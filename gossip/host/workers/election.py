"""Decides which process runs the engine. Without Redis, the lock of the data directory does.

The winner serves the others on a socket in that directory. When it ends, the kernel frees the
lock, and the next process that requests it wins.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from enum import Enum, auto
from typing import Final, Protocol

from gossip.conf import NodeSettings
from gossip.host.workers import snapshot_cache
from gossip.rpc.server import RpcServer, serve_locally
from gossip.runtime.engine import Engine
from gossip.stores.files import prepare_directory
from gossip.stores.lock import NO_PORT, DirectoryTaken, EngineLock, LockHolder

POLL_INTERVAL: Final = 0.25
"""Seconds between two tries of a process that has lost."""
GIVE_WAY_WITHIN: Final = 5.0
"""Seconds for a node in development to stop. Its process may be suspended."""


class Role(Enum):
    """What kind of process this is. Its entry point knows."""

    SERVER = auto()
    """It is the only process on its port."""
    SIBLING = auto()
    """Its server may run more processes on the same port."""
    EMBEDDED = auto()
    """A sibling within a host project, which the node must not disturb."""
    WORKER = auto()
    """It has no port."""
    DEVELOPMENT = auto()
    """It has no port and no peers, and gives way to all others: see `gossip.host.development`."""

    @property
    def has_port(self) -> bool:
        """Whether the process serves the node's clients and peers."""
        return self not in {Role.WORKER, Role.DEVELOPMENT}

    @property
    def is_guest(self) -> bool:
        """Whether the process belongs to a site, whose limits and memory the node leaves alone."""
        return self in {Role.EMBEDDED, Role.DEVELOPMENT}


class Election(Protocol):
    """The candidacy of one process."""

    @property
    def last_epoch(self) -> int:
        """The latest epoch that other processes have seen; they ignore lower ones."""

    @property
    def has_successor(self) -> bool:
        """Whether another process will go on with the node as soon as this one ends."""

    async def campaign(self) -> bool:
        """Try to win. Raises `ConfigurationError` if the winner is of another node."""

    async def wait_won(self) -> None:
        """Try again until this process wins."""

    def lead(self, engine: Engine, epoch: int) -> AbstractAsyncContextManager[None]:
        """Serve the other processes during this block. The engine is loaded, and has not begun."""


@asynccontextmanager
async def by_lock(settings: NodeSettings, role: Role) -> AsyncIterator[Election]:
    """Stand for election by the lock during this block."""
    prepare_directory(settings.data_dir)
    lock = EngineLock(settings.data_dir)
    try:
        yield _LockElection(settings, role, lock)
    finally:
        lock.release()


class _LockElection:
    last_epoch = 0
    has_successor = False
    """Always false: the lock does not show who waits, and mostly the whole server stops."""

    def __init__(self, settings: NodeSettings, role: Role, lock: EngineLock) -> None:
        self._settings = settings
        self._role = role
        self._lock = lock

    async def campaign(self) -> bool:
        deadline = time.monotonic() + GIVE_WAY_WITHIN
        while self._gives_way(taken := self._try()) and time.monotonic() < deadline:  # noqa: ASYNC110  # as below
            await asyncio.sleep(POLL_INTERVAL)
        if taken is not None and taken.holder is not None and not self._is_ours(taken.holder):
            raise taken
        return taken is None

    async def wait_won(self) -> None:
        while self._try() is not None:  # noqa: ASYNC110  # a blocking `flock` cannot be cancelled
            await asyncio.sleep(POLL_INTERVAL)

    def _try(self) -> DirectoryTaken | None:
        port = self._settings.port if self._role.has_port else NO_PORT
        development = self._role is Role.DEVELOPMENT
        try:
            self._lock.acquire(port, url=self._settings.public_url, development=development)
        except DirectoryTaken as taken:
            if development:
                # A development node must not stand by: by the time it wins, the node may have
                # members.
                raise
            if self._gives_way(taken):
                self._lock.request()
            return taken
        return None

    @staticmethod
    def _gives_way(taken: DirectoryTaken | None) -> bool:
        return taken is not None and taken.holder is not None and taken.holder.development

    def _is_ours(self, holder: LockHolder) -> bool:
        """Whether the winner is a process of our own node, not of a second one in its directory."""
        if holder.shared:
            # The node has workers with Redis, and `GOSSIP_REDIS_URL` is missing here.
            return False
        if holder.development:
            # A development node would ignore our settings, such as peers and cluster keys.
            return False
        # A site may have two servers at once, on two ports, while it is deployed.
        if self._role in {Role.WORKER, Role.EMBEDDED} or holder.port == NO_PORT:
            return True
        if holder.port == self._settings.port:
            return self._role is not Role.SERVER
        # The default URL has the port in it.
        return holder.url == self._settings.public_url

    @asynccontextmanager
    async def lead(self, engine: Engine, epoch: int) -> AsyncIterator[None]:  # noqa: ARG002
        server, settings = RpcServer(engine.hub, engine.port, shared=engine), self._settings
        async with (
            serve_locally(server, settings.data_dir),
            snapshot_cache.publish_snapshots(settings, engine),
        ):
            yield
