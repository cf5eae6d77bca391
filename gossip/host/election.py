"""Decides which process runs the engine. Without Redis, the lock of the data directory does.

The winner serves the others on a socket in that directory. When it ends, the kernel frees the
lock, and the next process that requests it wins.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final, Protocol

from gossip.conf import NodeSettings, data_dir
from gossip.conf.settings import DEFAULT_PORT
from gossip.core.errors import ConfigurationError
from gossip.core.wire.addresses import names_loopback, place
from gossip.host.launch import Role, launch
from gossip.host.redis import snapshot_cache
from gossip.rpc.server import RpcServer, serve_locally
from gossip.runtime.engine import Engine
from gossip.stores.lock import NO_PORT, DirectoryTaken, EngineLock, LockHolder
from gossip.utils.log import get_logger

POLL_INTERVAL: Final = 0.25
"""Seconds between two tries of a process that has lost."""
GIVE_WAY_WITHIN: Final = 5.0
"""Seconds for a node in development to stop. Its process may be suspended."""
RUNS_ELSEWHERE: Final = (
    "another process runs the node, with the peers and other settings that it was given"
)

_log = get_logger()


class PortServed(Exception):
    """The node's web server has the port of this `rungossip`, which can only be a worker."""


class Election(Protocol):
    """The candidacy of one process."""

    @property
    def last_epoch(self) -> int:
        """The latest epoch that other processes have seen; they ignore lower ones."""

    @property
    def has_successor(self) -> bool:
        """Whether another process will go on with the node as soon as this one ends."""

    @property
    def why_lost(self) -> str:
        """Why `campaign` has returned False, for the log."""

    async def campaign(self) -> bool:
        """Try to win. Raises `PortServed`, or `ConfigurationError` if this process never can."""

    async def wait_won(self) -> None:
        """Try again until this process wins. Raises `ConfigurationError` if it must not."""

    def lead(self, engine: Engine, epoch: int) -> AbstractAsyncContextManager[None]:
        """Serve the other processes during this block. The engine is loaded, and has not begun."""


@asynccontextmanager
async def by_lock(settings: NodeSettings, role: Role) -> AsyncIterator[Election]:
    """Stand for election by the lock during this block."""
    data_dir.prepare(settings)
    lock = EngineLock(settings.data_dir)
    try:
        yield _LockElection(settings, role, lock)
    finally:
        lock.release()


class _LockElection:
    last_epoch = 0
    why_lost = RUNS_ELSEWHERE
    has_successor = False
    """Always false: the lock does not show who waits, and mostly the whole server stops."""

    def __init__(self, settings: NodeSettings, role: Role, lock: EngineLock) -> None:
        self._settings = settings
        self._role = role
        self._lock = lock
        self._directory = settings.data_dir.stat()
        self._joins = data_dir.local_peer_ports(settings)

    async def campaign(self) -> bool:
        deadline = time.monotonic() + GIVE_WAY_WITHIN
        while self._gives_way(taken := self._try()) and time.monotonic() < deadline:  # noqa: ASYNC110  # as below
            await asyncio.sleep(POLL_INTERVAL)
        advice = self._port_advice()
        if taken is None and advice:
            _log.warning("port_differs", detail=f"{advice}, unless a proxy forwards that port")
        if taken is not None and (holder := taken.holder) is not None:
            if advice and holder.endpoint != self._settings.gossip_public_url:
                directory = f"GOSSIP_DATA_DIR={self._settings.data_dir}"
                raise ConfigurationError(
                    f"{directory} is in use: process {holder.pid} runs another node there; {advice}"
                )
            if self._role is Role.SERVER and holder.web and holder.port == self._settings.port:
                raise PortServed(f"process {holder.pid} serves port {holder.port}")
            if not self._is_ours(holder):
                raise taken
            self._compare_urls(holder)
        return taken is None

    async def wait_won(self) -> None:
        while self._has_directory():
            if self._try() is None:
                return
            # A blocking `flock` cannot be cancelled.
            await asyncio.sleep(POLL_INTERVAL)
        detail = (
            "it was replaced, or its lock deleted: restart this process, or it cannot take over"
        )
        _log.error("data_dir_lost", data_dir=str(self._settings.data_dir), detail=detail)
        # This process may have the only port through which the worker's keys can be exported.
        await asyncio.Event().wait()

    def _has_directory(self) -> bool:
        try:
            # A deletion takes the files first, and a try would create this one anew.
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
                joins=self._joins,
            )
        except DirectoryTaken as taken:
            if development:
                # A development node must not stand by: by the time it wins, the node may have
                # members.
                raise
            if self._gives_way(taken):
                self._lock.request()
            return taken
        return None

    def _port_advice(self) -> str | None:
        """Return what to set if this server announces another port of this machine than its own."""
        node, url = self._settings, self._settings.gossip_public_url
        if self._role not in {Role.SERVER, Role.WEB} or node.embedded or url is None:
            return None
        there = place(url)
        if there.port == node.port or not (names_loopback(url) or there.host == node.host):
            return None
        return (
            f"GOSSIP_PUBLIC_URL announces port {there.port}, but this process listens on"
            f" {node.port}: set PORT={there.port}"
        )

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
        if self._role in {Role.WORKER, Role.IN_SITE} or holder.port == NO_PORT:
            return True
        if holder.port == self._settings.port:
            if self._role is Role.WEB and holder.web:
                # The `PORT` of a Daphne without an address may be that of a supervisor or a proxy.
                return not launch().address and holder.url == self._settings.public_url
            return self._role is Role.SIBLING
        # The default URL has the port in it.
        return holder.url == self._settings.public_url or self._is_web_beside_rungossip(holder)

    def _is_web_beside_rungossip(self, holder: LockHolder) -> bool:
        """Whether one of us is the web server, and the other a `rungossip` on its default port.

        By default, whichever runs the engine announces its own port, so peers reach the node.
        """
        if holder.port in self._joins or self._settings.port in holder.joins:
            return False
        if holder.web:
            return self._role is Role.SERVER and self._settings.port == DEFAULT_PORT
        return self._role is Role.WEB and holder.port == DEFAULT_PORT

    def _compare_urls(self, holder: LockHolder) -> None:
        """Warn if `rungossip` announces other URLs than its web server when it runs the node."""
        node, is_web = self._settings, self._role is Role.WEB
        ours, theirs = (node.public_url, node.gossip_public_url), (holder.url, holder.endpoint)
        defaults = _default_urls(node.port), _default_urls(holder.port)
        # With default URLs, each of two servers announces a port on which it listens.
        both_right = self._role.has_port and (ours, theirs) == defaults
        if is_web == holder.web or ours == theirs or both_right:
            return
        url, endpoint = ours if is_web else theirs
        detail = (
            "peers may not reach the node while `rungossip` runs it: give both processes the same"
            f" URLs, such as PUBLIC_URL={url} GOSSIP_PUBLIC_URL={endpoint or 'none'}"
        )
        _log.warning("urls_differ", detail=detail)

    @asynccontextmanager
    async def lead(self, engine: Engine, epoch: int) -> AsyncIterator[None]:  # noqa: ARG002
        settings = self._settings
        server = RpcServer(engine.hub, engine.port, shared=engine, settings=settings)
        async with (
            serve_locally(server, settings.data_dir),
            snapshot_cache.publish_snapshots(settings, engine),
        ):
            yield


def _default_urls(port: int) -> tuple[str, str]:
    return f"http://localhost:{port}", f"ws://localhost:{port}/ws"
