"""Sends and receives user messages, queries and their replies."""

import asyncio
import secrets
from collections import deque
from collections.abc import AsyncIterator, Coroutine, Iterable
from concurrent import futures
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from itertools import islice
from math import ceil
from typing import Any, Final, Self, cast

import msgspec
from msgspec.structs import replace

from gossip.core.errors import EntryFault, WriteUnanswered
from gossip.core.machine import message_items
from gossip.core.machine.message_items import REPLIES
from gossip.runtime.streams import listeners
from gossip.runtime.streams.listeners import Gap, Listener, Message, Topics
from gossip.runtime.streams.watch import Subscription, WatchEnded
from gossip.runtime.streams.watchers import WatchCounts
from gossip.services import dispatch
from gossip.services.dispatch import read, run_in_node_loop, running_node, wait
from gossip.services.validation import (
    LIMITS,
    checked_identifier,
    checked_seconds,
    checked_string,
    value_text,
)
from gossip.services.watching import opened

LONGEST_WAIT: Final = 300
"""The largest `wait` that you can pass to `ask` or `listen`, in seconds.

The wait is limited because an open query counts towards the node's limit on listeners.
"""
_POLL_INTERVAL: Final = 1.0
"""How often a waiting thread checks that the node's event loop is still running, in seconds."""


class Outgoing(msgspec.Struct, frozen=True):
    """A message for `send_many`, which can have its own recipient.

    Args:
        topic: The topic of the message.
        value: The content, which must be serializable as JSON.
        to: The node ID of the recipient. By default, the message goes to all members.
    """

    topic: str
    value: object
    to: str | None = None


async def asend(topic: str, value: object, *, to: str | None = None) -> None:
    """Send a message to all members of the cluster, or to one of them.

    This is the async version of `send`, which describes the details.

    Examples:
        >>> await services.asend("cache/clear", {"page": "/prices/"})
        >>> await services.asend("reports/build", {"month": 3}, to="node-2")
    """
    await asend_checked([checked_message(topic, value, to)])


def send(topic: str, value: object, *, to: str | None = None) -> None:
    """Send a message to all members of the cluster, or to one of them.

    Messages aren't stored. They are delivered at most once, and only to code that is listening when
    they arrive. A successful call means that the local node accepted the message, not that anyone
    received it.

    To receive messages, use `listen` or the `message_received` signal.

    In async code, use `asend` instead.

    Args:
        topic: A name that listeners use to select messages, between 1 and 512 bytes in UTF-8.
        value: The content, which can be anything that is serializable as JSON, up to 128 KiB.
        to: The node ID of the recipient. By default, the message goes to all members, including
            listeners on the local node.

    Returns:
        `None`.

    Raises:
        EntryFault: If an argument is invalid. Nothing was sent.
        SendRefused: If nothing was sent. The most common values of its `reason` attribute are
            `"unreachable"` (the recipient is unknown or has left) and `"overloaded"` (the send
            queue was still full after three seconds).
        WriteUnanswered: If the node didn't respond in time. The message may have been sent.
        Unavailable: If the node can't be reached. Nothing was sent.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> services.send("cache/clear", {"page": "/prices/"})
        >>> services.send("reports/build", {"month": 3}, to="node-2")
    """
    _send("asend", [checked_message(topic, value, to)])


async def asend_many(
    messages: Iterable[Outgoing | tuple[str, object]], *, to: str | None = None
) -> None:
    """Send several messages in order. The node accepts either all of them or none.

    This is the async version of `send_many`, which describes the details.

    Validating a large batch blocks the event loop, so await large batches one at a time instead of
    running them concurrently.

    Examples:
        >>> private = services.Outgoing("reports/build", {"month": 3}, to="node-2")
        >>> await services.asend_many([("cache/clear", {"page": "/prices/"}), private])
    """
    await asend_checked(_checked_batch(messages, to))


