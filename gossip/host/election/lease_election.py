"""Elects the active worker of a node through a lease in Redis, and publishes its address.

The workers may be on different machines. The database's epoch is the fencing token that stops a
former worker (see `lease_guard`).
"""

import asyncio
import os
import secrets
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from datetime import UTC, datetime
from functools import partial
from typing import Final

import msgspec
from channels_redis.pubsub import RedisPubSubChannelLayer
from django.db import Error as DatabaseFailure
from django.db import connections
from redis.asyncio import Redis

from gossip.conf import NodeSettings, data_dir
from gossip.core.errors import ConfigurationError
from gossip.core.health import Problem
from gossip.host.election.addresses import worker_hosts
from gossip.host.election.election import POLL_INTERVAL, Election
from gossip.host.election.lease_guard import LeaseGuard
from gossip.host.redis import announcements, snapshot_cache, store_check
from gossip.host.redis.backends import open_layer
from gossip.host.redis.client import RedisUnavailable, RedisUnfit, open_redis
from gossip.host.redis.lease import Lease, worker_address
from gossip.host.redis.outage import RedisOutage
from gossip.host.redis.store_check import Match
from gossip.logs.logger import get_logger
from gossip.rpc.server import Address, RpcServer, serve_locally
from gossip.runtime.engine import Engine
from gossip.runtime.instruments import Vitals
from gossip.runtime.tasks import cancel, in_thread
from gossip.runtime.timers import instant
from gossip.stores.database_reads import StoredEntries
from gossip.stores.identity import resolve
from gossip.stores.lock import EngineLock
from gossip.stores.rows import stored_epoch

STANDBY_TIMEOUT_TERMS: Final = 2
"""A standby counts as lost once it has been missing from Redis for this many lease terms.

The standby's key in Redis expires one term after its last poll, so detecting a dead standby takes
about one term more than this.
"""
RELEASE_TIMEOUT: Final = 0.3
"""Seconds to wait for Redis to release the lease. The whole shutdown must fit into 5 seconds."""

_log = get_logger()


@asynccontextmanager
async def by_lease(
    settings: NodeSettings, url: str, *, web: bool = False
) -> AsyncIterator[Election]:
    """Yield an election that uses a lease in Redis, and release the lease afterwards.

    Pass `web=True` in a web process, which may replace a missing worker but is never a standby.
    """
    async with AsyncExitStack() as held:
        data_dir.prepare(settings)
        # Take a shared lock. Several workers can then use the directory, but a node without Redis
        # can't.
        lock = EngineLock(settings.data_dir)
        lock.acquire(settings.port, shared=True)
        held.callback(lock.release)
        identity = resolve(settings.node_id, settings.node_state_file, settings.data_dir)
        redis = await held.enter_async_context(open_redis(url))
        layer = await held.enter_async_context(open_layer(settings))
        election = LeaseElection(settings, redis, layer, identity.node_id, web=web)
        held.push_async_callback(election.resign)
        yield election


