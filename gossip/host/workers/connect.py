"""Connects a process to the node that another one runs.

A web process connects in its event loop. A program that serves nothing, such as a shell, a command
or a WSGI process, connects in a thread when it first uses `gossip.services`.
"""

import asyncio
import os
import threading
import time
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager, suppress
from math import inf
from typing import Any, Final, TypeVar

import msgspec
from django.conf import settings as django_settings
from django.db import connections

from gossip.conf import NodeSettings
from gossip.host.workers import snapshot_cache
from gossip.host.workers.redis_backends import open_layer
from gossip.rpc.remote import RemoteNode
from gossip.rpc.server import Address, local_address
from gossip.runtime import registry
from gossip.runtime.ports import NodePort, Unavailable
from gossip.runtime.tasks import cancel, in_thread
from gossip.stores.lock import EngineLock
from gossip.utils.under_test import is_tested

T = TypeVar("T")

FIND_WITHIN: Final = 5.0
"""Seconds to find the node, which another process may be taking over."""
RESTART_WITHIN: Final = 300.0
"""Seconds without a sign of life after which a node counts as gone, and its database as old."""
_TOUCH_INTERVAL: Final = 20.0
_SNAPSHOT_TIMEOUT: Final = 0.5
"""Seconds that a new connection waits for the snapshot in Redis, lacking other signs of life."""

_connection: "_Connection | None" = None
_connection_lock = threading.Lock()


def startup_timeout(settings: NodeSettings) -> float:
    """Return the seconds that a web process waits for the node before it takes requests.

    The holder of the lock is there, and may load a million entries. A worker may not be.
    """
    return 10.0 if settings.redis_url is None else 2.0


async def connect(settings: NodeSettings, *, foreign: bool = False) -> RemoteNode:
    """Return the node of these settings, whichever process runs it, now or later.

    Returns after the first attempt to connect. Call `RemoteNode.close` at the end. `foreign`: it is
    not the project's node, so the project's database has other data.
    """
    alias = None if foreign else settings.database_alias

    async def find() -> Address | None:
        return local_address(settings.data_dir)

    if settings.redis_url is None:
        node = RemoteNode(find, alias)
    else:
        node = await _by_redis(settings, settings.redis_url, alias)
    try:
        await node.client.begin()
    except asyncio.CancelledError:
        await node.close()
        raise
    return node


async def _by_redis(settings: NodeSettings, url: str, alias: str | None) -> RemoteNode:
    # Imported here, because other nodes need no client of Redis.
    from gossip.host.workers import announcements
    from gossip.host.workers.lease import worker_address
    from gossip.host.workers.redis_client import RedisUnavailable, open_redis

    last: Address | None = None

    async def find() -> Address | None:
        nonlocal last
        try:
            found = await worker_address(redis, settings.redis_prefix)
        except RedisUnavailable:
            # No standby takes over without Redis, so the worker is where it was.
            if address := last or local_address(settings.data_dir):
                return address
            raise
        try:
            last = None if found is None else msgspec.msgpack.decode(found, type=Address)
        except msgspec.DecodeError as error:
            raise Unavailable("the worker of this node runs another version") from error
        return last

    node = RemoteNode(find, alias)
    redis = await node.held.enter_async_context(open_redis(url))
    layer = await node.held.enter_async_context(open_layer(settings))
    for work in (
        announcements.listen(layer, node.client.reconnect_now),
        snapshot_cache.poll_snapshots(settings, node),
    ):
        node.held.push_async_callback(cancel, asyncio.create_task(work))
    return node


