"""Defines `memory_node`, and the `MemoryNode` through which a test controls it."""

import os
import secrets
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

import msgspec

from gossip.core.machine import message_items
from gossip.core.machine.message_items import REPLIES
from gossip.core.members.record import PeerRecord
from gossip.core.roster.member import Status
from gossip.core.stats import MemberView
from gossip.runtime import registry
from gossip.runtime.streams.listeners import Gap, Message, Topics, to_listener_item
from gossip.runtime.tasks import running_loop
from gossip.runtime.timers import instant
from gossip.services.validation import checked_identifier, checked_string, plain_string, value_text
from gossip.signals import message_received, messages_missed
from gossip.testing.isolation import ISOLATION, ScopedEngine
from gossip.testing.loop import BackgroundLoop
from gossip.testing.messages import Responder
from gossip.testing.resettable import NODE_ID


class MemoryNode:
    """Controls the in-memory node of a test, to fake other members and their messages.

    Don't create this class yourself. You get an instance from `memory_node`, `override_entries` or
    the pytest fixture `gossip`. To read and write keys, use `gossip.services` as usual.
    """

    def __init__(self, engine: ScopedEngine, background: BackgroundLoop) -> None:
        self._scoped = engine
        self._engine = engine.engine
        self._background = background

    def set_member(self, node_id: str, status: str = "active", **record: Any) -> None:
        """Add a fake member to the cluster, or change one.

        Fake members count towards a write's `copies` as real nodes do. An active member confirms
        the write immediately, and a suspected or lost member makes `copies="all"` fail.

        Args:
            node_id: The member's node ID.
            status: One of `"active"`, `"suspected"`, `"inactive"` (shut down cleanly) and `"lost"`.
                If you leave it out, an existing member becomes active.
            **record: Attributes of the member's `record`, such as `name`, `api_endpoint` and
                `tags`. Attributes that you leave out keep their values.

        Returns:
            `None`.

        Raises:
            ValueError: If `status` is unknown.
            TypeError: If `record` contains an unknown attribute.
            EntryFault: If `node_id`, or the name or value of a tag, isn't a string.

        Examples:
            >>> with memory_node() as node:
            ...     node.set_member("till-1", tags={"role": "till"})
            ...     print([member.node_id for member in services.members(tag="role=till")])
            ['till-1']
        """
        node_id = checked_string("node_id", node_id)
        if "tags" in record:
            tags = dict(record["tags"] or {}).items()
            record["tags"] = {checked_string("tags", k): checked_string("tags", v) for k, v in tags}
        listed = self._scoped.state().members
        known = listed[node_id].record if node_id in listed else PeerRecord(node_id=node_id)
        view = MemberView(
            record=msgspec.structs.replace(known, last_seen=instant().wall, **record),
            status=Status(status).value,
            heartbeat_count=0,
            linked=status == Status.ACTIVE,
        )
        self._background.run(self._engine.list_members({**listed, node_id: view}))

    @property
    def sent(self) -> list[Message]:
        """A list of the `Message` objects that your code has sent, oldest first.

        It includes queries and replies. When a `memory_node` or `undone` block ends, the messages
        that were sent in that block are removed.

        Examples:
            >>> with memory_node() as node:
            ...     services.send("orders/new", {"id": 7})
            ...     print([(message.topic, message.data) for message in node.sent])
            [('orders/new', {'id': 7})]
        """
        return list(self._engine.recorder.sent)

    def deliver(self, sender: str, topic: str, value: object, *, query: bool = False) -> None:
        """Deliver a message to your listeners, as if another member had sent it to all members.

        The receivers of `gossip.signals.message_received` are called before this method returns,
        and an exception in a receiver is raised here. If an async test has receivers that use the
        ORM, call this method through `sync_to_async`, so that they share the test's transaction.

        Args:
            sender: The node ID of the sender. An unknown sender is added as an active member.
            topic: The topic of the message.
            value: The content, which must be serializable as JSON.
            query: Deliver the message as a query. Your code's replies then appear in `sent`.

        Returns:
            `None`.

        Raises:
            EntryFault: If `topic` or `value` is invalid.

        Examples:
            >>> with memory_node() as node, services.listen("orders/") as messages:
            ...     node.deliver("till-1", "orders/new", {"id": 7})
            ...     print(next(messages).data)
            {'id': 7}
        """
        sender = checked_string("sender", sender)
        reply = REPLIES + secrets.token_hex(8) if query else ""
        message = message_items.DeliveredMessage(
            sender, checked_identifier("topic", topic), value_text(value), "", reply
        )
        self._ensure_member(sender)
        self._deliver(message)

    def deliver_gap(self, sender: str) -> None:
        """Deliver a `Gap` to your listeners, as if messages from another member had been lost.

        This also sends `gossip.signals.messages_missed`, in the same way as `deliver` sends its
        signal.

        Args:
            sender: The node ID of the member whose messages were lost.

        Returns:
            `None`.

        Examples:
            >>> with memory_node() as node, services.listen() as messages:
            ...     node.deliver_gap("till-1")
            ...     print(next(messages))
            Gap(sender='till-1')
        """
        self._deliver(message_items.DeliveryGap(plain_string(sender)))

    def _deliver(self, item: message_items.DeliveredMessage | message_items.DeliveryGap) -> None:
        self._background.run(self._engine.deliver(item))
        if running_loop() is None:
            _send_signal(to_listener_item(item))
            return
        # Django can't wait for async receivers in a thread that is running an event loop.
        with ThreadPoolExecutor(1) as thread:
            thread.submit(_send_signal, to_listener_item(item)).result()

    def answer(self, node_id: str, topic: str, answer: Responder) -> None:
        """Make a fake member reply to the queries with a topic, for as long as it is active.

        As with a real node, a loop over the replies ends only after `wait` seconds, so pass a short
        `wait` to `ask` or break out of the loop.

        Args:
            node_id: The member's node ID. An unknown member is added as an active one.
            topic: The exact topic of the queries to reply to.
            answer: A function that receives the query as a `Message` and returns the value of the
                reply. It runs in the node's event loop, so it must not call `gossip.services`. If
                it raises an exception, `ask` raises that exception.

        Returns:
            `None`.

        Examples:
            >>> with memory_node() as node:
            ...     node.answer("till-1", "double", lambda query: query.data * 2)
            ...     with services.ask("double", 21) as replies:
            ...         print(next(replies).data)
            42
        """
        node_id = checked_string("node_id", node_id)
        self._ensure_member(node_id)
        recorder = self._engine.recorder
        recorder.responders = {**recorder.responders, (node_id, plain_string(topic)): answer}

    def _ensure_member(self, node_id: str) -> None:
        if node_id != NODE_ID and node_id not in self._scoped.state().members:
            self.set_member(node_id)

    @contextmanager
    def undone(self) -> Iterator[None]:
        """Undo the changes that are made inside a `with` block when the block ends.

        This restores the keys, members and tags, the functions passed to `answer`, and `sent`.

        Yields:
            `None`.

        Examples:
            >>> with memory_node() as node:
            ...     with node.undone():
            ...         entry = services.set("flags/sale", True)
            ...     print(services.get_value("flags/sale"))
            None
        """
        recorder = self._engine.recorder
        sent, responders = self.sent, recorder.responders
        try:
            with self._scoped.undone():
                yield
        finally:
            recorder.sent, recorder.responders = sent, responders


