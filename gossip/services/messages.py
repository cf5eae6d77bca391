"""Sends and receives user messages, queries and their replies."""

import asyncio
import secrets
from collections import deque
from collections.abc import AsyncIterator, Coroutine, Iterable
from concurrent import futures
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from itertools import islice
from math import ceil
from typing import Any, Final, Generic, Self, TypeVar, cast

import msgspec
from msgspec.structs import replace

from gossip.core import user_messages
from gossip.core.errors import EntryFault, WriteUnanswered
from gossip.core.user_messages.items import REPLIES
from gossip.runtime import listeners
from gossip.runtime.listeners import Gap, Listener, Message, Topics
from gossip.runtime.watch import Subscription, WatchEnded
from gossip.runtime.watchers import WatchCounts
from gossip.services import dispatch
from gossip.services.dispatch import read, serving_port, wait, write
from gossip.services.validation import LIMITS, checked_topic, value_text
from gossip.services.watching import opened

T = TypeVar("T", bound=Message | Gap)

LONGEST_WAIT: Final = 300
"""Seconds that a query may wait for replies. For that time it takes the place of a listener."""
_POLL_INTERVAL: Final = 1.0
"""Seconds between two checks of a waiting thread that the node's event loop still runs."""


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


async def asend_many(
    messages: Iterable[Outgoing | tuple[str, object]], *, to: str | None = None
) -> None:
    """Like `asend`, for up to 1,000 messages and 1 MiB: sends all of them in order, or none.

    A message is an `Outgoing`, or a pair of topic and value. `to` addresses all of them.
    """
    await asend_checked(_checked_batch(messages, to))


def send_many(messages: Iterable[Outgoing | tuple[str, object]], *, to: str | None = None) -> None:
    """`asend_many` for threads."""
    _send("asend_many", _checked_batch(messages, to))


async def areply(message: Message, value: object) -> None:
    """Reply to a query. Raises what `asend` raises; `EntryFault` if the message is no query."""
    await asend_checked([_reply_to(message, value)])


def reply(message: Message, value: object) -> None:
    """`areply` for threads."""
    _send("areply", [_reply_to(message, value)])


async def asend_checked(messages: list[user_messages.Outgoing]) -> None:
    """`asend_many` for messages that `checked_message` has returned."""
    port = serving_port()
    await write(port, port.send(messages))


def checked_message(
    topic: str, value: object, to: str | None, replies: str = ""
) -> user_messages.Outgoing:
    """Return the message for the core; `replies` is the topic for replies. Raises `EntryFault`."""
    # For the core an empty addressee means all, which a caller who names one does not want.
    if to is not None and not (0 < len(to) <= LIMITS.key and _is_unicode(to)):
        raise EntryFault("to", "the addressee is no node id")
    return user_messages.Outgoing(checked_topic(topic), value_text(value), to or "", replies)


@asynccontextmanager
async def alisten(prefix: str = "", *, internal: bool = False) -> AsyncIterator[Listener]:
    """Listen to the messages whose topics have this prefix, from entering the context on.

        async with services.alisten("sign") as messages:
            async for message in messages:
                if isinstance(message, services.Message) and message.reply:
                    await services.areply(message, sign(message.data))

    A `Gap` says that messages of a member were lost. A query whose `deadline` passes before its
    turn is skipped. Iterating ends when the node stops. It raises `WatchEnded` if 16 MiB of
    messages is unread, or if this process loses the worker. Works in any event loop. Raises
    `EntryFault`, `WatchRefused`, `Unavailable` and `NoEngine`. `internal` is for the node itself.
    """
    with opened(await _subscribe(_topics(prefix, internal=internal))) as listener:
        yield listener


def listen(prefix: str = "", *, wait: float | None = None) -> "Blocking[Message | Gap]":
    """`alisten` for threads. Listens from this call on, for `wait` seconds or until closed."""
    topics = _topics(prefix)
    if wait is not None:
        _check_wait(wait)
    return dispatch.wait("alisten", lambda: _blocking(_subscribe(topics), wait))


def aask(topic: str, value: object, *, to: str | None = None, wait: float = 5.0) -> "Query":
    """Send a query to all members or to one, and yield the replies of the next `wait` seconds.

        async with services.aask("sign", document) as replies:
            async for reply in replies:
                ...  # break when there are enough

    Entering the context sends the query, and raises what `asend` and `alisten` raise. `async for`
    works without a context too. A member may reply several times, or not at all.
    """
    return Query(_query(topic, value, to, wait), wait)


def ask(
    topic: str, value: object, *, to: str | None = None, wait: float = 5.0
) -> "Blocking[Message]":
    """`aask` for threads. This call sends the query."""
    query = _query(topic, value, to, wait)
    return dispatch.wait("aask", lambda: _blocking(_send_query(query), wait), WriteUnanswered)


def is_reply(message: Outgoing) -> bool:
    """Whether this has the form of a reply. Its topic is random, and known only from the query."""
    return message.to is not None and message.topic.startswith(REPLIES)


def skip_expired(item: Message | Gap) -> bool:
    """Whether this is an expired query, which is logged. For readers that take whole batches."""
    return listeners.skip_expired(item)


def listener_counts() -> WatchCounts:
    """Like `watch_counts`, for listeners and open queries."""
    return serving_port().listener_counts


