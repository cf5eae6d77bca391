"""The names of a node's channel layer groups, their message format, and gap detection.

Group names depend on the node's ID. Several instances of a site often share their settings and
their channel layer, and each instance has a node that publishes the same change. With a shared
name, consumers would receive each change several times. A message looks like this:

    {"type": "gossip.entries", "stream": "5f0c…", "number": 7, "changes": '[{"kind": …}, …]'}

A *stream* is an uninterrupted sequence of messages to one group, and `number` is the sequence
number within the stream. The publisher starts a new stream whenever it may have missed changes.

`changes` is a JSON string, for two reasons: MessagePack can't encode integers beyond 64 bits, and
the in-memory channel layer copies every list and dict for each consumer. In the group for
application messages, this field is called `messages`.
"""

import asyncio
from collections.abc import Iterable, Mapping
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final

import msgspec

from gossip import services
from gossip.services import Change, Gap, Message

ENTRIES: Final = "gossip.entries"
MEMBERS: Final = "gossip.members"
MESSAGES: Final = "gossip.messages"
"""The `type` of the channel layer messages that carry application messages.

Like `ENTRIES` and `MEMBERS`, it is also the prefix of the group's name.
"""

type Item = Change | Message | Gap

_encode = msgspec.json.Encoder().encode

_used: Final[Future[None]] = Future()
"""A future that completes when this process first asks for a group name.

It isn't an `asyncio.Event`, because an event can be used from only one event loop.
"""
# Mark the future as running, so that cancelling a task that awaits it doesn't cancel the future.
_used.set_running_or_notify_cancel()


async def entries_group() -> str:
    """Return the name of the group whose consumers receive entry changes in `gossip_entries()`.

    The handler receives a dictionary, whose `changes` item is a JSON string. The string contains a
    list of changes, oldest first, and the list can be empty. Changes that happen within 25
    milliseconds are combined into one message, up to about 256 KiB. Each change has these fields:

    - `kind`: `data_set` if the key was written, or `data_deleted` if the key was deleted or has
      expired.
    - `key`: The key that changed.
    - `value`: The new value, or `null` if the key was deleted.
    - `version`: The key's new version.
    - `expiresAt`: When the key expires, as Unix time in milliseconds, or `null` if it never
      expires.
    - `origin`: The ID of the node where the write was made.

    Call `group_add()` again in the handler, which runs at least every 30 seconds.
    `InMemoryChannelLayer` and `RedisChannelLayer` remove a consumer from a group after
    `group_expiry` seconds, which is one day by default. The in-memory layer also removes a consumer
    that leaves a message unread for `expiry` seconds. `RedisPubSubChannelLayer` never removes
    consumers, but if a consumer stops reading, that layer queues its messages without any limit.

    Returns:
        The name to pass to the channel layer's `group_add()`.

    Raises:
        NoEngine: If no node is running.
        gossip.services.Unavailable: If the node's ID can't be read.

    Examples:
        In a consumer's `connect()` method::

            await self.channel_layer.group_add(await layer.entries_group(), self.channel_name)

        The handler then receives a dictionary like this one::

            {
                "type": "gossip.entries",
                "stream": "4f85c4b31c38e0d3",
                "number": 3,
                "changes": '[{"kind":"data_set","key":"flags/sale","value":true,…}]',
            }
    """
    return await _group(ENTRIES)


async def members_group() -> str:
    """Return the name of the group whose consumers receive member changes in `gossip_members()`.

    The handler receives a dictionary, whose `changes` item is a JSON string. The string contains a
    list of changes, oldest first, and the list can be empty. Each change has these fields:

    - `kind`: `peer_joined`, `peer_suspected`, `peer_refuted`, `peer_left`, `peer_removed` or
      `peer_updated`. `gossip.services.ChangeKind` explains these events.
    - `nodeId`: The ID of the member.
    - `detail`: A human-readable description, such as the URL of a member that has joined.
    - `tags`: The member's tags, which are the labels that it advertises to the cluster.

    Returns:
        The name to pass to the channel layer's `group_add()`.

    Raises:
        NoEngine: If no node is running.
        gossip.services.Unavailable: If the node's ID can't be read.

    Examples:
        In a consumer's `connect()` method::

            await self.channel_layer.group_add(await layer.members_group(), self.channel_name)
    """
    return await _group(MEMBERS)