def _send_signal(item: Message | Gap) -> None:
    if isinstance(item, Gap):
        messages_missed.send(None, node_id=item.sender)
    elif Topics().covers(item):
        message_received.send(None, message=item)


_current: list[MemoryNode] = []
"""The node that `memory_node` has started, if any. A process can register only one node."""
# Forget the node in a forked child, because the node's thread doesn't survive the fork.
os.register_at_fork(after_in_child=_current.clear)


@contextmanager
def memory_node() -> Iterator[MemoryNode]:
    """Provide the in-memory node for a `with` block, and undo all changes afterwards.

    The node is started if it isn't running yet. Inside the block, `gossip.services` uses it from
    every thread and event loop. When the block ends, its keys, members and tags are restored.

    You can nest this context manager with itself, `override_entries` and the pytest fixture
    `gossip`. Each level undoes its own changes, and an open `watch` reports the undoing as ordinary
    changes.

    Yields:
        The `MemoryNode`, with which you can fake other members and their messages.

    Raises:
        RuntimeError: If this process runs a real node, which a test must never write to.

    Examples:
        >>> with memory_node() as node:
        ...     node.set_member("till-1", "suspected")
        ...     print([member.node_id for member in services.members("suspected")])
        ['till-1']
    """
    with ExitStack() as held:
        node = _current[0] if _current else held.enter_context(_started())
        held.enter_context(node.undone())
        yield node


@contextmanager
def _started() -> Iterator[MemoryNode]:
    with BackgroundLoop() as background:
        engine = ScopedEngine(background, ISOLATION.state())
        try:
            registry.register(engine)
            _current.append(node := MemoryNode(engine, background))
            yield node
        finally:
            _current.clear()
            registry.unregister(engine)
            background.run(engine.engine.finish())
