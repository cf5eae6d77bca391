"""Finds out whether a node with Redis has no worker, and whether a web process may replace it.

A plain `rungossip` may be a web process in a container that doesn't have the worker's volume. If it
ran the node, it would serve an empty or outdated database, and keep the real worker out. It
therefore runs the node only if it is sure to have the node's data.
"""

import asyncio
from contextlib import closing, suppress
from time import monotonic
from typing import Final

import msgspec
from django.db import connections
from redis.asyncio import Redis

from gossip.conf import NodeSettings
from gossip.conf.redis_url import parse_redis_url
from gossip.core.errors import ConfigurationError
from gossip.core.members.addresses import names_loopback
from gossip.host import connect
from gossip.host.election import presence
from gossip.host.election.election import POLL_INTERVAL, Election
from gossip.host.redis import lease
from gossip.host.redis.client import RedisUnavailable
from gossip.host.redis.grace import Grace
from gossip.host.redis.outage import RedisOutage
from gossip.logs.logger import get_logger
from gossip.rpc.server import Store
from gossip.runtime.tasks import in_thread
from gossip.stores.identity import resolve
from gossip.stores.loading import Contents, contents
from gossip.stores.location import database_name
from gossip.stores.lock import NO_PORT
from gossip.stores.rows import stored_epoch
from gossip.utils.loopback import is_loopback

LISTEN_TIMEOUT: Final = 10.0
"""Seconds to wait for a web server of this node that has announced our port to open it.

The wait is limited because that server may be in another container, which has its own ports.
"""

_log = get_logger()


class Vacancy:
    """Looks for the node's worker on behalf of a plain `rungossip`.

    `own_redis` is True if the command was given `--with-redis`.
    """

    def __init__(self, settings: NodeSettings, redis: Redis, *, own_redis: bool) -> None:
        self._settings = settings
        self._redis = redis
        self._own_redis = own_redis
        self._last = lease.LastWorker(0, None)
        self._grace = Grace(settings.lease_term / 1000)
        self._outage = RedisOutage("lease", settings)
        self.worker_seen = False
        """Whether a worker has been found, even if it has stopped since then."""

    async def is_port_served(self) -> bool:
        """Return True if this node's own web server listens on our port.

        If the node has no worker, this first gives a web server or a worker that was started
        together with this process some time to appear.
        """
        settings, began = self._settings, monotonic()
        while True:
            with suppress(RedisUnavailable):
                await self._is_vacant()
            announced = presence.is_announced(settings, settings.port)
            if announced and await _is_listening(settings):
                return True
            patience = LISTEN_TIMEOUT if announced else connect.startup_timeout(settings)
            if self.worker_seen or monotonic() - began >= patience:
                return False
            await asyncio.sleep(POLL_INTERVAL)

    async def confirm(self, *, as_worker: bool = False) -> bool:
        """Wait until it is certain that the node has no worker (True), or has one (False).

        With `as_worker`, trust a lease that was missing from the start, as `--no-web` does.
        """
        while not self.worker_seen:
            try:
                if await self._is_vacant(first_look=not as_worker):
                    return True
            except RedisUnavailable as error:
                self._outage.fail(error)
            await asyncio.sleep(POLL_INTERVAL)
        return False

    async def check_data(self) -> None:
        """Raise `ConfigurationError` unless this process is sure to have the node's data.

        Call this after `confirm` has returned True.
        """
        if doubt := await in_thread(self._mismatch_reason):
            raise ConfigurationError(doubt)

    async def warn_of_other_data(self) -> None:
        """Log a warning if Redis remembers a worker with another database than ours."""
        if self._last.epoch:
            try:
                await in_thread(self._check_last_worker)
            except ConfigurationError as error:
                _log.warning("store_differs", detail=str(error))

    async def fill(self, election: Election) -> bool:
        """Become the worker and return True, or return False if another process is first."""
        while not await election.campaign():
            await asyncio.sleep(POLL_INTERVAL)
            if not await self.confirm():
                return False
            await self.check_data()
        presence.announce(self._settings, NO_PORT)
        return True

    async def _is_vacant(self, *, first_look: bool = True) -> bool:
        self.worker_seen |= presence.is_announced(self._settings, NO_PORT)
        if self.worker_seen:
            return False
        prefix = self._settings.redis_prefix
        free = await lease.is_free(self._redis, prefix, self._grace, first_look=first_look)
        self._outage.recover()
        self.worker_seen = self._grace.holder_lives
        if free:
            self._last = await lease.last_worker(self._redis, prefix)
        return free

    def _mismatch_reason(self) -> str:
        """Return why our database may not be the node's, or "" if it is. This method blocks."""
        settings, alias = self._settings, self._settings.database_alias
        if connections[alias].vendor != "sqlite":
            return "The node uses PostgreSQL, so its worker may be meant to run on another machine."
        name, ours = database_name(alias), self._check_last_worker()
        if ours.incarnation is None:
            if self._is_local():
                return ""
            return f"The node has never run on {name}, so its data may be on another machine."
        identity = resolve(settings.node_id, settings.node_state_file, settings.data_dir)
        if ours.node_id != identity.node_id:
            return f"{name} was last used by the node {ours.node_id!r}, not {identity.node_id!r}."
        return ""

    def _check_last_worker(self) -> Contents:
        """Return our database's contents, or raise `ConfigurationError` if Redis expects others."""
        alias, prefix = self._settings.database_alias, self._settings.redis_prefix
        name = database_name(alias)
        with closing(connections[alias]):
            ours = contents(alias=alias)
            epoch = 0 if ours.incarnation is None else stored_epoch(alias) or 0
        if self._last.epoch > epoch or not _continues(self._last.store, name, ours):
            raise ConfigurationError(
                f"The worker that ran most recently with GOSSIP_REDIS_PREFIX={prefix!r} had"
                f" different data from what is now in {name}. If you moved, restored or deleted"
                " the node's data on purpose, you don't need to change any setting. Otherwise,"
                " check GOSSIP_DATA_DIR."
            )
        return ours

    def _is_local(self) -> bool:
        hosts = parse_redis_url(self._settings.redis_url or "").hosts
        on_loopback = all(is_loopback(host) for host, _ in hosts)
        node = self._settings
        urls = filter(None, (node.public_url, node.gossip_public_url))
        private = is_loopback(node.host) and all(map(names_loopback, urls))
        return self._own_redis or (on_loopback and private)


def _continues(store: bytes | None, name: str, ours: Contents) -> bool:
    """Return True unless Redis describes a run of the node that our database doesn't contain."""
    if not store:
        return True
    try:
        theirs = msgspec.msgpack.decode(store, type=Store)
    except msgspec.DecodeError:
        return False
    same = (theirs.node_id, theirs.database) == (ours.node_id, name)
    return same and theirs.incarnation <= (ours.incarnation or 0)


async def _is_listening(settings: NodeSettings) -> bool:
    try:
        async with asyncio.timeout(1):
            _, writer = await asyncio.open_connection(settings.host, settings.port)
    except OSError:
        return False
    writer.close()
    return True
