"""A node's groups on the channel layer: their names, their messages, and gap detection.

The names depend on the node's id. The instances of a site often share their settings and their
layer, and each has a node that publishes the same change. A message looks like this:

    {"type": "gossip.entries", "stream": "5f0c…", "number": 7, "changes": '[{"kind": …}, …]'}

`number` counts the messages of one group within a stream. A new stream begins whenever the
publisher may have missed changes itself. `changes` is JSON text, for two reasons: MessagePack has
no integers beyond 64 bits, and the layer in memory copies every list and dict for each consumer.
In the group for the messages of members, that field is called `messages`.
"""

import asyncio
from collections.abc import Iterable, Mapping
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final, TypeAlias

import msgspec

from gossip import services
from gossip.services import Change, Gap, Message

ENTRIES: Final = "gossip.entries"
MEMBERS: Final = "gossip.members"
MESSAGES: Final = "gossip.messages"
"""The types of the messages, with which the names of their groups begin."""

Item: TypeAlias = Change | Message | Gap

_encode = msgspec.json.Encoder().encode

_used: Final[Future[None]] = Future()
"""A future that completes when this process first asks for a group. An `asyncio.Event` would be
bound to one event loop."""
# A running future stays as it is when a task that waits for it is cancelled.
_used.set_running_or_notify_cancel()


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
    await asyncio.wrap_future(_used)


async def _group(message_type: str) -> str:
    with suppress(InvalidStateError):
        _used.set_result(None)
    return group_name(message_type, (await services.aoverview()).me.node_id)


class Position:
    """The last message that one consumer got from one group."""

    def __init__(self) -> None:
        self._next: tuple[str, int] | None = None

    def missed(self, message: Mapping[str, Any]) -> bool:
        """Note this message, and return whether changes before it may be missing.

        The result is true for the first message, because another may have been lost since
        `group_add`. After that, it is true in two cases.

        The first case is that `number` has skipped a value. The consumer's channel was full or
        disconnected, or the channel layer failed or took more than two seconds to accept a message.

        The second case is that `stream` has changed. The node restarted, another process took it
        over, or the publisher fell behind by more than 4 MiB of changes or 16 MiB of messages.
        """
        stream, number = message["stream"], message["number"]
        expected, self._next = self._next, (stream, number + 1)
        return expected != (stream, number)


def message_of(
    message_type: str, stream: str, number: int, changes: Iterable[Item]
) -> dict[str, Any]:
    """Return the message that carries these changes."""
    text = _encode([_as_json(change) for change in changes]).decode()
    field = "messages" if message_type == MESSAGES else "changes"
    return {"type": message_type, "stream": stream, "number": number, field: text}


def _as_json(item: Item) -> dict[str, object]:
    if isinstance(item, Change):
        return _change_as_json(item)
    if isinstance(item, Gap):
        return {"kind": "gap", "from": item.sender}
    return {
        "kind": "message",
        "from": item.sender,
        "topic": item.topic,
        "value": msgspec.Raw(item.value),
        "to": item.to,
        "reply": item.reply,
    }


def _change_as_json(change: Change) -> dict[str, object]:
    entry = change.entry
    if entry is None:
        # The text of an error may have lone surrogates. Keys, values and ids never do.
        detail = change.detail.encode(errors="backslashreplace").decode()
        return {
            "kind": change.kind,
            "nodeId": change.subject,
            "detail": detail,
            "tags": change.tags,
        }
    return {
        "kind": change.kind,
        "key": entry.key,
        "value": None if entry.value is None else msgspec.Raw(entry.value),
        "version": entry.version,
        "expiresAt": entry.expires_at,
        "origin": entry.origin,
    }
