"""Chooses the links for each frame of application messages, and applies backpressure.

A broadcast is sent to every peer except for legacy nodes. A random sample of peers
wouldn't be enough, because there is no anti-entropy to repair missed messages.

A frame for one member is sent on the direct link to that member, if there is one that works.
Otherwise, it follows the *reverse path*: the link that first delivered that member's latest signed
frame. A node that has neither floods the frame to all its peers. Later nodes don't use their
reverse paths, which may lead back to the node that had no route. They flood the frame too, unless
they have a direct link to the member.

A link is *congested* when messages back up on it, and local senders then wait if their messages
would use it. A link that stays congested is *slow*. It is no longer used as a reverse path, and
messages that also use a faster link don't wait for it. Forwarded messages don't wait either,
because we can't slow down their senders. Once too much is queued, we drop further messages for that
link, and the peer's listeners are told of a gap.

In practice, senders wait about two seconds for a congested peer before it counts as slow. If all
peers are slow, senders continue to wait. A slow peer starts to miss messages once it is 4 MiB
behind. Writes use the same connection, so they reach that peer late.

    Dalal, Metcalfe: Reverse path forwarding of broadcast packets (1978).
"""

from collections.abc import Iterator
from typing import NamedTuple

from msgspec.structs import replace

from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import Context
from gossip.core.machine.events import LinkId
from gossip.core.machine.links import Link
from gossip.core.roster.member_list import MemberList
from gossip.core.roster.slow_links import send_announced
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Post

SLACK = 65_536
"""How many bytes of messages can be queued on a blocked link before senders have to wait. This lets
a few messages through on a link that is busy replicating entries."""
SLOW_AFTER = 1.5
"""How many seconds a connection must stay congested before it counts as slow.

Senders don't wait for a slow connection if their message also uses a faster one. Congestion is
checked once a second, so keep this at least a second below `SEND_TIMEOUT` in
`gossip.runtime.message_queue`. Otherwise, a waiting sender could time out first.
"""
SLOW_FOR = 10.0
"""How many seconds a link still counts as slow after its congestion ends. Senders normally don't
wait for a slow link. If the status ended immediately, the link would block them again each time
that its buffer filled up.
"""
_MAX_PATHS = 4
"""The maximum number of routes that are remembered for one member. Spare routes are useful because
nodes often replace their links."""


class _ReversePath(NamedTuple):
    """The routes to one member, which are the links that delivered its latest signed frame."""

    stamp: tuple[int, int]
    """The timestamp and sequence number of the member's latest signed frame."""
    hops: int
    """The remaining hop count of the first copy of that frame that we received."""
    links: list[LinkId]
    """The links that delivered the frame, in order of arrival. The first is the preferred route."""