class LeaseElection:
    """Implements `Election` with a lease in Redis."""

    def __init__(
        self,
        settings: NodeSettings,
        redis: Redis,
        layer: RedisPubSubChannelLayer,
        node_id: str,
        *,
        web: bool = False,
    ) -> None:
        self._settings = settings
        self._redis = redis
        self._node_id = node_id
        self._layer = layer
        self._process = f"{socket.gethostname()}:{os.getpid()}"
        self._lease = Lease(
            redis,
            settings.redis_prefix,
            f"{self._process}:{secrets.token_hex(4)}",
            node_id=node_id,
            term=settings.lease_term / 1000,
            web=web,
        )
        self._outage = RedisOutage("lease", settings)
        self.why_lost = (
            "Another process runs this node. This process is its standby, and takes over if it"
            " stops."
        )
        self._keeping: list[asyncio.Task[None]] = []
        """The task that renews the lease while the node loads its data."""
        self._servers: tuple[RpcServer, ...] = ()
        """The servers for the node's other processes, once this worker is active."""

    @property
    def last_epoch(self) -> int:
        return self._lease.last_epoch

    @property
    def has_successor(self) -> bool:
        # Don't count on a standby once our lease has expired, because `has_standby` dates from the
        # last renewal. A worker that starts later will find the cluster's members in the database.
        # Also require a connection from the standby, because its key in Redis remains for one lease
        # term after it has stopped.
        connected = any(server.standbys for server in self._servers)
        return self._lease.held and self._lease.has_standby and connected

    @property
    def draining(self) -> bool:
        return any(server.draining for server in self._servers)

    async def campaign(self) -> bool:
        try:
            won = await self._lease.acquire()
        except RedisUnfit as error:
            raise ConfigurationError(str(error)) from error
        except RedisUnavailable as error:
            self._outage.fail(error)
            self.why_lost = "This process is a standby worker, and is waiting for Redis."
            return False
        if won:
            self._won()
        return won

    async def wait_won(self) -> None:
        changed = asyncio.Event()
        listening = asyncio.create_task(
            announcements.listen(self._layer, changed.set, self._settings)
        )
        checked = False
        try:
            while not await self._is_ours(self._lease.try_acquire()):
                # Check that this standby is connected to the same database as the active worker,
                # but only after seeing that worker renew its lease. If the worker is dead, the
                # operator may have replaced the database on purpose.
                if self._lease.was_standby and not checked:
                    checked = await self._check_store()
                with suppress(TimeoutError):
                    async with asyncio.timeout(POLL_INTERVAL):
                        await changed.wait()
                changed.clear()
        finally:
            await cancel(listening)
        self._won()

    async def _check_store(self) -> bool:
        """Return True if our database matches the active worker's, or False if we can't tell yet.

        Raises `ConfigurationError` if the databases differ, because a takeover would lose writes.
        """
        settings, alias = self._settings, self._settings.database_alias
        try:
            address = await worker_address(self._redis, settings.redis_prefix)
            theirs = msgspec.msgpack.decode(address, type=Address).store if address else None
        except RedisUnavailable, msgspec.DecodeError:
            return False
        if theirs is None:
            return False
        with closing(StoredEntries(alias)) as stored:
            found = await store_check.compare(theirs, alias, stored)
        if found in {Match.OTHER, Match.UNUSED}:
            raise ConfigurationError(store_check.advice(settings))
        return found is Match.SAME

    def _won(self) -> None:
        _log.info("lease_taken")
        self._keeping.append(asyncio.create_task(self._keep()))

    async def _keep(self) -> None:
        while True:
            # Renew often. Loading keeps the event loop busy, so each step of a renewal is delayed.
            await asyncio.sleep(POLL_INTERVAL / 2)
            await self._is_ours(self._lease.acquire())

    async def _is_ours(self, attempt: Awaitable[bool]) -> bool:
        """Return the result of an attempt to acquire the lease, or False if Redis is down."""
        try:
            ours = await attempt
        except RedisUnavailable as error:
            self._outage.fail(error)
            return False
        self._outage.recover()
        return ours

    @asynccontextmanager
    async def lead(self, engine: Engine, epoch: int) -> AsyncIterator[None]:
        """Serve other processes on a TCP port that is published in Redis, and on a Unix socket.

        The Unix socket is in the data directory. Processes on this machine use it if they don't
        have the Redis URL, and as a fallback when they can't reach the worker's TCP address.
        """
        settings = self._settings
        _log.info("taking_over", epoch=epoch)
        guard = LeaseGuard(
            self._lease,
            epoch,
            outage=self._outage,
            epoch_holds=lambda: _epoch_holds(epoch, settings.database_alias),
            announce=partial(announcements.announce, self._layer),
        )
        secret = secrets.token_hex(32)
        server = partial(
            RpcServer,
            engine.hub,
            engine.interface,
            check=guard.check_call,
            lease_left=lambda: self._lease.term - self._lease.age,
            counters=engine.counters,
            settings=settings,
        )
        remote, local = self._servers = server(secret), server(secret)
        # If a web process has handed the node to its only worker, no standby has been lost.
        was_standby = self._lease.was_standby and not self._lease.follows_web
        standby = StandbyMonitor(self._lease, was_standby=was_standby)

        def complete(vitals: Vitals) -> Vitals:
            clients = remote.processes + local.processes
            return msgspec.structs.replace(
                vitals, worker=self._process, standby_since=standby.since, web_processes=clients
            )

        listened, announced = await in_thread(lambda: worker_hosts(settings))
        port = await remote.open(listened, settings.worker_port)
        try:
            store = store_check.describe(settings, self._node_id, engine.incarnation)
            address = Address(epoch, announced, port, secret, store=store)
            self._lease.store = msgspec.msgpack.encode(store)
            guard.address = msgspec.msgpack.encode(address)
            engine.share(guard, lambda: (*standby.reasons, *self._redis_reasons()), complete)
            # From now on the guard renews the lease.
            await cancel(*self._keeping)
            async with (
                serve_locally(local, settings.data_dir),
                snapshot_cache.publish_snapshots(settings, engine, lambda: guard.late),
            ):
                yield
        finally:
            await remote.close()

    def _redis_reasons(self) -> tuple[str, ...]:
        # Wait until the lease has expired, so that one slow reply doesn't raise an alert.
        if self._outage.ongoing and not self._lease.held:
            return (Problem.REDIS.reason("The worker can't renew its lease in Redis."),)
        return ()

    async def resign(self) -> None:
        """Try to release the lease, so that a standby can acquire it immediately."""
        await cancel(*self._keeping)
        with suppress(RedisUnavailable, TimeoutError):
            async with asyncio.timeout(RELEASE_TIMEOUT):
                await self._lease.release()
        await announcements.announce(self._layer)


