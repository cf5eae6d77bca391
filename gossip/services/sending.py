"""Sends messages: at most once, to those who listen now, in order to each destination."""

from collections.abc import Iterable
from itertools import islice

import msgspec

from gossip.core import posts
from gossip.core.errors import EntryFault, WriteUnanswered
from gossip.runtime.listeners import Message
from gossip.services.asking import serving_port, wait, write
from gossip.services.checks import LIMITS, checked_topic, value_text


class Outgoing(msgspec.Struct, frozen=True):
    """One message of `send_many`, with the arguments of `send`."""

    topic: str
    value: object
    to: str | None = None


async def asend(topic: str, value: object, *, to: str | None = None) -> None:
    """Send a message to all members, this node included, or to the one with the node id `to`.

    Topics and values have the limits of keys and values. Returns once the node has accepted the
    message, and waits up to three seconds while its peers lag behind. Raises `EntryFault`,
    `SendRefused`, `Unavailable`, `NoEngine`, and `WriteUnanswered` if it may have been sent.
    """
    await asend_checked([checked_message(topic, value, to)])


def send(topic: str, value: object, *, to: str | None = None) -> None:
    """`asend` for threads."""
    _send("asend", [checked_message(topic, value, to)])


async def asend_many(messages: Iterable[Outgoing]) -> None:
    """Like `asend`, for up to 1,000 messages and 1 MiB: sends all of them in order, or none."""
    await asend_checked(_checked_batch(messages))


def send_many(messages: Iterable[Outgoing]) -> None:
    """`asend_many` for threads."""
    _send("asend_many", _checked_batch(messages))


async def areply(message: Message, value: object) -> None:
    """Reply to a query. Raises what `asend` raises; `EntryFault` if the message is no query."""
    await asend_checked([_reply_to(message, value)])


def reply(message: Message, value: object) -> None:
    """`areply` for threads."""
    _send("areply", [_reply_to(message, value)])


async def asend_checked(messages: list[posts.Outgoing]) -> None:
    """`asend_many` for messages that `checked_message` has returned."""
    port = serving_port()
    await write(port, port.send(messages))


def checked_message(topic: str, value: object, to: str | None, replies: str = "") -> posts.Outgoing:
    """Return the message for the core; `replies` is the topic for replies. Raises `EntryFault`."""
    # For the core an empty addressee means all, which a caller who names one does not want.
    if to is not None and not (0 < len(to) <= LIMITS.key and _is_unicode(to)):
        raise EntryFault("to", "the addressee is no node id")
    return posts.Outgoing(checked_topic(topic), value_text(value), to or "", replies)


def _is_unicode(text: str) -> bool:
    return text.encode(errors="replace").decode() == text


def _send(instead: str, messages: list[posts.Outgoing]) -> None:
    wait(instead, lambda: serving_port().send(messages), WriteUnanswered)


def _reply_to(message: Message, value: object) -> posts.Outgoing:
    if message.reply is None:
        raise EntryFault("reply", "the message is no query: nobody waits for a reply")
    return checked_message(message.reply, value, message.sender)


def _checked_batch(messages: Iterable[Outgoing]) -> list[posts.Outgoing]:
    checked: list[posts.Outgoing] = []
    size = 0
    for each in islice(messages, LIMITS.batch_keys + 1):
        checked.append(checked_message(each.topic, each.value, each.to))
        size += len(each.topic.encode()) + len(checked[-1].value)
        if len(checked) > LIMITS.batch_keys or size > LIMITS.batch_bytes:
            most = f"{LIMITS.batch_keys:,} messages and {LIMITS.batch_bytes:,} bytes"
            raise EntryFault("batch-size", f"a batch has at most {most} of topics and values")
    return checked
