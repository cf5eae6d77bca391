"""Sends the changes and the messages of the node to its groups on the channel layer.

Theory of operation. The publisher is a watcher, so the node never waits for it. If it lags too far
behind, or the engine moves to another process, its watch ends, and it begins another with a new
stream. Nothing is sent twice: a message that fails keeps its number, which consumers then miss.

A consumer sees a gap only in a later message. So a group also gets empty messages: when a stream
begins, soon after a change or a failure, and now and then at rest.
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
from gossip.services import Subscription, WatchEnded
from gossip.utils.log import Outage, get_logger

PAUSE: Final = 0.025
"""Seconds for which changes are collected after a message. A message costs as much as a write."""
FULL: Final = 262_144
"""Bytes of changes after which a message takes no more, and the next follows without a pause."""
SEND_WITHIN: Final = 2.0
"""Seconds after which a message counts as lost."""
HEARTBEAT_SOON: Final = 2.0
"""Seconds from a change or a failure to an empty message."""
HEARTBEAT: Final = 30.0
"""Seconds between empty messages at rest."""
RETRY: Final = 1.0
"""Seconds before a watch that ended begins again."""

_log = get_logger()


async def publish_shared(prefixes: tuple[str, ...], topics: tuple[str, ...] = ()) -> None:
    """Publish until cancelled, if processes share the layer. For the process of the engine."""
    try:
        layer = get_channel_layer()
    except InvalidChannelLayerError as error:
        _log.warning("layer_missing", detail=str(error))
        return
    if layer is None:
        _log.warning("layer_missing", detail="CHANNEL_LAYERS has no default: nothing is published")
    elif not isinstance(layer, InMemoryChannelLayer):
        await publish(layer, prefixes, topics)


async def publish_in_memory(prefixes: tuple[str, ...], topics: tuple[str, ...] = ()) -> None:
    """Publish until cancelled, if the layer is in memory. For every process that serves.

    Run it in the event loop of the server: the queues of that layer wake nobody in another.
    """
    await wait_until_used()
    layer = get_channel_layer()
    if isinstance(layer, InMemoryChannelLayer):
        await publish(layer, prefixes, topics)


async def publish(layer: Any, prefixes: tuple[str, ...], topics: tuple[str, ...] = ()) -> None:
    """Publish until cancelled.

    With `prefixes`, that is the changes of such keys and of members; with `topics`, the messages
    whose topics begin so, and gaps.
    """

    def wanted_entry(item: Item) -> bool:
        return item.key is not None and item.key.startswith(prefixes)

    def wanted_message(item: Item) -> bool:
        return item.key is None or item.key.startswith(topics)

    async with asyncio.TaskGroup() as tasks:
        if prefixes:
            watch = partial(services.watch, prefix=_single_prefix(prefixes), internal=True)
            wanted = {ENTRIES: wanted_entry, MEMBERS: lambda item: item.key is None}
            tasks.create_task(_publish(layer, watch, wanted))
        if topics:
            listen = partial(services.alisten, _single_prefix(topics), internal=True)
            tasks.create_task(_publish(layer, listen, {MESSAGES: wanted_message}))


async def _publish(
    layer: Any,
    subscribe: Callable[[], AbstractAsyncContextManager[Subscription[Any]]],
    wanted: Mapping[str, Callable[[Item], bool]],
) -> None:
    """Send each group, named by the type of its messages, the items that it wants."""
    outage = Outage("publishing")
    while True:
        try:
            async with subscribe() as watch:
                node_id = (await services.aoverview()).me.node_id
                groups = {_Group(layer, kind, node_id, outage): wanted[kind] for kind in wanted}
                await _forward(watch, groups)
        except WatchEnded as ended:
            if ended.reason == "slow":
                _log.info("publishing_behind", detail="consumers miss changes")
        except GossipError as error:
            # The node is catching up, or another process is about to take it over.
            _log.debug("publishing_waits", detail=str(error))
        await asyncio.sleep(RETRY)


def _single_prefix(prefixes: tuple[str, ...]) -> str:
    """Return the prefix for a subscription, which filters by one only."""
    return prefixes[0] if len(prefixes) == 1 else ""


class _Group:
    """One stream of messages to one group."""

    def __init__(self, layer: Any, message_type: str, node_id: str, outage: Outage) -> None:
        self._layer = layer
        self._type = message_type
        self._name = group_name(message_type, node_id)
        self._outage = outage
        self._stream = secrets.token_hex(8)
        self._number = 0
        self.due = monotonic()
        """When the group gets a message even without changes."""

    async def send(self, changes: list[Item]) -> None:
        """Send these changes; if there are none, an empty message when that is due."""
        if not changes and monotonic() < self.due:
            return
        self._number += 1
        sent = await self._try_send(message_of(self._type, self._stream, self._number, changes))
        at_rest = sent and not changes and self._number > 1
        self.due = monotonic() + (HEARTBEAT if at_rest else HEARTBEAT_SOON)

    async def _try_send(self, message: dict[str, Any]) -> bool:
        try:
            async with asyncio.timeout(SEND_WITHIN):
                await self._layer.group_send(self._name, message)
        except Exception as error:  # noqa: BLE001  # each layer has errors of its own
            self._outage.begin(str(error) or type(error).__name__)
            return False
        finally:
            _raise_if_cancelled()
        self._outage.end()
        return True


async def _forward(
    watch: Subscription[Any], groups: Mapping[_Group, Callable[[Item], bool]]
) -> None:
    paused_until = 0.0
    while True:
        changes = await _batch(watch, min(group.due for group in groups) - monotonic())
        # Not right after a message: a single change would wake the process twice.
        await asyncio.sleep(paused_until - monotonic())
        full = await _fill(changes, watch)
        began = monotonic()
        for group, wants in groups.items():
            await group.send([change for change in changes if wants(change)])
        # A layer in memory works in the node's event loop, for long if it has many consumers.
        pause = max(PAUSE, min(monotonic() - began, SEND_WITHIN))
        paused_until = 0.0 if full else monotonic() + pause


async def _batch(watch: Subscription[Any], within: float) -> list[Item]:
    """Return the next changes; none if there are none within these seconds."""
    with suppress(TimeoutError):
        async with asyncio.timeout(within):
            return await watch.batch()
    return []


async def _fill(changes: list[Item], watch: Subscription[Any]) -> bool:
    """Add the changes that wait already. Return whether they fill a message."""
    size = sum(change.size for change in changes)
    while size < FULL and watch.has_changes:
        batch = await watch.batch()
        changes += batch
        size += sum(change.size for change in batch)
    return size >= FULL


def _raise_if_cancelled() -> None:
    """Raise a pending cancellation, which redis-py may swallow before Python 3.12.

    See `gossip.runtime.tasks`.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError
