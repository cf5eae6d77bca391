"""Routing and backpressure of user messages: which links a frame takes, and who waits for them.

Theory of operation. A message for all goes to every peer: no anti-entropy follows, so a sample of
them is not enough. A frame for one member takes its link, else the *reverse path*: the link on
which the latest signed frame of that member came first. A node that knows neither floods the frame,
and so do all nodes after it, since their reverse paths may lead to the one that is stuck.

A link that does not drain is *congested*: our own senders wait if their messages would take it. One
that stays so is *slow*: it is no longer a reverse path, and messages that also take other links do
not wait for it. Nor can we make other nodes wait. So beyond a bound the link gets no more messages,
and its listeners get a gap.

In practice, senders wait about two seconds for a congested peer before it counts as slow. If all
peers are slow, senders continue to wait. A slow peer starts to miss messages once it is 4 MiB
behind. Writes use the same connection, so they reach that peer late.

    Dalal, Metcalfe: Reverse path forwarding of broadcast packets (1978).
"""

from collections.abc import Iterator
from typing import NamedTuple

from msgspec.structs import replace

from gossip.core.abbreviation import abbreviate
from gossip.core.bounded import BoundedDict
from gossip.core.context import Context
from gossip.core.events import LinkId
from gossip.core.health import Problem
from gossip.core.links import Link
from gossip.core.members.member_list import MemberList
from gossip.core.members.slow_links import send_announced
from gossip.core.user_messages.items import CAPABILITY
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Post

SLACK = 65_536
"""Bytes of messages that a blocked link takes before senders wait. So a link that is busy with
entries does not hold up a few messages."""
SLOW_AFTER = 1.5
"""Seconds of congestion after which a link counts as slow. That must happen a tick before a waiting
sender would be refused."""
SLOW_FOR = 10.0
"""Seconds for which a link stays slow. Otherwise it would stop all senders again each time that it
fills up."""
_MAX_PATHS = 4
"""Links that we remember as reverse paths to one member, since nodes replace links often."""


class _ReversePath(NamedTuple):
    """The reverse paths to one member."""

    stamp: tuple[int, int]
    """The time and the number of its latest signed frame."""
    hops: int
    """The hops that the first copy of that frame had left."""
    links: list[LinkId]
    """The best comes first."""


class MessageRouter:
    """Chooses the links for each frame, and tracks their congestion."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        self._reverse_paths = BoundedDict[str, _ReversePath](context.config.limits.members)

    def links(self) -> list[Link]:
        """The links to all peers that take messages."""
        return [
            link
            for link in self._context.links.native()
            if (member := self._table.get(link.peer or "")) is not None
            and CAPABILITY in member.record.capabilities
        ]

    def _works(self, link: Link) -> bool:
        """Whether no probe has gone unanswered on this link since its last frame."""
        member = self._table.get(link.peer or "")
        return not link.silent and member is not None and member.responsive

    def direct(self, to: str) -> list[Link] | None:
        """The links to all addressees; None if one of them has no link that works."""
        links = [link for link in self.links() if to in ("", link.peer)]
        reached = {link.peer for link in links if self._works(link)}
        if to:
            return links if reached else None
        records = (member.record for member in self._table.native())
        able = (record.node_id for record in records if CAPABILITY in record.capabilities)
        return links if reached.issuperset(able) else None

    def learn(self, post: Post, link: Link) -> None:
        """Note the link on which a signed frame came first, unless a later frame has come."""
        stamp, path = (post.at, post.n), self._reverse_paths.get(post.origin)
        if path is None or stamp > path.stamp:
            self._reverse_paths[post.origin] = _ReversePath(stamp, post.hops, [link.id])

    def learn_spare(self, post: Post, link: Link) -> None:
        """Note the link of a further copy, if its peer is no further from the origin than we are.

        Spare paths form a loop only if three such nodes lose their best paths together.
        """
        path = self._reverse_paths.get(post.origin)
        if path is None or path.stamp != (post.at, post.n):
            return
        if post.hops + 1 >= path.hops and len(path.links) < _MAX_PATHS:
            path.links.append(link.id)

    def spread(self, post: Post, came_on: Link | None = None, *, eager_only: bool = False) -> int:
        """Send a signed frame on its way. Returns the number of links that it takes."""
        links = [link for link in self.links() if link.eager or not eager_only]
        sender = came_on.peer if came_on else None
        chosen = (self.direct(post.to) or []) if post.to else []
        if post.to and not chosen and not post.flood:
            chosen = self._reverse_path(post.to, links, sender)
            if not chosen:
                # The nodes that it has passed may know another path.
                return self.send(links, replace(post, flood=True))
        others = [link for link in links if link.peer not in (sender, post.origin)]
        return self.send(chosen or others, post)

    def _reverse_path(self, to: str, links: list[Link], sender: str | None = None) -> list[Link]:
        """The best of these links that leads to this member, if there is one."""
        back = self._reverse_paths[to].links if to in self._reverse_paths else []
        paths = (link for each in back for link in links if link.id == each and link.peer != sender)
        return [link for link in paths if self._works(link) and not self._is_slow(link)][:1]

    def send(self, links: list[Link], post: Post) -> int:
        """Send a frame on those of these links that have room. Returns their number."""
        frame, ready = framed(post), []
        # Trailers must still pass, since they reveal the frames that did not.
        room = self._context.config.limits.posts_behind * (1 if post.items else 2) - len(frame)
        for link in links:
            self.note(link, post)
            if link.blocked_since is None:
                ready.append(link)
            elif link.behind <= room:
                if link.behind <= SLACK:
                    link.congested_at = self._context.now.monotonic
                link.behind += len(frame)
                ready.append(link)
            else:
                self._context.refuse("post-blocked")
        send_announced(self._context, ready, frame, periods=1)
        return len(ready)

    def note(self, link: Link, post: Post) -> None:
        """Note that a link is in use for messages, so that the overlay prefers to close another."""
        if post.items and (not post.origin or (post.to and not post.flood)):
            link.sole_way_at = self._context.now.monotonic

    @property
    def congested(self) -> bool:
        """Whether messages pile up for a peer. One that is silent holds nobody up."""
        links = self._context.links.best()
        return any(link.behind > SLACK and self._works(link) for link in links)

    def must_wait(self, to: str) -> bool:
        """Whether a message for this member, or for all, should wait."""
        links = self.links()
        if to:
            links = self.direct(to) or self._reverse_path(to, links) or links
        links = list(filter(self._works, links))
        # If all are slow, nobody gains by a loss. It may be our own uplink that is slow.
        links = [link for link in links if not self._is_slow(link)] or links
        return any(link.behind > SLACK for link in links)

    def tick(self) -> None:
        """Find the slow links. Called once a second."""
        now = self._context.now.monotonic
        for link in self._context.links.best():
            if link.behind > SLACK and now - link.congested_at >= SLOW_AFTER:
                link.slow_until = now + SLOW_FOR

    def _is_slow(self, link: Link) -> bool:
        return self._context.now.monotonic < link.slow_until

    def reasons(self) -> Iterator[str]:
        """The health reason that names the peers of slow links, if any."""
        links = filter(self._is_slow, self._context.links.best())
        if peers := sorted(link.peer or "" for link in links):
            yield Problem.SLOW.reason(f"messages pile up for {abbreviate(peers)}")