async def messages_group() -> str:
    """Return the name of the group whose consumers receive messages in `gossip_messages()`.

    The handler receives a dictionary, whose `messages` item is a JSON string. The string contains a
    list, which can be empty. Each item of the list has these fields:

    - `kind`: `message` for an application message. `gap` if messages from the sender may have been
      lost. A `gap` item has only `kind` and `from`.
    - `from`: The ID of the node that sent the message.
    - `topic`: The message's topic.
    - `value`: The message's content.
    - `to`: The ID of the recipient, or `null` if the message was sent to all nodes.
    - `reply`: The topic to send a reply to, or `null` if the sender doesn't expect a reply.

    To reply to an item, call `await services.asend(item["reply"], value, to=item["from"])`. Replies
    are never published to the channel layer.

    Unlike keys, lost application messages can't be read again. When `Position.missed` returns
    `True` for this group, you should still process the items that did arrive.

    Returns:
        The name to pass to the channel layer's `group_add()`.

    Raises:
        NoEngine: If no node is running.
        gossip.services.Unavailable: If the node's ID can't be read.

    Examples:
        In a consumer's `connect()` method::

            await self.channel_layer.group_add(await layer.messages_group(), self.channel_name)
    """
    return await _group(MESSAGES)


def group_name(message_type: str, node_id: str) -> str:
    """Return the name of a node's group for this message type.

    The node ID is hashed, because it may be too long for a group name or have invalid characters.
    """
    return f"{message_type}.{sha256(node_id.encode()).hexdigest()[:32]}"


async def wait_until_used() -> None:
    """Wait until this process first asks for a group name.

    Until then, no consumer in this process can have joined a group.
    """
    await asyncio.wrap_future(_used)


async def _group(message_type: str) -> str:
    with suppress(InvalidStateError):
        _used.set_result(None)
    return group_name(message_type, (await services.aoverview()).me.node_id)


class Position:
    """Tracks the last message that a consumer received from a group, to detect missed messages.

    `Position` uses two items of each message to detect losses:

    - `stream`: A random ID for the current sequence of messages. A new sequence starts when the
      node restarts, for example.
    - `number`: The position of this message in its sequence, starting at 1.
    """

    def __init__(self) -> None:
        self._next: tuple[str, int] | None = None

    def missed(self, message: Mapping[str, Any]) -> bool:
        """Record this message, and return True if the consumer may have missed earlier changes.

        The result is true for the first message, because another may have been lost since
        `group_add`. After that, it is true in two cases.

        The first case is that `number` has skipped a value. For example, the consumer's channel was
        full or disconnected, or the channel layer failed or took more than two seconds to accept a
        message.

        The second case is that `stream` has changed. For example, the node restarted, another
        process took it over, or the publisher fell behind by more than 4 MiB of changes or 16 MiB
        of messages.
        """
        stream, number = message["stream"], message["number"]
        expected, self._next = self._next, (stream, number + 1)
        return expected != (stream, number)


def message_of(
    message_type: str, stream: str, number: int, changes: Iterable[Item]
) -> dict[str, Any]:
    """Return the channel layer message for these changes."""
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
        "value": msgspec.Raw(item.raw),
        "to": item.to,
        "reply": item.reply,
    }


def _change_as_json(change: Change) -> dict[str, object]:
    entry = change.entry
    if entry is None:
        # `detail` may be an error message that contains lone surrogates, which UTF-8 can't encode,
        # so escape them. Keys, values and node IDs never contain any.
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
        "value": None if entry.raw is None else msgspec.Raw(entry.raw),
        "version": entry.version,
        "expiresAt": entry.expires_at,
        "origin": entry.origin,
    }
