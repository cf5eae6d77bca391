"""The in-memory node of a test: `memory_node` and its controls."""

import os
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import msgspec

from gossip.core import user_messages
from gossip.core.members.member import Status
from gossip.core.members.record import PeerRecord
from gossip.core.stats import MemberView
from gossip.core.user_messages.items import REPLIES
from gossip.runtime import registry
from gossip.runtime.listeners import Message
from gossip.runtime.timers import instant
from gossip.services.validation import checked_topic, value_text
from gossip.testing.isolation import ISOLATION, ScopedEngine
from gossip.testing.loop import BackgroundLoop
from gossip.testing.messages import Responder
from gossip.testing.resettable import NODE_ID


class MemoryNode:
    """Changes the node of a test in ways that services do not offer. `memory_node` returns one."""

    def __init__(self, engine: ScopedEngine, background: BackgroundLoop) -> None:
        self._scoped = engine
        self._engine = engine.engine
        self._background = background

    def set_member(self, node_id: str, status: str = "active", **record: Any) -> None:
        """Add another member to the list, or change it there.

        `status` is `active`, `suspected`, `inactive` (it left properly) or `lost`. `record` has
        further fields of `PeerRecord`, such as `api_endpoint` and `tags`; those left out stay as
        they were.
        """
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
        """The messages, queries and replies that this node has sent, oldest first."""
        return list(self._engine.recorder.sent)

    def deliver(self, sender: str, topic: str, value: object, *, query: bool = False) -> None:
        """Give listeners a message that another member sent to all; list it as active if it is new.

        Replies to a `query` show in `sent`. Raises `EntryFault`.
        """
        reply = REPLIES + secrets.token_hex(8) if query else ""
        message = user_messages.DeliveredMessage(
            sender, checked_topic(topic), value_text(value), "", reply
        )
        self._ensure_member(sender)
        self._background.run(self._engine.deliver(message))

    def deliver_gap(self, sender: str) -> None:
        """Notify listeners that messages of this member were lost."""
        self._background.run(self._engine.deliver(user_messages.DeliveryGap(sender)))

    def answer(self, node_id: str, topic: str, answer: Responder) -> None:
        """Let a member reply to queries with this topic while it is active; list it if it is new.

        `answer` gets the query and returns the value of the reply. It runs in the node's event
        loop, and the asker gets what it raises.
        """
        self._ensure_member(node_id)
        recorder = self._engine.recorder
        recorder.responders = {**recorder.responders, (node_id, topic): answer}

    def _ensure_member(self, node_id: str) -> None:
        if node_id != NODE_ID and node_id not in self._scoped.state().members:
            self.set_member(node_id)

    @contextmanager
    def undone(self) -> Iterator[None]:
        """Restore entries, members, tags, answers and `sent` at the end as they were before."""
        recorder = self._engine.recorder
        sent, responders = self.sent, recorder.responders
        try:
            with self._scoped.undone():
                yield
        finally:
            recorder.sent, recorder.responders = sent, responders


_current: list[MemoryNode] = []
"""The running node, if any: one for the process, as in `registry`."""
# A forked process does not have the node's thread.
os.register_at_fork(after_in_child=_current.clear)


@contextmanager
def memory_node() -> Iterator[MemoryNode]:
    """Yield the node of this test, and start one if there is none yet.

    At the end, all changes of its entries, members and tags are undone. Raises `RuntimeError` if
    this process runs a real node, because no test may write to one.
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
