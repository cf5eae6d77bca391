"""Django signals for changes of the entries and the members, and for messages.

    @receiver(entry_changed)
    def forget_flag(key: str, **_: object) -> None:
        cache.delete(key)

They are sent in every process that serves a node or a site with a node, and in those that call
`gossip.start_signals`. Connect receivers before the process serves, as in `AppConfig.ready`. A
receiver may be a coroutine function; others run in a thread, one after another, so that a slow
receiver delays the rest.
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
from gossip.services.data import Listing, aslices_of
from gossip.services.messages import skip_expired

entry_changed: Final = Signal()
"""A key was set or deleted, on this node or another. Arguments: `key`; `entry`, its entry now,
perhaps a tombstone. If this process may have missed changes, or its node has just caught up, every
entry is sent."""
member_changed: Final = Signal()
"""Something happened to another member. Arguments: `node_id`; `kind`, a `ChangeKind`; `detail`, for
people; `tags`, its tags now. If this process may have missed changes, every active member is sent
as joined."""
message_received: Final = Signal()
"""A message reached this node. Argument: `message`, a `services.Message`."""
messages_missed: Final = Signal()
"""Messages may have been lost. Argument: `node_id`, their sender; None if this process missed some,
of any sender."""

RETRY: Final = 1.0
"""Seconds before a watch that ended begins again."""

_DATA_KINDS: Final = {ChangeKind.DATA_SET, ChangeKind.DATA_DELETED}


@run_in_background
async def send_changes(
    begun: Callable[[], None] = lambda: None, has_read: Callable[[], bool] = lambda: False
) -> None:
    """Send a signal for each change, until cancelled.

    Calls `begun` when there is no reason to wait longer: the receivers are up to date, the node is
    away, or there are none. `has_read` says whether the process may hold what it read earlier.
    """
    kinds = {kind for kind in ChangeKind if _signal(kind).has_listeners()}
    after: str | None = None
    late = False
    while kinds:
        # The node ends a watch whose reader is slow, and may move to another process.
        with suppress(GossipError):
            # A watch begins only once a new node has caught up, so it misses what that fetched.
            late = late or (after is None and not (await services.aoverview()).complete)
            async with services.watch(kinds=kinds, after=after) as changes:
                missed = (late or has_read()) if after is None else not changes.resumed
                if missed:
                    await _send_current_state(kinds)
                after = changes.start
                begun()
                async for change in changes:
                    await _send(change)
                    after = change.id
        # Without a watch the process goes on reading, from the database if the node is away.
        late = True
        begun()
        await asyncio.sleep(RETRY)
    begun()


@run_in_background
async def send_messages(begun: Callable[[], None] = lambda: None) -> None:
    """Send a signal for each message and each gap, until cancelled. `begun` is as for changes."""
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
        await asyncio.sleep(RETRY)
    begun()


async def _send_received(items: Iterable[Message | Gap | None]) -> None:
    await sync_to_async(close_old_connections)()
    for item in items:
        if not isinstance(item, Message):
            await messages_missed.asend_robust(None, node_id=item and item.sender)
        # A query may expire while receivers work on earlier messages of its batch.
        elif not skip_expired(item):
            await message_received.asend_robust(None, message=item)
        # Receivers that never wait would otherwise hold the event loop for a whole burst.
        await asyncio.sleep(0)


async def _send_current_state(kinds: set[ChangeKind]) -> None:
    """Send all members and entries as they are now, in place of changes that were missed."""
    await sync_to_async(close_old_connections)()
    if ChangeKind.PEER_JOINED in kinds:
        await _send_members()
    if kinds & _DATA_KINDS:
        await _send_entries()


async def _send_members() -> None:
    for view in await services.amembers("active"):
        await member_changed.asend_robust(
            None,
            node_id=view.record.node_id,
            kind=ChangeKind.PEER_JOINED,
            detail="",
            tags=dict(view.tags),
        )


async def _send_entries() -> None:
    # What the node still lacks follows as changes.
    async for entries in aslices_of(Listing(tombstones=True, partial=True)):
        for entry in entries:
            await entry_changed.asend_robust(None, key=entry.key, entry=entry)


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