class MessageRouter:
    """Chooses the links for each frame, and tracks their congestion."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        self._reverse_paths = BoundedDict[str, _ReversePath](context.config.limits.members)

    def _works(self, link: Link) -> bool:
        """Whether the link appears to work.

        The peer must be responsive. If a probe has timed out, a frame must have arrived on this
        link since then.
        """
        member = self._table.get(link.peer or "")
        return not link.silent and member is not None and member.responsive

    def direct(self, to: str) -> list[Link] | None:
        """Return direct links to all recipients, or None if any recipient has no working link."""
        links = [link for link in self._context.links.native() if to in ("", link.peer)]
        reached = {link.peer for link in links if self._works(link)}
        if to:
            return links if reached else None
        members = (member.record.node_id for member in self._table.native())
        return links if reached.issuperset(members) else None

    def learn(self, post: Post, link: Link) -> None:
        """Record this link as the route to the sender, if this is its newest frame so far."""
        stamp, path = (post.at, post.n), self._reverse_paths.get(post.origin)
        if path is None or stamp > path.stamp:
            self._reverse_paths[post.origin] = _ReversePath(stamp, post.hops, [link.id])

    def learn_spare(self, post: Post, link: Link) -> None:
        """Record the link that delivered a duplicate frame as a spare route to the frame's sender.

        To make routing loops unlikely, accept the link only if its peer is at most as many hops
        from the sender as we are. A loop then requires at least three nodes at the same distance
        from the sender to lose their preferred routes.
        """
        path = self._reverse_paths.get(post.origin)
        if path is None or path.stamp != (post.at, post.n):
            return
        if post.hops + 1 >= path.hops and len(path.links) < _MAX_PATHS:
            path.links.append(link.id)

    def spread(self, post: Post, came_on: Link | None = None, *, eager_only: bool = False) -> int:
        """Send or forward a signed frame, and return the number of links that it was sent on."""
        links = [link for link in self._context.links.native() if link.eager or not eager_only]
        sender = came_on.peer if came_on else None
        chosen = (self.direct(post.to) or []) if post.to else []
        if post.to and not chosen and not post.flood:
            chosen = self._reverse_path(post.to, links, sender)
            if not chosen:
                # We have no route, so send the frame to all peers. Include the peer that it came
                # from, because the recipient may be reachable only through that peer.
                return self.send(links, replace(post, flood=True))
        others = [link for link in links if link.peer not in (sender, post.origin)]
        return self.send(chosen or others, post)

    def _reverse_path(self, to: str, links: list[Link], sender: str | None = None) -> list[Link]:
        """Return a list with the best usable route to this member, or an empty list."""
        back = self._reverse_paths[to].links if to in self._reverse_paths else []
        paths = (link for each in back for link in links if link.id == each and link.peer != sender)
        return [link for link in paths if self._works(link) and not self._is_slow(link)][:1]

    def send(self, links: list[Link], post: Post) -> int:
        """Send a frame on each link whose queue has room, and return the number of links used."""
        frame, ready = framed(post), []
        # Allow twice the usual backlog for an empty frame, because its sequence number tells the
        # receiver that earlier frames were dropped.
        limit = self._context.config.limits.posts_behind
        room = limit * (1 if post.items else 2) - len(frame)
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
        """Record the current time on the link if the frame's messages travel by no other route.

        Closing the link could lose those messages. So when `Overlay` has to close a link, it
        prefers one that hasn't carried such messages recently.
        """
        if post.items and (not post.origin or (post.to and not post.flood)):
            link.sole_way_at = self._context.now.monotonic

    @property
    def congested(self) -> bool:
        """Whether messages are backing up for a peer. Peers that don't respond are ignored."""
        links = self._context.links.best()
        return any(link.behind > SLACK and self._works(link) for link in links)

    def must_wait(self, to: str) -> bool:
        """Whether a message to this member (or to all, if `to` is empty) should be delayed."""
        links = self._context.links.native()
        if to:
            links = self.direct(to) or self._reverse_path(to, links) or links
        links = list(filter(self._works, links))
        # Ignore slow links, so that they don't delay messages to faster peers. But if all links are
        # slow, wait for them: there is no faster peer, and our own uplink may be the cause.
        links = [link for link in links if not self._is_slow(link)] or links
        return any(link.behind > SLACK for link in links)

    def tick(self) -> None:
        """Mark links that have been congested for too long as slow. Called once a second."""
        now = self._context.now.monotonic
        for link in self._context.links.best():
            if link.behind > SLACK and now - link.congested_at >= SLOW_AFTER:
                link.slow_until = now + SLOW_FOR

    def _is_slow(self, link: Link) -> bool:
        return self._context.now.monotonic < link.slow_until

    def reasons(self) -> Iterator[str]:
        """Yield a health warning that lists the peers whose links are slow, if there are any."""
        links = filter(self._is_slow, self._context.links.best())
        if peers := sorted(link.peer or "" for link in links):
            yield Problem.SLOW.reason(
                f"This node sends messages faster than {abbreviate(peers, self._table.called)} can"
                " receive them. Check the network and the load there, or send fewer messages."
            )