def send_many(messages: Iterable[Outgoing | tuple[str, object]], *, to: str | None = None) -> None:
    """Send several messages in order. The node accepts either all of them or none.

    Each message is delivered at most once, and only to code that is listening when it arrives.

    In async code, use `asend_many` instead.

    Args:
        messages: Up to 1,000 messages, whose topics and values can total up to 1 MiB. Each message
            is either a `(topic, value)` pair or an `Outgoing`, which can have its own recipient.
        to: The node ID of the recipient of all the messages. By default, a message without a
            recipient goes to all members, including listeners on the local node.

    Returns:
        `None`.

    Raises:
        EntryFault: If a message is invalid, the batch is too large, or an `Outgoing` has a
            recipient that differs from `to`. Nothing was sent.
        SendRefused: If nothing was sent. The most common values of its `reason` attribute are
            `"unreachable"` (the recipient is unknown or has left) and `"overloaded"` (the send
            queue was still full after three seconds).
        WriteUnanswered: If the node didn't respond in time. The messages may have been sent.
        Unavailable: If the node can't be reached. Nothing was sent.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> private = services.Outgoing("reports/build", {"month": 3}, to="node-2")
        >>> services.send_many([("cache/clear", {"page": "/prices/"}), private])
    """
    _send("asend_many", _checked_batch(messages, to))


async def areply(message: Message, value: object) -> None:
    """Send a reply to the member that sent a query with `ask`.

    This is the async version of `reply`, which describes the details.

    Examples:
        A node receives its own queries, so this example plays both roles:

        >>> async with services.alisten("double") as messages:
        ...     async with services.aask("double", 21, wait=1) as replies:
        ...         async for query in messages:
        ...             await services.areply(query, query.data * 2)
        ...             break
        ...         async for reply in replies:
        ...             print(reply.data)
        ...             break
        42
    """
    await asend_checked([_reply_to(message, value)])


def reply(message: Message, value: object) -> None:
    """Send a reply to the member that sent a query with `ask`.

    You can reply to a query more than once. You get no error if the sender has stopped waiting for
    replies.

    In async code, use `areply` instead.

    Args:
        message: The query, as you received it from a listener or a signal. A `Message` is a query
            if its `reply` attribute isn't `None`.
        value: The content of the reply, which can be anything that is serializable as JSON, up to
            128 KiB.

    Returns:
        `None`.

    Raises:
        EntryFault: If `message` isn't a query, or `value` is invalid. Nothing was sent.
        SendRefused: If nothing was sent. The most common values of its `reason` attribute are
            `"unreachable"` (the recipient is unknown or has left) and `"overloaded"` (the send
            queue was still full after three seconds).
        WriteUnanswered: If the node didn't respond in time. The reply may have been sent.
        Unavailable: If the node can't be reached. Nothing was sent.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        A node receives its own queries, so this example plays both roles:

        >>> with services.listen("double") as messages:
        ...     with services.ask("double", 21, wait=1) as replies:
        ...         for query in messages:
        ...             services.reply(query, query.data * 2)
        ...             break
        ...         for reply in replies:
        ...             print(reply.data)
        ...             break
        42
    """
    _send("areply", [_reply_to(message, value)])


async def asend_checked(messages: list[message_items.Outgoing]) -> None:
    """Send messages that `checked_message` has already validated."""
    node = running_node()
    await run_in_node_loop(node, node.send(messages))


def checked_message(
    topic: str, value: object, to: str | None, replies: str = ""
) -> message_items.Outgoing:
    """Validate a message and convert it to the core's type, or raise `EntryFault`.

    For a query, `replies` is the topic on which the replies are expected.
    """
    to = None if to is None else checked_string("to", to)
    # Reject `to=""`. The core would send the message to all members, but the caller meant one.
    if to is not None and not (0 < len(to) <= LIMITS.key and _is_unicode(to)):
        raise EntryFault("to", "`to` must be the node ID of a member")
    return message_items.Outgoing(
        checked_identifier("topic", topic), value_text(value), to or "", replies
    )


@asynccontextmanager
async def alisten(prefix: str = "", *, internal: bool = False) -> AsyncIterator[Listener]:
    """Receive the messages and queries whose topic starts with a prefix.

    This is the async version of `listen`, whose documentation has more details.

    Use this function with `async with`, and iterate over the result with `async for`. You receive
    the messages that arrive after you enter the block. The loop ends when the node shuts down.

    Check the type of each item. A `Gap` instead of a `Message` means that messages from one member
    may have been lost.

    A query is skipped if its sender's `wait` runs out before you get to it.

    Args:
        prefix: Receive only topics that start with this string. By default, you receive everything
            except replies to queries.
        internal: Reserved for gossipnode's own use.

    Returns:
        An async context manager that provides a `Listener`, which is an async iterator of `Message`
        and `Gap` objects.

    Raises:
        WatchEnded: During iteration, if you fall more than 16 MiB behind or this process loses its
            connection to the node. Messages may have been lost.
        WatchRefused: If the node already has too many listeners, or is shutting down.
        EntryFault: If an argument is invalid.
        Unavailable: If the node doesn't respond.
        NoEngine: If the local node isn't running.

    Examples:
        >>> async with services.alisten("cache/") as messages:
        ...     await services.asend("cache/clear", {"page": "/prices/"})
        ...     async for message in messages:
        ...         if isinstance(message, services.Message):
        ...             print(message.topic, message.data)
        ...             break
        cache/clear {'page': '/prices/'}
    """
    with opened(await _subscribe(_topics(prefix, internal=internal))) as listener:
        yield listener


