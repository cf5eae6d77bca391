"""Sends and receives messages on direct links."""

from collections.abc import Iterable

from msgspec import Raw

from gossip.core.context import Context
from gossip.core.effects import Deliver
from gossip.core.links import Link
from gossip.core.members.member import Status
from gossip.core.members.member_list import MemberList
from gossip.core.posts.items import CAPABILITY, Message, Outgoing
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Post


class Posts:
    """The messages of one node."""

    congested = False

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context, self._table, self._me = context, table, context.config.node_id

    def unreachable(self, to: str) -> str | None:
        """Why a message cannot go to this member."""
        if to in ("", self._me):
            return None
        if (member := self._table.get(to)) is None:
            return "unknown"
        if member.status in (Status.INACTIVE, Status.LOST):
            return "gone"
        return None if CAPABILITY in member.record.capabilities else "unsupported"

    def send(self, outgoing: Iterable[Outgoing]) -> None:
        """Send messages."""
        for m in outgoing:
            if m.to in ("", self._me):
                self._context.emit(Deliver((Message(self._me, m.topic, m.value, m.to, m.reply),)))
            links = [each for each in self._context.links.native() if m.to in ("", each.peer)]
            self._context.send(links, framed(Post(((m.topic, Raw(m.value), m.reply),), m.to)))

    def receive(self, link: Link, post: Post) -> None:
        """Deliver messages."""
        items = (Message(link.peer or "", t, bytes(v), post.to, r) for t, v, r in post.items)
        self._context.emit(Deliver(tuple(items)))
