"""The names of a node's groups.

They depend on the node's id. The instances of a site often share their settings and their layer,
and each has a node that publishes the same change.
"""

import asyncio
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from hashlib import sha256
from typing import Final

from gossip import services

ENTRIES: Final = "gossip.entries"
MEMBERS: Final = "gossip.members"
MESSAGES: Final = "gossip.messages"
"""The types of the messages, with which the names of their groups begin."""

_asked: Final[Future[None]] = Future()
"""Done once this process has asked for a group. Unlike an event, it belongs to no event loop."""
# A running future stays as it is when a task that waits for it is cancelled.
_asked.set_running_or_notify_cancel()


async def entries_group() -> str:
    """Return the group whose consumers get `gossip_entries`. Raises `NoEngine`, `Unavailable`."""
    return await _group(ENTRIES)


async def members_group() -> str:
    """Return the group whose consumers get `gossip_members`. Raises `NoEngine`, `Unavailable`."""
    return await _group(MEMBERS)


async def messages_group() -> str:
    """Return the group whose consumers get `gossip_messages`. Raises `NoEngine`, `Unavailable`."""
    return await _group(MESSAGES)


def group_name(message_type: str, node_id: str) -> str:
    """Return the name of a group. An id may be too long for it, and have any character."""
    return f"{message_type}.{sha256(node_id.encode()).hexdigest()[:32]}"


async def wait_until_used() -> None:
    """Return once this process has asked for a group. Until then no consumer here is in one."""
    await asyncio.wrap_future(_asked)


async def _group(message_type: str) -> str:
    with suppress(InvalidStateError):
        _asked.set_result(None)
    return group_name(message_type, (await services.aoverview()).me.node_id)
