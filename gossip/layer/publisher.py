"""Sends the node's changes and application messages to its groups on the channel layer.

The publisher reads changes through an ordinary watch, so writes don't wait for it. The watch ends
if the publisher falls too far behind, or if the engine moves to another process. The publisher then
opens a new watch and starts a new stream.

A failed message is never retried. Its sequence number stays used, so consumers see a gap.

A consumer can detect a gap only when a later message arrives. The publisher therefore also sends
empty messages as heartbeats: when a stream starts, soon after a change or a failure, and
periodically while idle.
"""

import asyncio
import secrets
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from functools import partial
from time import monotonic
from typing import Any, Final

from channels.exceptions import InvalidChannelLayerError
from channels.layers import InMemoryChannelLayer, get_channel_layer
from django.conf import settings

from gossip import services
from gossip.core.errors import GossipError
from gossip.layer.groups import (
    ENTRIES,
    MEMBERS,
    MESSAGES,
    Item,
    group_name,
    message_of,
    wait_until_used,
)
from gossip.logs.logger import Outage, get_logger
from gossip.services import Subscription, WatchEnded
from gossip.texts.redis_errors import explain, library_text

BATCH_DELAY: Final = 0.025
"""The minimum pause between batches of changes, in seconds.

Changes are batched because sending a message costs about as much as a write. There is no pause
after a batch that has reached `FULL_BATCH_BYTES` bytes.
"""
FULL_BATCH_BYTES: Final = 262_144
"""The size in bytes at which a batch of changes counts as full. No pause follows a full batch."""
SEND_TIMEOUT: Final = 2.0
"""The number of seconds after which a send to the channel layer is abandoned."""
HEARTBEAT_SOON: Final = 2.0
"""The number of seconds after a change or a failed send at which an empty message is sent."""
HEARTBEAT: Final = 30.0
"""The number of seconds between empty messages while nothing changes."""
RETRY_DELAY: Final = 1.0
"""The number of seconds to wait before reopening a watch that has ended."""

_log = get_logger()


async def publish_shared(prefixes: tuple[str, ...], topics: tuple[str, ...] = ()) -> None:
    """Publish until cancelled, if the channel layer is shared between processes, as with Redis.

    Run this only in the process that runs the engine.
    """
    try:
        layer = get_channel_layer()
    except InvalidChannelLayerError as error:
        _log.warning("layer_missing", detail=str(error))
        return
    if layer is None:
        _log.warning(
            "layer_missing",
            detail="CHANNEL_LAYERS has no default layer, so changes and messages aren't published"
            " to consumers. Add a 'default' entry to CHANNEL_LAYERS.",
        )
    elif not isinstance(layer, InMemoryChannelLayer):
        await publish(layer, prefixes, topics)


async def publish_in_memory(prefixes: tuple[str, ...], topics: tuple[str, ...] = ()) -> None:
    """Publish until cancelled, if the channel layer is an `InMemoryChannelLayer`.

    Each web process has its own layer, so run this in every web process. It must run in the
    server's event loop, because the layer's queues can't wake consumers in another loop.
    """
    await wait_until_used()
    layer = get_channel_layer()
    if isinstance(layer, InMemoryChannelLayer):
        await publish(layer, prefixes, topics)


async def publish(layer: Any, prefixes: tuple[str, ...], topics: tuple[str, ...] = ()) -> None:
    """Publish to the node's groups on `layer` until cancelled.

    If `prefixes` isn't empty, this publishes member changes, and changes to keys that start with
    one of the prefixes. If `topics` isn't empty, it publishes the messages whose topic starts with
    one of those strings, and notices of missed messages.
    """

    def wanted_entry(item: Item) -> bool:
        return item.key is not None and item.key.startswith(prefixes)

    def wanted_message(item: Item) -> bool:
        return item.key is None or item.key.startswith(topics)

    outage = Outage("publishing")
    async with asyncio.TaskGroup() as tasks:
        if prefixes:
            watch = partial(services.watch, prefix=_single_prefix(prefixes), internal=True)
            wanted = {ENTRIES: wanted_entry, MEMBERS: lambda item: item.key is None}
            tasks.create_task(_publish(layer, outage, watch, wanted))
        if topics:
            listen = partial(services.alisten, _single_prefix(topics), internal=True)
            tasks.create_task(_publish(layer, outage, listen, {MESSAGES: wanted_message}))