@contextmanager
def attached(settings: NodeSettings, *, within: float = FIND_WITHIN) -> Iterator[None]:
    """Connect `gossip.services` to the node in a program that serves nothing.

        with attached(settings.GOSSIP):
            services.set("jobs/last", job.id)

    Services find the node of the project's settings by themselves; this waits for it, and takes
    those of another node too. The connections run in a thread. Raises `ConfigurationError`,
    `Unavailable` if no node is found `within` seconds, and `RuntimeError` if this process runs
    another node or is attached to one.
    """
    foreign = _identity(settings) != _identity(django_settings.GOSSIP)
    if settings.redis_url is None and not foreign:
        shared = _shared_connection()
        shared.run(shared.node.client.wait_connected(within))
        if not registry.has_own_node() and registry.running() not in (None, shared.node):
            raise RuntimeError("this process is attached to another node already")
        yield
        return
    if foreign and registry.has_own_node():
        raise RuntimeError("this process runs a node already, so it cannot attach to another")
    connection = _Connection(settings, foreign=foreign)
    node = connection.node
    try:
        connection.run(node.client.wait_connected(within))
        registry.register(node)
        yield
    finally:
        registry.unregister(node)
        connection.close()


def _identity(settings: NodeSettings) -> tuple[object, ...]:
    """Return what decides which node these settings lead to."""
    redis = settings.redis_url and (settings.redis_url, settings.redis_prefix)
    return settings.data_dir.resolve(), redis


class _Connection:
    """A thread that is connected to the node, even to one that starts later."""

    def __init__(self, settings: NodeSettings, *, foreign: bool = False) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run_loop, name="gossip", daemon=True)
        self._thread.start()
        self.node = self.run(connect(settings, foreign=foreign))
        self.snapshot_deadline = time.monotonic() + _SNAPSHOT_TIMEOUT

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run this coroutine in the thread, and wait for its result."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def close(self) -> None:
        self.run(self.node.close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()

    def _run_loop(self) -> None:
        self._loop.run_forever()
        self._loop.close()


def connect_to_running() -> registry.NodeHandle | None:
    """Return the node that another process runs with the project's settings, if any."""
    if is_tested():
        return None
    if (found := _connection) is None:
        settings = django_settings.GOSSIP
        # Without a socket or Redis there is none, and we need no thread.
        if not (settings.redis_url or local_address(settings.data_dir)):
            return None
        found = _shared_connection()
    return found.node if found.node.client.connected else None


def _absent_node() -> NodePort | None:
    """Return the project's node, which does not respond now, if it may be restarting."""
    settings = django_settings.GOSSIP
    if is_tested():
        return None
    away_for = inf
    with suppress(OSError):
        away_for = time.time() - EngineLock(settings.data_dir).path.stat().st_mtime
    if away_for < RESTART_WITHIN:
        return _shared_connection().node
    # Workers on other machines leave no lock here, but a snapshot in Redis.
    elsewhere = settings.redis_url and connections[settings.database_alias].vendor != "sqlite"
    if (found := _connection) is None or (away_for == inf and not elsewhere):
        return None
    while elsewhere and found.node.away_for == inf and time.monotonic() < found.snapshot_deadline:
        time.sleep(0.01)
    return found.node if found.node.away_for < RESTART_WITHIN else None


async def keep_lock_fresh(settings: NodeSettings) -> None:
    """Touch the lock file until cancelled: it shows a new process when the node last ran."""
    path = EngineLock(settings.data_dir).path
    while True:
        with suppress(OSError):
            await in_thread(lambda: os.utime(path))
        await asyncio.sleep(_TOUCH_INTERVAL)


def _shared_connection() -> _Connection:
    """Return the one connection of this process to the node."""
    global _connection  # noqa: PLW0603
    with _connection_lock:
        if _connection is None:
            _connection = _Connection(django_settings.GOSSIP)
            # The app's own function imports this module at each call: a fifth of a read.
            registry.set_fallback(connect_to_running)
        return _connection


def _reset_after_fork() -> None:
    """Reset a forked process: it lacks the thread, and may have a lock that nobody releases."""
    global _connection, _connection_lock
    _connection, _connection_lock = None, threading.Lock()


registry.set_offline_reader(_absent_node)
os.register_at_fork(after_in_child=_reset_after_fork)
