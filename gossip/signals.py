"""Django signals that are sent when a key or member changes, or a message arrives.

The signals are sent in a site's WSGI processes, Celery workers and `manage.py rungossip`, and in
every ASGI process that uses `gossip.embed`. One change therefore calls your receiver once in each
of these processes. Use receivers for work such as clearing a local cache, and not for work that
must happen only once, such as sending an email.

No signals are sent in `manage.py rungossip --offline`, or in a standalone node's `--no-web`
process. The in-memory node of a test sends signals only for the messages and gaps that the test
delivers.

Connect your receivers before the process starts serving, for example in `AppConfig.ready`. The
`sender` argument is always `None`.

Synchronous receivers run one at a time in a thread, and can use the ORM. Async receivers run
concurrently with each other. The next change waits until all receivers have finished, so keep them
fast. An exception in a receiver is logged and doesn't affect the others.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from asgiref.sync import sync_to_async
from django.db import close_old_connections
from django.dispatch import Signal

from gossip import services
from gossip.background import run_in_background
from gossip.core.errors import GossipError
from gossip.services import Change, ChangeKind, Gap, Message
from gossip.services.cluster import ACTIVE, find_members
from gossip.services.messages import skip_expired
from gossip.services.reads import Listing, aslices_of, tombstone_if_expired

entry_changed: Final = Signal()
"""Sent when a key is set or deleted on any node, or expires.

The signal is also sent for every key, changed or not, after a new node has downloaded the data and
whenever this process may have missed changes. Make your receiver safe to call repeatedly.

Args:
    key: The key that changed.
    entry: The key's new `Entry`. If the key was deleted or has expired, `entry.deleted` is `True`
        and `entry.data` is `None`.

Examples:
    Remove a cached copy when its key changes::

        from django.core.cache import cache
        from django.dispatch import receiver

        from gossip.signals import entry_changed

        @receiver(entry_changed)
        def clear_cached_copy(key, **kwargs):
            cache.delete(key)
"""
member_changed: Final = Signal()
"""Sent when a member joins, leaves, stops responding, recovers or changes its tags.

If this process may have missed changes, the signal is sent with `ChangeKind.PEER_JOINED` for every
active member. Nothing is sent for members that left or failed in the meantime, so call
`gossip.services.members` if you need an exact list.

Args:
    node_id: The member's node ID.
    kind: A `ChangeKind` that says what happened.
    detail: A description for people to read, which may be empty.
    tags: A dictionary of the member's current tags.

Examples:
    Log the members that fail::

        @receiver(member_changed)
        def log_failure(node_id, kind, **kwargs):
            if kind == services.ChangeKind.PEER_REMOVED:
                logger.warning("%s has failed", node_id)
"""
message_received: Final = Signal()
"""Sent when a message or query reaches the local node, whatever its topic.

Args:
    message: The `Message`. It is a query if `message.reply` isn't `None`.

Examples:
    Reply to a query::

        @receiver(message_received)
        def reply_to_ping(message, **kwargs):
            if message.topic == "ping" and message.reply:
                services.reply(message, "pong")
"""
messages_missed: Final = Signal()
"""Sent when messages may have been lost on their way to this process.

Args:
    node_id: The node ID of the member whose messages may have been lost, or `None` if they could be
        from any member.

Examples:
    Clear the whole cache, because a message that invalidates part of it may be missing::

        @receiver(messages_missed)
        def clear_cache(**kwargs):
            cache.clear()
