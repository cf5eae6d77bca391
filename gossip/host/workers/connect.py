"""Connects a process to the node that another one runs.

A web process connects in its event loop. A program that serves nothing, such as a shell, a command
or a WSGI process, connects in a thread when it first uses `gossip.services`. While no node
runs, it reads the node's database. Under gevent it never connects, and always reads the database.
"""

import asyncio
import os
import socket
import threading
import time
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final, TypeVar, cast

import msgspec
from django.conf import settings as django_settings
from django.db import connections

from gossip.conf import NodeSettings
from gossip.host.workers import snapshot_cache
from gossip.host.workers.redis_backends import open_layer
from gossip.rpc.database_reads import DirectReads
from gossip.rpc.remote import RemoteNode
from gossip.rpc.server import Address, local_address
from gossip.runtime import registry
from gossip.runtime.ports import NodePort, Unavailable
from gossip.runtime.tasks import cancel
from gossip.stores.lock import EngineLock
from gossip.utils.green import NEEDS_THREADS, is_green
from gossip.utils.log import WARN_EVERY, get_logger
from gossip.utils.under_test import is_tested

T = TypeVar("T")

FIND_WITHIN: Final = 5.0
"""Seconds to find the node, which another process may be taking over."""
_PROBE_TIMEOUT: Final = 0.5
"""Seconds that one read a minute waits for a frozen node under gevent."""

_log = get_logger()
_quiet_until = 0.0
"""Monotonic time before which the log says no more that the node is missing."""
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
    # In the log of a site, a worker is a process of its own server or task queue.
    name = "node_connection" if settings.embedded else "worker"

    async def find() -> Address | None:
        return local_address(settings.data_dir)

    if settings.redis_url is None:
        node = RemoteNode(find, alias, name)
    else:
        node = await _by_redis(settings, settings.redis_url, alias, name)
    try:
        await node.client.begin()
    except asyncio.CancelledError:
        await node.close()
        raise
    return node


async def _by_redis(settings: NodeSettings, url: str, alias: str | None, name: str) -> RemoteNode:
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

    node = RemoteNode(find, alias, name)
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
        if is_green():
            raise Unavailable(NEEDS_THREADS)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run_loop, name="gossip", daemon=True)
        self._thread.start()
        self.node = self.run(connect(settings, foreign=foreign))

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
        if is_green() or not (settings.redis_url or local_address(settings.data_dir)):
            return None
        found = _shared_connection()
    return found.node if found.node.client.connected else None


def database_port() -> NodePort | None:
    """Return a port that reads the database of the project's node; None if there can be none."""
    settings = django_settings.GOSSIP
    # Workers on other machines leave no lock here.
    elsewhere = settings.redis_url and connections[settings.database_alias].vendor != "sqlite"
    # `Path.exists` would raise for the directory of another user.
    if not (elsewhere or os.path.exists(EngineLock(settings.data_dir).path)):  # noqa: PTH110
        return None
    if not is_green():
        if _warning_is_due():
            _warn_of_missing_node(settings)
        return _shared_connection().node
    if _warning_is_due() and not (elsewhere or _responds(settings)):
        _warn_of_missing_node(settings)
    return cast("NodePort", DirectReads(settings.database_alias))


def _warning_is_due() -> bool:
    global _quiet_until  # noqa: PLW0603
    if (now := time.monotonic()) < _quiet_until:
        return False
    _quiet_until = now + WARN_EVERY
    return True


def _warn_of_missing_node(settings: NodeSettings) -> None:
    detail = "reads use its database, and miss changes of peers; check `manage.py rungossip`"
    _log.warning("node_missing", data_dir=str(settings.data_dir), detail=detail)


def _responds(settings: NodeSettings) -> bool:
    """Ask the node without an event loop. Its socket proves nothing: a killed node leaves it."""
    if address := local_address(settings.data_dir):
        with suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(_PROBE_TIMEOUT)
            probe.connect(address.path)
            # A whole request, which the node refuses quietly. It would log a silent connection.
            probe.sendall(b"GET / HTTP/1.1\r\n\r\n")
            return bool(probe.recv(1_024))
    return False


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


os.register_at_fork(after_in_child=_reset_after_fork)
