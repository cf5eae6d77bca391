"""Delivers the messages and queries that reach this node to its listeners.

Listeners use the same kind of queues and limits as watchers (see `watchers`), but are managed
separately. A flood of messages therefore can't cause a watcher to be dropped, and watchers never
see messages. Messages aren't buffered for listeners that subscribe later.
"""

import asyncio
from collections.abc import Iterable
from math import inf
from typing import Any, Final

import msgspec

from gossip.core.machine import message_items
from gossip.core.machine.message_items import REPLIES, Position
from gossip.logs.logger import get_logger
from gossip.runtime.streams.watch import Subscription, WatchEnded, WatchRefused
from gossip.runtime.streams.watchers import ReaderKind, WatchCounts, Watchers
from gossip.runtime.timers import instant

MAX_QUEUED_BYTES: Final = 16 * 1_048_576
"""The queue limit of one listener in bytes, enough for a burst of 10,000 one-kilobyte messages."""
ITEM_OVERHEAD: Final = 300
"""The approximate memory overhead of a message in bytes, excluding the content of its fields."""
LISTENERS: Final = ReaderKind("listener", descriptors=8)
"""At most one listener is allowed for every eight file descriptors in the process's limit."""
LOG_EVERY: Final = 10.0
"""The minimum number of seconds between log lines about expired queries."""

_log = get_logger()


class Message(msgspec.Struct, frozen=True, eq=False, weakref=True, tag=True):
    """A message, query or reply that reached the local node."""

    sender: str
    """The node ID of the sender, which may be the local node."""
    topic: str
    """The topic that the sender chose."""
    raw: bytes
    """The content as normalized JSON."""
    to: str | None = None
    """The recipient's node ID, or `None` if the message was sent to all members."""
    reply: str | None = None
    """The topic for replies if the message is a query, and otherwise `None`."""
    position: Position | None = None
    """For a broadcast, its position among the sender's broadcasts. Comparisons ignore it."""
    deadline: int | None = None
    """When the sender of a query stops waiting, as Unix time in milliseconds on the local clock.

    It is `None` if the message isn't a query. It is ignored when messages are compared.
    """

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Message) and self._content == other._content

    def __ne__(self, other: object) -> bool:
        # Override `__ne__` too, because the version inherited from `Struct` compares by identity.
        return not self == other

    def __hash__(self) -> int:
        return hash(self._content)

    @property
    def _content(self) -> tuple[object, ...]:
        return self.sender, self.topic, self.raw, self.to, self.reply

    @property
    def expired(self) -> bool:
        """Whether this is a query whose `deadline` has passed."""
        return self.deadline is not None and instant().wall >= self.deadline

    @property
    def value(self) -> Any:
        """The content as a Python object. Each access decodes `raw`."""
        return msgspec.json.decode(self.raw)

    @property
    def data(self) -> Any:
        """An alias of `value`."""
        return self.value

    @property
    def key(self) -> str:
        """The topic. Subscription filters match it in the same way as the key of a change."""
        return self.topic

    @property
    def size(self) -> int:
        """The approximate memory use, in bytes."""
        return ITEM_OVERHEAD + len(self.topic) + len(self.raw) + len(self.reply or "")


class Gap(msgspec.Struct, frozen=True, weakref=True, tag=True):
    """A notice that messages from one member may have been lost.

    You receive it whichever prefix you listen to, because the topics of the lost messages are
    unknown. It usually arrives within 3 seconds after the member is reachable again, but can take
    18 seconds or more. You also receive one after the member restarts, unless it shut down cleanly
    while it was connected to the local node.

    There is no notice while the member stays unreachable, or if it both started and crashed while
    the local node was disconnected from it.
    """

    sender: str
    """The node ID of the member whose messages may have been lost."""

    @property
    def key(self) -> None:
        return None

    @property
    def size(self) -> int:
        return ITEM_OVERHEAD