def listen(prefix: str = "", *, wait: float | None = None) -> Blocking[Message | Gap]:
    """Receive the messages and queries whose topic starts with a prefix.

    Use this function in a `with` statement, and iterate over the result. You receive the messages
    that arrive after the call. The loop ends after `wait` seconds, or when the node shuts down.

    Check the type of each item. A `Gap` instead of a `Message` means that messages from one member
    may have been lost.

    A query is skipped if its sender's `wait` runs out before you get to it.

    In async code, use `alisten` instead.

    Args:
        prefix: Receive only topics that start with this string. By default, you receive everything
            except replies to queries.
        wait: Stop listening after this many seconds, up to 300. By default there is no limit.

    Returns:
        An iterator of `Message` and `Gap` objects, which is also a context manager. To end the loop
        early, you can call its `close()` method from any thread.

    Raises:
        WatchEnded: During iteration, if you fall more than 16 MiB behind or this process loses its
            connection to the node. Messages may have been lost.
        WatchRefused: If the node already has too many listeners, or is shutting down.
        EntryFault: If an argument is invalid.
        Unavailable: If the node doesn't respond.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> with services.listen("cache/") as messages:
        ...     services.send("cache/clear", {"page": "/prices/"})
        ...     for message in messages:
        ...         if isinstance(message, services.Message):
        ...             print(message.topic, message.data)
        ...             break
        cache/clear {'page': '/prices/'}
    """
    topics = _topics(prefix)
    if wait is not None:
        wait = _checked_wait(wait)
    return dispatch.wait("alisten", lambda: _blocking(_subscribe(topics), wait))


def aask(topic: str, value: object, *, to: str | None = None, wait: float = 5.0) -> Query:
    """Send a query to all members, or to one of them, and collect the replies.

    This is the async version of `ask`, which describes the details.

    Use this function with `async with`, which sends the query, and iterate over the result with
    `async for`. You can also use `async for` directly.

    Examples:
        In a cluster where `node-2` replies to the topic `stock`:

        >>> async with services.aask("stock", {"item": "tea"}, wait=0.5) as replies:
        ...     async for reply in replies:
        ...         print(reply.sender, reply.data)
        node-2 12
    """
    wait = _checked_wait(wait)
    return Query(_query(topic, value, to, wait), wait)


def ask(
    topic: str, value: object, *, to: str | None = None, wait: float = 5.0
) -> Blocking[Message]:
    """Send a query to all members, or to one of them, and collect the replies.

    The query is sent immediately. Use this function in a `with` statement, and iterate over the
    result. Members receive the query with `listen` or the `message_received` signal, and respond
    with `reply`.

    Every listener on a member can reply, so a member may reply several times or not at all. The
    loop therefore runs for the full `wait` seconds, unless the node shuts down or you break out of
    the loop when you have enough replies.

    In async code, use `aask` instead.

    Args:
        topic: A name that listeners use to select messages, between 1 and 512 bytes in UTF-8.
        value: The content, which can be anything that is serializable as JSON, up to 128 KiB.
        to: The node ID of the member to ask. By default, the query goes to all members, including
            listeners on the local node.
        wait: How many seconds to wait for replies, up to 300.

    Returns:
        An iterator of `Message` objects, which is also a context manager. Each reply has the
        member's node ID in `sender` and the value in `data`.

    Raises:
        EntryFault: If an argument is invalid. Nothing was sent.
        SendRefused: If nothing was sent. The most common values of its `reason` attribute are
            `"unreachable"` (the recipient is unknown or has left) and `"overloaded"` (the send
            queue was still full after three seconds).
        WriteUnanswered: If the node didn't respond in time. The query may have been sent.
        WatchRefused: If the node already has too many listeners and open queries, or is shutting
            down.
        WatchEnded: During iteration, if you fall more than 16 MiB behind or this process loses its
            connection to the node.
        Unavailable: If the node doesn't respond.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        In a cluster where `node-2` replies to the topic `stock`:

        >>> with services.ask("stock", {"item": "tea"}, wait=0.5) as replies:
        ...     for reply in replies:
        ...         print(reply.sender, reply.data)
        node-2 12
    """
    wait = _checked_wait(wait)
    query = _query(topic, value, to, wait)
    return dispatch.wait("aask", lambda: _blocking(_send_query(query), wait), WriteUnanswered)


