"""Adapts Django's Redis cache backend for use with the Redis server that holds a node's lease.

The settings in `gossip.conf.backends` refer to these classes.
"""

from typing import Any, Final, NoReturn

import msgspec
from django.core.cache.backends.redis import RedisCache
from redis.sentinel import Sentinel, SentinelConnectionPool

from gossip.rpc.snapshot import EncodedMembers

MAX_CACHED_BYTES: Final = 16 * 1024 * 1024
"""The maximum size of a cached value in bytes. A snapshot of 20,000 members needs about 12 MB."""


class NodeRedisCache(RedisCache):
    """Django's Redis cache, with `clear` disabled to protect the node's lease."""

    def clear(self) -> NoReturn:
        """Raise an error, because clearing would flush the Redis database, including all leases."""
        raise NotImplementedError(
            "clear() is disabled for this cache, because it would also delete the node's lease in"
            " Redis. Use delete() or delete_many() instead."
        )


class JsonSerializer:
    """Serializes cached values as JSON.

    With pickle, anyone who can write to Redis could run code in the node.
    """

    def dumps(self, value: Any) -> bytes:
        """Encode a value as JSON. An integer becomes plain digits, as `incr` requires."""
        return _bounded(msgspec.json.encode(value, enc_hook=_as_json))

    def loads(self, data: bytes) -> Any:
        """Decode JSON. Raises `ValueError`, or `RecursionError` if it is nested too deeply."""
        return msgspec.json.decode(_bounded(data))


def _as_json(value: object) -> msgspec.Raw:
    if isinstance(value, EncodedMembers):
        return msgspec.Raw(value.json)
    raise TypeError(
        f"A value in this cache must be JSON, not {type(value).__name__}. Convert it first, or use"
        " another cache."
    )


def _bounded(data: bytes) -> bytes:
    if len(data) > MAX_CACHED_BYTES:
        raise ValueError(
            f"A value in this cache can have at most {MAX_CACHED_BYTES:,} bytes, but this one has"
            f" {len(data):,}. Store a smaller value, or use another cache."
        )
    return data


class SentinelPool:
    """A `pool_class` that adds Redis Sentinel support to Django's cache backend."""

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
