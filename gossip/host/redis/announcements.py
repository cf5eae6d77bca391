"""Notifies the other processes over the channel layer that the lease has changed hands.

They then read the lease at once. The layer may lose an announcement, so they also poll.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from channels_redis.pubsub import RedisPubSubChannelLayer
from redis.exceptions import RedisError

from gossip.utils.log import Outage

GROUP: Final = "processes"
NOBODY: Final = "processes.probe"
"""A group without members."""
ANNOUNCE_TIMEOUT: Final = 0.3
"""Seconds for an announcement. A worker that renews its lease, or stops, has no time to wait."""
RETRY: Final = 1.0
"""Seconds before the next try to listen, after the layer failed."""


async def announce(layer: RedisPubSubChannelLayer) -> None:
    """Announce that the lease has changed, if Redis responds at once."""
    with suppress(RedisError, OSError):
        async with asyncio.timeout(ANNOUNCE_TIMEOUT):
            await layer.group_send(GROUP, {"type": "worker"})


async def listen(layer: RedisPubSubChannelLayer, on_announcement: Callable[[], None]) -> None:
    """Call `on_announcement` after each announcement, until cancelled."""
    channel = await _join(layer)
    try:
        # From here on the layer reconnects by itself.
        while True:
            # The content does not matter, so neither does one that cannot be decoded.
            with suppress(ValueError):
                await layer.receive(channel)
            on_announcement()
    finally:
        with suppress(RedisError, OSError):
            await layer.group_discard(GROUP, channel)


async def _join(layer: RedisPubSubChannelLayer) -> str:
    """Return a channel in the group. Waits while Redis is away."""
    outage, channel = Outage("layer"), ""
    while True:
        try:
            if not channel:
                # First, because the layer keeps a queue for each channel that it could not open.
                await layer.group_send(NOBODY, {"type": "probe"})
                channel = await layer.new_channel()
            await layer.group_add(GROUP, channel)
        except (RedisError, OSError) as error:
            outage.begin(error)
            await asyncio.sleep(RETRY)
        else:
            outage.end()
            return channel