def is_reply(message: Outgoing) -> bool:
    """Return whether a message has a single recipient and a topic that is reserved for replies.

    In the HTTP API, a token needs only the `listen` right to send such a message. That is safe
    because a reply's topic is random, so the sender must have received the query to know it.
    """
    return message.to is not None and message.topic.startswith(REPLIES)


def skip_expired(item: Message | Gap) -> bool:
    """Return whether the item is an expired query, and log a rate-limited warning if so.

    Code that reads whole batches calls this for each item, because a query can expire while earlier
    items are being handled.
    """
    return listeners.skip_expired(item)


def listener_counts() -> WatchCounts:
    """Return how many listeners and queries are open, and how many were rejected or dropped.

    You can call this function from any thread or event loop. It normally returns immediately.
    However, in a process that connects to the node on first use, such as a shell, it can block for
    a few seconds during that connection attempt. In development mode, it starts a node if none is
    running, and waits for that.

    Returns:
        A `WatchCounts` object, whose `watching` attribute counts both listeners and open queries.

    Raises:
        NoEngine: If the local node isn't running.

    Examples:
        >>> with services.listen("cache/"):
        ...     print(services.listener_counts())
        WatchCounts(watching=1, refused=0, dropped=0)
    """
    return running_node().listener_counts


class Query:
    """The result of `aask`. It sends the query when you enter it or start iterating over it."""

    def __init__(self, query: message_items.Outgoing, wait: float) -> None:
        self._context: AbstractAsyncContextManager[Subscription[Message]] = _replies(query, wait)

    async def __aenter__(self) -> Subscription[Message]:
        return await self._context.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        await self._context.__aexit__(None, None, None)

    async def __aiter__(self) -> AsyncIterator[Message]:
        async with self as replies:
            async for reply in replies:
                yield reply


class Blocking[T: Message | Gap]:
    """A synchronous iterator of messages, and a context manager that closes it.

    `listen` and `ask` return this. It must be created in the node's event loop, because that is
    where it reads the subscription.
    """

    def __init__(self, subscription: Subscription[T], wait: float | None) -> None:
        self._subscription = subscription
        self._node = running_node()
        self._loop = self._node.loop
        self._timer = None if wait is None else self._loop.call_later(wait, _finish, subscription)
        self._batch: deque[T] = deque()
        self._next: futures.Future[list[T]] | None = None
        """The read that is in progress.

        If the waiting thread is interrupted, the next read reuses this future, so that no messages
        are lost.
        """
        self._closed = False

    def close(self) -> None:
        """Stop listening and end the iteration. You can call this repeatedly, from any thread."""
        self._closed = True
        # If the node's event loop is already closed, its listeners are gone and need no cleanup.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(_finish, self._subscription, self._timer)

    def __del__(self) -> None:
        self.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        while not self._closed and (self._batch or self._loop.is_running()):
            if not self._batch:
                self._fetch()
            elif not skip_expired(item := self._batch.popleft()):
                return item
        raise StopIteration

    def _fetch(self) -> None:
        dispatch.refuse_own_loop(self._node, "alisten")
        if self._next is None:
            self._next = asyncio.run_coroutine_threadsafe(self._subscription.batch(), self._loop)
        try:
            self._batch.extend(self._next.result(_POLL_INTERVAL))
        except TimeoutError:
            return
        except futures.CancelledError:
            self.close()
        except WatchEnded as ended:
            self.close()
            if ended.reason not in {"stopping", "over"}:
                raise
        self._next = None


def _is_unicode(text: str) -> bool:
    return text.encode(errors="replace").decode() == text


def _send(instead: str, messages: list[message_items.Outgoing]) -> None:
    wait(instead, lambda: running_node().send(messages), WriteUnanswered)


