"""Finds the channel layer and the cache that the processes of a node share.

A standalone node has them in `CHANNEL_LAYERS` and `CACHES`. Those of a site are the site's own, and
may be in memory or in another Redis: there the node creates a pair by the same configuration.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from channels import DEFAULT_CHANNEL_LAYER
from channels.layers import channel_layers, get_channel_layer
from django.conf import settings as django_settings
from django.core.cache import BaseCache, caches
from django.utils.module_loading import import_string

from gossip.conf import NodeSettings
from gossip.conf.backends import NODE_CACHE, channel_layer_of, node_cache_of

CLOSE_WITHIN: Final = 0.3
"""Seconds to close the layer: a Redis that hangs does not respond to a TLS close."""


@asynccontextmanager
async def open_layer(settings: NodeSettings) -> AsyncIterator[Any]:
    """Yield the layer in the node's Redis, and close its connections of this loop at the end."""
    # Imported here, because other nodes need no client of Redis.
    from redis.exceptions import RedisError

    # The consumers of a site outlive a node that fails, and must keep their groups.
    if _has_our_layer(settings) and not settings.embedded:
        layer = get_channel_layer()
    else:
        wanted = channel_layer_of(settings)
        layer = import_string(wanted["BACKEND"])(**wanted["CONFIG"])
    try:
        yield layer
    finally:
        with suppress(RedisError, OSError):
            async with asyncio.timeout(CLOSE_WITHIN):
                await layer.flush()


def node_cache(settings: NodeSettings) -> BaseCache:
    """Return the cache for the worker's snapshot. Django has one instance for each thread."""
    if _has_our_cache(settings):
        return caches[NODE_CACHE]
    wanted = node_cache_of(settings)
    cache: BaseCache = import_string(wanted["BACKEND"])(wanted["LOCATION"], wanted)
    return cache


def reconfigure(before: NodeSettings, now: NodeSettings) -> None:
    """Let a standalone node's cache and layer follow an option that sets or drops its Redis."""
    if now.embedded:
        return
    # In place, and with new instances: Django's checks have already read the former settings.
    if _has_our_cache(before):
        django_settings.CACHES[NODE_CACHE] = node_cache_of(now)
        caches[NODE_CACHE] = caches.create_connection(NODE_CACHE)
    if _has_our_layer(before):
        alias = DEFAULT_CHANNEL_LAYER
        django_settings.CHANNEL_LAYERS[alias] = channel_layer_of(now)
        channel_layers.set(alias, channel_layers.make_backend(alias))


def _has_our_cache(settings: NodeSettings) -> bool:
    return django_settings.CACHES.get(NODE_CACHE) == node_cache_of(settings)


def _has_our_layer(settings: NodeSettings) -> bool:
    layers: dict[str, object] = getattr(django_settings, "CHANNEL_LAYERS", {})
    return layers.get(DEFAULT_CHANNEL_LAYER) == channel_layer_of(settings)