"""

RETRY_DELAY: Final = 1.0
"""How many seconds to wait before restarting a watch or listener that has ended."""

_DATA_KINDS: Final = {ChangeKind.DATA_SET, ChangeKind.DATA_DELETED}


@run_in_background
async def send_changes(
    begun: Callable[[], None] = lambda: None, has_read: Callable[[], bool] = lambda: False
) -> None:
    """Send `entry_changed` or `member_changed` for each change, until cancelled.

    Args:
        begun: Called when startup no longer needs to wait for this job, because the receivers are
            up to date, the node is unavailable, or there are no receivers.
        has_read: Returns whether this process has already read keys. If it has, it may have cached
            old values, so the current state is sent first.
    """
    kinds = {kind for kind in ChangeKind if _signal(kind).has_listeners()}
    after: str | None = None
    late = False
    while kinds:
        # Start a new watch after an error. A watch can fail because the receivers are too slow, or
        # because the node has moved to another process.
        with suppress(GossipError):
            # A watch waits for a new node's initial sync, and doesn't report the keys that were
            # downloaded during that wait. So if the node's data is still incomplete, remember to
            # send signals for all keys and members once the watch has started.
            late = late or (after is None and not (await services.aoverview()).complete)
            async with services.watch(kinds=kinds, after=after) as changes:
                missed = (late or has_read()) if after is None else not changes.resumed
                after = await _send_current_state(kinds, changes) if missed else changes.start
                begun()
                async for change in changes:
                    await _send(change)
                    after = change.id
        # Until the next watch starts, this process may read keys and then miss changes to them.
        # Remember that, so that the current state is sent if there is no watch to resume.
        late = True
        begun()
        await asyncio.sleep(RETRY_DELAY)
    begun()


@run_in_background
async def send_messages(begun: Callable[[], None] = lambda: None) -> None:
    """Send `message_received` for each message and `messages_missed` for each gap, until cancelled.

    Args:
        begun: Called when startup no longer needs to wait for this job, because it is listening,
            the node is unavailable, or there are no receivers.
    """
    late = False
    while message_received.has_listeners() or messages_missed.has_listeners():
        with suppress(GossipError):
            async with services.alisten() as listener:
                begun()
                if late:
                    await _send_received([None])
                while True:
                    await _send_received(await listener.batch())
        late = True
        begun()
        await asyncio.sleep(RETRY_DELAY)
    begun()


async def _send_received(items: Iterable[Message | Gap | None]) -> None:
    await sync_to_async(close_old_connections)()
    for item in items:
        if not isinstance(item, Message):
            await messages_missed.asend_robust(None, node_id=item and item.sender)
        # Skip expired queries. A query can expire while receivers handle earlier messages.
        elif not skip_expired(item):
            await message_received.asend_robust(None, message=item)
        # Let other tasks run. Otherwise, receivers that never await would block the event loop
        # until all queued messages had been handled.
        await asyncio.sleep(0)


async def _send_current_state(kinds: set[ChangeKind], changes: services.Watch) -> str:
    """Send signals for the active members and all entries, in place of missed changes.

    Returns the ID from which the watch can be resumed.
    """
    await sync_to_async(close_old_connections)()
    if ChangeKind.PEER_JOINED in kinds:
        await _send_members()
    return await _send_entries(changes) if kinds & _DATA_KINDS else changes.start


async def _send_members() -> None:
    for view in await find_members(ACTIVE):
        await member_changed.asend_robust(
            None,
            node_id=view.record.node_id,
            kind=ChangeKind.PEER_JOINED,
            detail="",
            tags=dict(view.tags),
        )


async def _send_entries(changes: services.Watch) -> str:
    """Send signals for all entries and for new changes, and return the watch's last position.

    New changes are sent between the entries. If they waited until the end, they could overflow the
    watch, and all entries would have to be sent again.
    """
    after = changes.start
    changed: set[str | None] = set()
    # A partial listing is enough, because the watch reports the remaining keys as they arrive.
    async for entries in aslices_of(Listing(tombstones=True, partial=True)):
        # Report an expired key as deleted, as a watch does. The listing can still include the
        # expired value, and no further notification is sent when a tombstone replaces that value.
        for entry in map(tombstone_if_expired, entries):
            # Send only what is already queued, so that continuous writes can't stop the listing.
            unread = changes.unread
            while unread > 0 and changes.has_changes:
                for change in await changes.batch():
                    await _send(change)
                    changed.add(change.key)
                    after, unread = change.id, unread - change.size
            # Skip a key that the watch has reported, because the listed entry may be older.
            if entry.key not in changed:
                await entry_changed.asend_robust(None, key=entry.key, entry=entry)
    return after


async def _send(change: Change) -> None:
    # Django closes broken connections after a request, but receivers run outside of requests.
    await sync_to_async(close_old_connections)()
    if change.kind in _DATA_KINDS:
        await entry_changed.asend_robust(None, key=change.subject, entry=change.entry)
    else:
        await member_changed.asend_robust(
            None, node_id=change.subject, kind=change.kind, detail=change.detail, tags=change.tags
        )


def _signal(kind: ChangeKind) -> Signal:
    return entry_changed if kind in _DATA_KINDS else member_changed