def _reply_to(message: Message, value: object) -> message_items.Outgoing:
    if message.reply is None:
        raise EntryFault(
            "reply",
            "You can't reply to this message, because it isn't a query. Reply only if"
            " `message.reply` isn't None, or send the message with ask() instead of send().",
        )
    return checked_message(message.reply, value, message.sender)


def _checked_batch(messages: Iterable[object], to: str | None) -> list[message_items.Outgoing]:
    checked: list[message_items.Outgoing] = []
    size = 0
    for given in islice(messages, LIMITS.batch_keys + 1):
        each = _outgoing(given, to)
        checked.append(checked_message(each.topic, each.value, each.to))
        size += len(each.topic.encode()) + len(checked[-1].value)
        if len(checked) > LIMITS.batch_keys or size > LIMITS.batch_bytes:
            most = f"{LIMITS.batch_keys:,} messages and {LIMITS.batch_bytes:,} bytes"
            raise EntryFault("batch-size", f"a batch can have at most {most}")
    return checked


def _outgoing(message: Any, to: str | None) -> Outgoing:
    """Convert an item of `send_many` to an `Outgoing` with its recipient, or raise `EntryFault`."""
    if hasattr(message, "topic"):
        if to is not None and message.to not in (None, to):
            raise EntryFault(
                "to",
                f"A message is addressed to {message.to!r:.80}, but `to` is {to!r:.80}. Name the"
                " recipient in only one of those places.",
            )
        return Outgoing(message.topic, message.value, message.to if to is None else to)
    match message:
        case (str(topic), value):
            return Outgoing(topic, value, to)
    raise EntryFault(
        "batch",
        "Each message must be an `Outgoing`, or a (topic, value) pair whose topic is a string,"
        f" but this {type(message).__name__} is neither.",
    )


def _topics(prefix: str, *, internal: bool = False) -> Topics:
    # Only None and "" mean "no prefix". If every false value did, a caller who passed a number such
    # as a user ID would receive all topics when that number is 0.
    if prefix in (None, ""):
        return Topics("", bool(internal))
    prefix = checked_string("prefix", prefix, reason="topic")
    return Topics(_checked_listenable(prefix), bool(internal))


def _checked_listenable(topic: str) -> str:
    """Return the topic or prefix, or raise `EntryFault` if it is reserved for replies."""
    topic = checked_identifier("topic", topic)
    if topic.startswith(REPLIES):
        raise EntryFault("topic", f"topics that start with {REPLIES} are reserved for replies")
    return topic


def _checked_wait(wait: float) -> float:
    wait = checked_seconds("wait", wait)
    if not 0 < wait <= LONGEST_WAIT:
        raise EntryFault("wait", f"`wait` must be more than 0 and at most {LONGEST_WAIT} seconds")
    return wait


def _query(topic: str, value: object, to: str | None, wait: float) -> message_items.Outgoing:
    query = checked_message(_checked_listenable(topic), value, to, REPLIES + secrets.token_hex(8))
    return replace(query, timeout=ceil(wait * 1000))


async def _subscribe(topics: Topics) -> Listener:
    node = running_node()
    return await read(node, node.listen(topics, asyncio.get_running_loop()))


async def _send_query(query: message_items.Outgoing) -> Subscription[Message]:
    """Subscribe to the replies and then send the query, so that no early reply is missed."""
    replies = await _subscribe(Topics(key=query.reply, sender=query.to or None))
    try:
        await asend_checked([query])
    except BaseException:
        replies.close()
        raise
    # The cast is safe because a subscription to replies doesn't receive `Gap` items.
    return cast("Subscription[Message]", replies)


@asynccontextmanager
async def _replies(
    query: message_items.Outgoing, wait: float
) -> AsyncIterator[Subscription[Message]]:
    with opened(await _send_query(query)) as replies:
        timer = asyncio.get_running_loop().call_later(wait, _finish, replies)
        try:
            yield replies
        finally:
            timer.cancel()


async def _blocking[T: Message | Gap](
    begin: Coroutine[Any, Any, Subscription[T]], wait: float | None
) -> Blocking[T]:
    return Blocking(await begin, wait)


def _finish[T: Message | Gap](
    subscription: Subscription[T], timer: asyncio.TimerHandle | None = None
) -> None:
    """Stop accepting messages. The reader still receives those that are already queued."""
    if timer is not None:
        timer.cancel()
    subscription.end(WatchEnded("over", "the time is over"))
    subscription.close()
