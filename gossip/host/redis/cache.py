"""Django's Redis cache, made fit for the Redis that holds a node's lease.

`gossip.conf.backends` names these classes.
"""

from typing import Any, Final, NoReturn

import msgspec
from django.core.cache.backends.redis import RedisCache
from redis.sentinel import Sentinel, SentinelConnectionPool

from gossip.rpc.snapshot import EncodedMembers

LARGEST: Final = 16 * 1024 * 1024
"""Bytes of a value. The snapshot of the largest cluster, 20,000 members, has some 12 MB."""


class NodeRedisCache(RedisCache):
    """Refuses to be cleared."""

    def clear(self) -> NoReturn:
        """Raise: Django would empty the whole database, with the leases of all nodes in it."""
        raise NotImplementedError("clear() would delete the node's lease too: delete single keys")


class JsonSerializer:
    """Replaces pickles, by which whoever may write to Redis could run code in the node."""

    def dumps(self, value: Any) -> bytes:
        """Return JSON. An integer is its digits, as Redis needs it for `incr`."""
        return _bounded(msgspec.json.encode(value, enc_hook=_as_json))

    def loads(self, data: bytes) -> Any:
        """Return the value. Raises `ValueError`, or `RecursionError` if it is too deep."""
        return msgspec.json.decode(_bounded(data))


def _as_json(value: object) -> msgspec.Raw:
    if isinstance(value, EncodedMembers):
        return msgspec.Raw(value.json)
    raise TypeError(f"a value in the cache must be JSON, not {type(value).__name__}")


def _bounded(data: bytes) -> bytes:
    if len(data) > LARGEST:
        raise ValueError(f"a value in the cache has at most {LARGEST} bytes, not {len(data)}")
    return data


class SentinelPool:
    """A `pool_class` for Django's cache, which does not know Sentinels."""

    @staticmethod
    def from_url(
        service: str,
        *,
        sentinels: list[tuple[str, int]],
        sentinel_kwargs: dict[str, Any],
        **options: Any,
    ) -> SentinelConnectionPool:
        """Return a pool of connections to the primary. Django passes `LOCATION` and `OPTIONS`."""
        finder = Sentinel(sentinels, sentinel_kwargs=sentinel_kwargs)
        return SentinelConnectionPool(service, finder, **options)