class _ExpiredQueries:
    """Logs the queries that the listeners of this process skip, at a bounded rate."""

    def __init__(self) -> None:
        self._logged_at = -inf
        self._total = 0

    def skip_expired(self, item: Message | Gap) -> bool:
        """Return whether to skip this item as expired. Call it just before handling the item."""
        if isinstance(item, Gap) or not item.expired:
            return False
        self._total += 1
        if (now := instant().monotonic) - self._logged_at >= LOG_EVERY:
            self._logged_at = now
            _log.warning("query_expired", topic=item.topic, sender=item.sender, total=self._total)
        return True


skip_expired: Final = _ExpiredQueries().skip_expired


Listener = Subscription[Message | Gap]
"""The async iterator of `Message` and `Gap` objects that `alisten` provides."""


class MessageSubscription(Listener):
    """A listener's subscription, which skips queries that expire before they are read."""

    async def batch(self, deadline: float | None = None) -> list[Message | Gap]:
        """Wait for the next items, and return them without any expired queries.

        A returned query can still expire while the caller handles earlier items of the batch.
        """
        while taken := await super().batch(deadline):
            if items := [item for item in taken if not skip_expired(item)]:
                return items
            # Yield to the event loop. A steady stream of expired queries would otherwise keep other
            # tasks from running.
            await asyncio.sleep(0)
        return []

    async def __anext__(self) -> Message | Gap:
        while skip_expired(item := await super().__anext__()):
            pass
        return item


class Topics(msgspec.Struct, frozen=True):
    """A filter that selects the messages that a listener receives."""

    prefix: str = ""
    internal: bool = False
    """Whether the listener belongs to gossipnode itself rather than to the application."""
    key: str | None = None
    """The reply topic, if the listener awaits replies to a query.

    Such a listener receives nothing else, not even `Gap` notices.
    """
    sender: str | None = None
    """If the query went to a single member, its node ID. Replies from others are ignored."""

    def covers(self, item: Message | Gap, /) -> bool:
        if isinstance(item, Gap):
            return self.key is None
        if self.key is not None:
            return item.topic == self.key and self.sender in {None, item.sender}
        return item.topic.startswith(self.prefix) and not item.topic.startswith(REPLIES)


class Listeners:
    """Distributes messages to this node's listeners. Use it only in the node's event loop."""

    def __init__(self) -> None:
        self._listeners: Watchers[Message | Gap] = Watchers(self._leave, kind=LISTENERS)
        self._closed = False

    @property
    def counts(self) -> WatchCounts:
        return self._listeners.counts

    def listen(self, topics: Topics, reader: asyncio.AbstractEventLoop) -> Listener:
        """Add a listener that reads in the event loop `reader`. Raises `WatchRefused`."""
        if self._closed:
            raise WatchRefused("the node is stopping")
        self._listeners.admit(topics)
        listener = MessageSubscription(topics, self._leave, reader=reader, bound=MAX_QUEUED_BYTES)
        self._listeners.add(listener)
        return listener

    def deliver(
        self, items: Iterable[message_items.DeliveredMessage | message_items.DeliveryGap]
    ) -> None:
        """Pass messages and gap notices from the core to the listeners whose filters match."""
        if self._listeners:
            for item in items:
                self._listeners.send(to_listener_item(item))

    def close(self) -> None:
        """End all listeners because the node is stopping. Queued messages are still delivered."""
        self._closed = True
        for listener in self._listeners:
            listener.end(WatchEnded("stopping", "the node is stopping"))
            self._leave(listener)

    def _leave(self, listener: Listener) -> None:
        self._listeners.remove(listener)


def to_listener_item(
    item: message_items.DeliveredMessage | message_items.DeliveryGap,
) -> Message | Gap:
    """Convert a message or gap from the core to the public type that listeners receive."""
    if isinstance(item, message_items.DeliveryGap):
        return Gap(item.sender)
    to, reply = item.to or None, item.reply or None
    return Message(item.sender, item.topic, item.value, to, reply, item.position, item.deadline)