class Query:
    """A query that has not been sent yet: see `aask`."""

    def __init__(self, query: user_messages.Outgoing, wait: float) -> None:
        self._context: AbstractAsyncContextManager[Subscription[Message]] = _replies(query, wait)

    async def __aenter__(self) -> Subscription[Message]:
        return await self._context.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        await self._context.__aexit__(None, None, None)

    async def __aiter__(self) -> AsyncIterator[Message]:
        async with self as replies:
            async for reply in replies:
                yield reply


class Blocking(Generic[T]):
    """Messages for a thread: an iterator, and a context manager that closes it.

    Create it in the node's event loop, where the subscription is read.
    """

    def __init__(self, subscription: Subscription[T], wait: float | None) -> None:
        self._subscription = subscription
        self._port = serving_port()
        self._loop = self._port.loop
        self._timer = None if wait is None else self._loop.call_later(wait, _finish, subscription)
        self._batch: deque[T] = deque()
        self._next: futures.Future[list[T]] | None = None
        """The read that is under way. It outlives an interrupt of the thread, so that its messages
        are not lost."""
        self._closed = False

    def close(self) -> None:
        """Stop listening, and end the iteration. For any thread, any number of times."""
        self._closed = True
        # The node's event loop may have ended, and its listeners with it.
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
        dispatch.refuse_own_loop(self._port, "alisten")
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


def _send(instead: str, messages: list[user_messages.Outgoing]) -> None:
    wait(instead, lambda: serving_port().send(messages), WriteUnanswered)


def _reply_to(message: Message, value: object) -> user_messages.Outgoing:
    if message.reply is None:
        raise EntryFault("reply", "the message is no query: nobody waits for a reply")
    return checked_message(message.reply, value, message.sender)


def _checked_batch(messages: Iterable[object], to: str | None) -> list[user_messages.Outgoing]:
    checked: list[user_messages.Outgoing] = []
    size = 0
    for given in islice(messages, LIMITS.batch_keys + 1):
        each = _outgoing(given, to)
        checked.append(checked_message(each.topic, each.value, each.to))
        size += len(each.topic.encode()) + len(checked[-1].value)
        if len(checked) > LIMITS.batch_keys or size > LIMITS.batch_bytes:
            most = f"{LIMITS.batch_keys:,} messages and {LIMITS.batch_bytes:,} bytes"
            raise EntryFault("batch-size", f"a batch has at most {most} of topics and values")
    return checked


def _outgoing(message: Any, to: str | None) -> Outgoing:
    """Return an item of `send_many` with its addressee. Raises `EntryFault`."""
    if hasattr(message, "topic"):
        if to is not None and message.to not in (None, to):
            raise EntryFault("to", "a message has another addressee than `to`")
        return Outgoing(message.topic, message.value, message.to if to is None else to)
    match message:
        case (str(topic), value):
            return Outgoing(topic, value, to)
    raise EntryFault("batch", "a message is an `Outgoing`, or a pair of topic and value")


def _topics(prefix: str, *, internal: bool = False) -> Topics:
    return Topics(_checked_listenable(prefix) if prefix else "", internal)


def _checked_listenable(topic: str) -> str:
    """Return this topic or prefix if a listener can get it. Raises `EntryFault`."""
    if checked_topic(topic).startswith(REPLIES):
        raise EntryFault("topic", f"topics under {REPLIES} are for replies: no listener gets them")
    return topic


def _check_wait(wait: float) -> None:
    if not 0 < wait <= LONGEST_WAIT:
        raise EntryFault("wait", f"a wait is more than 0 and at most {LONGEST_WAIT} seconds")


def _query(topic: str, value: object, to: str | None, wait: float) -> user_messages.Outgoing:
    _check_wait(wait)
    query = checked_message(_checked_listenable(topic), value, to, REPLIES + secrets.token_hex(8))
    return replace(query, timeout=ceil(wait * 1000))


async def _subscribe(topics: Topics) -> Listener:
    port = serving_port()
    return await read(port, port.listen(topics, asyncio.get_running_loop()))


async def _send_query(query: user_messages.Outgoing) -> Subscription[Message]:
    """Listen first, because a reply may come before the sender runs again."""
    replies = await _subscribe(Topics(key=query.reply, sender=query.to or None))
    try:
        await asend_checked([query])
    except BaseException:
        replies.close()
        raise
    # A subscription to replies gets no `Gap`.
    return cast("Subscription[Message]", replies)


@asynccontextmanager
async def _replies(
    query: user_messages.Outgoing, wait: float
) -> AsyncIterator[Subscription[Message]]:
    with opened(await _send_query(query)) as replies:
        timer = asyncio.get_running_loop().call_later(wait, _finish, replies)
        try:
            yield replies
        finally:
            timer.cancel()


async def _blocking(begin: Coroutine[Any, Any, Subscription[T]], wait: float | None) -> Blocking[T]:
    return Blocking(await begin, wait)


def _finish(subscription: Subscription[T], timer: asyncio.TimerHandle | None = None) -> None:
    """Take no more messages. The reader still gets those that came in time."""
    if timer is not None:
        timer.cancel()
    subscription.end(WatchEnded("over", "the time is over"))
    subscription.close()
