"""Clients of the Redis that the processes of one node share.

Every call ends soon, even if Redis is gone, and nothing is retried here. The caller knows better
what to do meanwhile, and what has changed by the time Redis responds.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any, Final

from redis.asyncio import Redis
from redis.asyncio.sentinel import Sentinel
from redis.exceptions import MovedError, NoPermissionError, RedisError, ResponseError

from gossip.conf.backends import sentinel_options, server_options
from gossip.conf.redis_url import parse_redis_url
from gossip.runtime.ports import Unavailable

CALL_TIMEOUT: Final = 2.0
"""Seconds for a whole call: less than the default term of the lease, which a call renews."""


class RedisUnavailable(Unavailable):
    """Redis does not respond, or refuses a command. The text is for people."""


class RedisUnfit(RedisUnavailable):
    """This Redis will never serve the node, unless its operator changes it."""


@asynccontextmanager
async def redis_timeout() -> AsyncIterator[None]:
    """Give the calls in this block `CALL_TIMEOUT` seconds in all.

    Raises `RedisUnavailable` if one fails. Its command may have run, or may still run later: a
    paused server goes on to read from connections that we closed meanwhile.
    """
    try:
        async with asyncio.timeout(CALL_TIMEOUT):
            yield
    except TimeoutError as error:
        raise RedisUnavailable(f"Redis did not answer within {CALL_TIMEOUT:g} seconds") from error
    except MovedError as error:
        why = "GOSSIP_REDIS_URL leads to a Redis Cluster: use a single Redis, or Sentinel"
        raise RedisUnfit(why) from error
    except RedisError as error:
        raise RedisUnavailable(f"Redis: {str(error) or type(error).__name__}") from error


class Script:
    """A Lua script of one client, sent in full only to a Redis that does not know it."""

    def __init__(self, redis: Redis, source: str) -> None:
        self._redis = redis
        self._run = redis.register_script(source)

    async def __call__(self, keys: Sequence[str], *arguments: str | bytes | int) -> Any:
        """Run the script and return its result. Raises `RedisUnavailable`."""
        async with redis_timeout():
            try:
                return await self._run(keys=keys, args=arguments)
            except ResponseError as error:
                # This server may have become a replica, and a new connection leads to the primary.
                # The error's class does not tell, because Redis 6.2 wraps `READONLY` in another.
                await self._redis.connection_pool.disconnect()
                if isinstance(error, NoPermissionError) or "unknown command" in str(error):
                    why = f"Redis must let a worker run scripts on the node's keys: {error}"
                    raise RedisUnfit(why) from error
                raise


@asynccontextmanager
async def open_redis(url: str) -> AsyncIterator[Redis]:
    """Open a client for this event loop. It connects when it is used, and is closed at the end."""
    parsed = parse_redis_url(url)
    options = server_options(parsed) | {"ssl": parsed.tls is not None}
    async with AsyncExitStack() as held:
        if parsed.service is not None:
            sentinel = Sentinel(parsed.hosts, sentinel_kwargs=sentinel_options(parsed))
            # Only the latest releases of redis-py close these with the Sentinel.
            for connection in sentinel.sentinels:
                held.push_async_callback(connection.aclose)
            client: Redis = sentinel.master_for(parsed.service, **options)
        elif parsed.path is not None:
            client = Redis(unix_socket_path=parsed.path, **options)
        else:
            host, port = parsed.hosts[0]
            client = Redis(host=host, port=port, **options)
        try:
            yield client
        finally:
            # A hanging server does not respond to a TLS close; the connection is closed anyway.
            with suppress(RedisError):
                await client.aclose()