async def _publish(
    layer: Any,
    outage: Outage,
    subscribe: Callable[[], AbstractAsyncContextManager[Subscription[Any]]],
    wanted: Mapping[str, Callable[[Item], bool]],
) -> None:
    """Forward a subscription's items to groups, and subscribe again whenever it ends.

    `wanted` maps each group's message type to a predicate that selects the items for that group.
    """
    while True:
        try:
            async with subscribe() as watch:
                node_id = (await services.aoverview()).me.node_id
                groups = {_Group(layer, kind, node_id, outage): wanted[kind] for kind in wanted}
                await _forward(watch, groups)
        except WatchEnded as ended:
            if ended.reason == "slow":
                _log.info(
                    "publishing_behind",
                    detail="The channel layer can't keep up with the node, so consumers miss"
                    " changes. Check the layer's server, or publish fewer prefixes and"
                    " topics.",
                )
        except GossipError as error:
            # Retry later. For example, the node may still be catching up, or another process may be
            # taking it over.
            _log.debug("publishing_waits", detail=str(error))
        await asyncio.sleep(RETRY_DELAY)


def _single_prefix(prefixes: tuple[str, ...]) -> str:
    """Return the prefix to subscribe to.

    A subscription supports only one prefix. If there are several, subscribe to everything and leave
    the filtering to the caller.
    """
    return prefixes[0] if len(prefixes) == 1 else ""


class _Group:
    """Sends one stream of consecutively numbered messages to one group."""

    def __init__(self, layer: Any, message_type: str, node_id: str, outage: Outage) -> None:
        self._layer = layer
        self._type = message_type
        self._name = group_name(message_type, node_id)
        self._outage = outage
        self._stream = secrets.token_hex(8)
        self._number = 0
        self.due = monotonic()
        """The monotonic time at which the next message must be sent, even if it is empty."""

    async def send(self, changes: list[Item]) -> None:
        """Send these changes. If there are none, send an empty heartbeat once `due` has passed."""
        if not changes and monotonic() < self.due:
            return
        self._number += 1
        sent = await self._try_send(message_of(self._type, self._stream, self._number, changes))
        at_rest = sent and not changes and self._number > 1
        self.due = monotonic() + (HEARTBEAT if at_rest else HEARTBEAT_SOON)

    async def _try_send(self, message: dict[str, Any]) -> bool:
        try:
            async with asyncio.timeout(SEND_TIMEOUT):
                await self._layer.group_send(self._name, message)
        except Exception as error:  # noqa: BLE001  # exception types vary by layer
            text = library_text(error, settings.GOSSIP.redis_passwords)
            self._outage.begin(explain(error, quote=False)[0], error=text)
            return False
        self._outage.end()
        return True


async def _forward(
    watch: Subscription[Any], groups: Mapping[_Group, Callable[[Item], bool]]
) -> None:
    paused_until = 0.0
    while True:
        changes = await _batch(watch, min(group.due for group in groups) - monotonic())
        # Sleep for whatever remains of the minimum pause between batches. Sleeping right after
        # each send instead would wake the process twice for a single change.
        await asyncio.sleep(paused_until - monotonic())
        full = await _fill(changes, watch)
        began = monotonic()
        for group, wants in groups.items():
            await group.send([change for change in changes if wants(change)])
        # Unless the batch was full, pause for at least as long as the send took, up to
        # `SEND_TIMEOUT`. An in-memory layer runs in the node's event loop, and with many consumers
        # it would otherwise use most of the loop's time.
        pause = max(BATCH_DELAY, min(monotonic() - began, SEND_TIMEOUT))
        paused_until = 0.0 if full else monotonic() + pause


async def _batch(watch: Subscription[Any], within: float) -> list[Item]:
    """Return the next batch of changes, or an empty list if none arrives in `within` seconds."""
    with suppress(TimeoutError):
        async with asyncio.timeout(within):
            return await watch.batch()
    return []


async def _fill(changes: list[Item], watch: Subscription[Any]) -> bool:
    """Extend `changes` with already queued changes, and return True if the batch is now full."""
    size = sum(change.size for change in changes)
    while size < FULL_BATCH_BYTES and watch.has_changes:
        batch = await watch.batch()
        changes += batch
        size += sum(change.size for change in batch)
    return size >= FULL_BATCH_BYTES
