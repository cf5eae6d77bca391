"""Creates clients for the Redis server that the processes of one node share.

Every call has a short timeout, and this module never retries. Retrying is left to the caller, which
knows what to do in the meantime and what has changed by the time Redis responds.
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
from gossip.core.errors import Unavailable
from gossip.texts.redis_errors import explain

CALL_TIMEOUT: Final = 2.0
"""The timeout for a Redis call in seconds. It is shorter than the default lease term."""


class RedisUnavailable(Unavailable):
    """Redis didn't respond, or rejected a command. Clients may see the message."""

    caused_by = "layer_failing"


class RedisUnfit(RedisUnavailable):
    """Redis is configured in a way that the node can't use. For example, it forbids Lua scripts."""


@asynccontextmanager
async def redis_timeout() -> AsyncIterator[None]:
    """Limit the Redis calls in this block to a total of `CALL_TIMEOUT` seconds.

    Raises `RedisUnavailable` if a call fails. The command may have run anyway, or may still run
    later, because a paused server that resumes still reads from connections that we have closed.
    """
    try:
        async with asyncio.timeout(CALL_TIMEOUT):
            yield
    except MovedError as error:
        why = "GOSSIP_REDIS_URL leads to a Redis Cluster: use a single Redis, or Sentinel"
        raise RedisUnfit(why) from error
    except (RedisError, TimeoutError) as error:
        raise RedisUnavailable(f"the node can't use Redis ({explain(error)[0]})") from error


class Script:
    """A Lua script for one Redis client. The source is sent only if Redis hasn't cached it."""

    def __init__(self, redis: Redis, source: str) -> None:
        self._redis = redis
        self._run = redis.register_script(source)

    async def __call__(self, keys: Sequence[str], *arguments: str | bytes | int) -> Any:
        """Run the script and return its result. Raises `RedisUnavailable`."""
        async with redis_timeout():
            try:
                return await self._run(keys=keys, args=arguments)
            except ResponseError as error:
                # Disconnect, because this server may have become a replica and a new connection
                # will reach the primary. Do so for any error, because Redis 6.2 wraps `READONLY` in
                # a generic one.
                await self._redis.connection_pool.disconnect()
                if isinstance(error, NoPermissionError) or "unknown command" in str(error):
                    why = (
                        "Redis must let a worker run scripts on the node's keys. Give the user in"
                        " GOSSIP_REDIS_URL the permission +@scripting, and access to those keys."
                    )
                    raise RedisUnfit(why) from error
                raise


@asynccontextmanager
async def open_redis(url: str) -> AsyncIterator[Redis]:
    """Yield a Redis client for this event loop. It connects on first use and is closed on exit."""
    parsed = parse_redis_url(url)
    options: dict[str, Any] = server_options(parsed) | {"ssl": parsed.tls is not None}
    async with AsyncExitStack() as held:
        if parsed.service is not None:
            sentinel = Sentinel(parsed.hosts, sentinel_kwargs=sentinel_options(parsed))
            held.push_async_callback(sentinel.aclose)
            client: Redis = sentinel.master_for(parsed.service, **options)
        elif parsed.path is not None:
            client = Redis(unix_socket_path=parsed.path, **options)
        else:
            host, port = parsed.hosts[0]
            client = Redis(host=host, port=port, **options)
        try:
            yield client
        finally:
            # Ignore errors. A hanging server doesn't respond to a TLS shutdown, but the connection
            # is closed anyway.
            with suppress(RedisError):
                await client.aclose()
