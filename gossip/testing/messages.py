"""Records the messages that a test's node sends, and fakes the replies of other members."""

from collections.abc import Callable, Iterable, Iterator, Mapping

from gossip.core.machine import message_items
from gossip.core.roster.member import Status
from gossip.core.stats import MemberView
from gossip.runtime.streams.listeners import Message
from gossip.services.validation import value_text
from gossip.testing.resettable import NODE_ID

type Responder = Callable[[Message], object]


class MessageRecorder:
    """Records what the node sends, and replies to its queries."""

    def __init__(self) -> None:
        self.sent: list[Message] = []
        self.responders: Mapping[tuple[str, str], Responder] = {}
        """The functions that reply to queries, keyed by node ID and topic.

        Replace this mapping instead of modifying it, because another thread reads it.
        """

    def replies(
        self, messages: Iterable[message_items.Outgoing], members: Mapping[str, MemberView]
    ) -> Iterator[message_items.DeliveredMessage]:
        """Record these messages, and yield the replies of the active members."""
        active = {node_id for node_id, view in members.items() if view.status == Status.ACTIVE}
        for each in messages:
            message = Message(NODE_ID, each.topic, each.value, each.to or None, each.reply or None)
            self.sent.append(message)
            for (node_id, topic), responder in self.responders.items():
                asked = each.reply and each.topic == topic and each.to in {"", node_id}
                if asked and node_id in active:
                    yield message_items.DeliveredMessage(
                        node_id, each.reply, value_text(responder(message)), NODE_ID
                    )
