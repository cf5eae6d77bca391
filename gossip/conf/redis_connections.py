"""Redis connections for the channel layer that reconnect if the server stops responding.

A subscriber only waits for messages, so after a failover it would listen to the old server forever.
TCP connections therefore send pings. TCP keepalive isn't enough: the kernel of a frozen server or
of a proxy still responds.
"""

from typing import Any, Final

from redis import exceptions
from redis.asyncio import Connection, SSLConnection, UnixDomainSocketConnection
from redis.asyncio.connection import AbstractConnection
from redis.asyncio.sentinel import SentinelManagedConnection, SentinelManagedSSLConnection

from gossip.conf.redis_url import RedisUrl

PING_AFTER: Final = 5.0
"""Seconds of silence before a subscription pings Redis. After twice as long, it reconnects."""
POLL_TIMEOUT: Final = 1.0
"""Seconds that a subscription waits for a message before it polls again.

channels-redis polls ten times a second, which takes 40% of the CPU time of an idle web process. A
longer timeout delays nothing, because a poll returns as soon as a message arrives.
"""


class _LongPolling(AbstractConnection):
    async def read_response(self, *arguments: Any, **options: Any) -> Any:
        # Only subscriptions pass a `timeout`.
        if options.get("timeout"):
            options["timeout"] = POLL_TIMEOUT
        return await super().read_response(*arguments, **options)


class _Unix(_LongPolling, UnixDomainSocketConnection):
    pass


class _Pinging(_LongPolling, Connection):
    _silent_for = 0.0
    """The total seconds spent in consecutive polls that returned nothing. We don't use a clock,
    because a pause of this process would then look like silence from Redis.
    """

    async def read_response(self, *arguments: Any, **options: Any) -> Any:
        before, self._silent_for = self._silent_for, 0.0
        response = await super().read_response(*arguments, **options)
        # Only subscriptions pass a `timeout`, so ordinary commands never trigger a ping.
        if response is None and options.get("timeout"):
            if before + POLL_TIMEOUT >= 2 * PING_AFTER:
                # redis-py then reconnects, and subscribes again.
                raise exceptions.ConnectionError("Redis did not answer a ping")
            self._silent_for = before + POLL_TIMEOUT
            if before < PING_AFTER <= self._silent_for:
                await self.send_command("PING")
        return response


class _Tls(_Pinging, SSLConnection):
    pass


class _BySentinel(_Pinging, SentinelManagedConnection):
    pass


class _TlsBySentinel(_Pinging, SentinelManagedSSLConnection):
    pass


def connection_class(url: RedisUrl) -> type[AbstractConnection]:
    """Return the redis-py connection class for a URL."""
    if url.path is not None:
        return _Unix
    if url.service:
        return _BySentinel if url.tls is None else _TlsBySentinel
    return _Pinging if url.tls is None else _Tls