class StandbyMonitor:
    """Tracks whether the active worker has a standby.

    Pass `was_standby=True` if this worker was the standby before it took over. The health check
    then warns immediately that no standby is left, until a new one appears.
    """

    def __init__(
        self,
        lease: Lease,
        *,
        was_standby: bool = False,
        wall: Callable[[], int] = lambda: instant().wall,
    ) -> None:
        self._lease = lease
        self._wall = wall
        self._since: int | None = None
        self._seen = wall() if was_standby else None

    @property
    def since(self) -> int | None:
        """When a standby was found, as Unix time in milliseconds.

        This is None until one is found, and once it counts as lost (see `STANDBY_TIMEOUT_TERMS`).
        """
        now = self._wall()
        if self._lease.has_standby:
            self._seen = now
            if self._since is None:
                self._since = now
                _log.info("standby_found")
        elif (
            self._since
            and now - (self._seen or 0) > STANDBY_TIMEOUT_TERMS * self._lease.term * 1000
        ):
            self._since = None
            detail = (
                "The standby worker has stopped responding, so nothing would take over if this"
                " worker failed. Start another `manage.py rungossip --no-web`."
            )
            _log.warning("standby_lost", detail=detail)
        return self._since

    @property
    def reasons(self) -> tuple[str, ...]:
        """A health warning if the worker has lost its standby, or else an empty tuple."""
        if self.since is not None or self._seen is None:
            return ()
        lost = datetime.fromtimestamp(self._seen / 1000, UTC)
        return (
            Problem.STANDBY.reason(
                f"none since {lost:%Y-%m-%dT%H:%M:%SZ}, so nothing would take over"
            ),
        )


async def _epoch_holds(epoch: int, alias: str) -> bool:
    """Return True if the database still stores `epoch`, which means that no worker has taken over.

    This retries until the database responds.
    """
    while True:
        try:
            return await in_thread(lambda: _stored_epoch(alias)) == epoch
        except DatabaseFailure as error:
            detail = (
                "This worker can't check whether another one has taken over, and will keep"
                f" trying. Check the node's database, which failed with: {error}"
            )
            _log.warning("epoch_unknown", detail=detail)
            await asyncio.sleep(POLL_INTERVAL)


def _stored_epoch(alias: str) -> int | None:
    with closing(connections[alias]):
        return stored_epoch(alias)
