"""Notifies the node's other processes through the channel layer when the lease's holder changes.

A standby then tries to acquire the lease, and clients look up the worker's address again. Both also
poll Redis, because the channel layer can lose messages.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from channels_redis.pubsub import RedisPubSubChannelLayer
from redis.exceptions import RedisError

from gossip.conf import NodeSettings
from gossip.host.redis.outage import RedisOutage

GROUP: Final = "processes"
NOBODY: Final = "processes.probe"
"""A group without members. Sending a message to it tests whether Redis is reachable."""
ANNOUNCE_TIMEOUT: Final = 0.3
"""Seconds allowed for an announcement. This is short so as not to delay a renewal or a stop."""
RETRY_DELAY: Final = 1.0
"""Seconds to wait before subscribing again after the channel layer has failed."""


async def announce(layer: RedisPubSubChannelLayer) -> None:
    """Announce that the lease has changed. Give up silently if Redis fails or is slow."""
    with suppress(RedisError, OSError):
        async with asyncio.timeout(ANNOUNCE_TIMEOUT):
            await layer.group_send(GROUP, {"type": "worker"})


async def listen(
    layer: RedisPubSubChannelLayer, on_announcement: Callable[[], None], settings: NodeSettings
) -> None:
    """Call `on_announcement` after each announcement, until cancelled."""
    channel = await _join(layer, RedisOutage("layer", settings))
    try:
        # After the first subscription, the channel layer reconnects automatically.
        while True:
            # Only the arrival of a message matters, so ignore errors in decoding it.
            with suppress(ValueError):
                await layer.receive(channel)
            on_announcement()
    finally:
        with suppress(RedisError, OSError):
            await layer.group_discard(GROUP, channel)


async def _join(layer: RedisPubSubChannelLayer, outage: RedisOutage) -> str:
    """Create a channel, add it to the group and return it. Retries while Redis is unavailable."""
    channel = ""
    while True:
        try:
            if not channel:
                # Test the connection first, because the layer leaks a queue for each channel that
                # it fails to open.
                await layer.group_send(NOBODY, {"type": "probe"})
                channel = await layer.new_channel()
            await layer.group_add(GROUP, channel)
        except (RedisError, OSError) as error:
            outage.fail(error)
            await asyncio.sleep(RETRY_DELAY)
        else:
            outage.recover()
            return channel
