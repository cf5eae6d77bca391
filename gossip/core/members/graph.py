"""The graph of the cluster's links, for people: members name their links when asked."""

from math import inf

from gossip.core.bounded import BoundedDict
from gossip.core.context import Context
from gossip.core.links import Link
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MOST_LINKS, LinkList, LinkRequest

DRAWN = 50
"""Links beyond which we ask nobody: a graph of so many members shows nothing."""
DRAWN_EVERY = 10.0
"""Seconds between two requests for links, however many people look."""
DRAWN_FOR = 30.0
"""Seconds after which the links that a member named are out of date."""


class Topology:
    """Asks members for their links, and names ours."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._links = context.links
        self._due = 0.0
        self._named = BoundedDict[str, tuple[float, tuple[str, ...]]](DRAWN)
        """By node id: when it named its links, and the ids of the nodes at their other ends."""

    def request_links(self) -> None:
        """Ask all native peers for their links, as somebody looks at the graph."""
        links, now = self._links.native(), self._context.now.monotonic
        if now >= self._due and len(links) < DRAWN:
            self._due = now + DRAWN_EVERY
            self._context.send(links, framed(LinkRequest()))

    def on_request(self, link: Link) -> None:
        """Name our links to a peer."""
        ours = tuple(other.peer for other in self._links.native()[:MOST_LINKS] if other.peer)
        self._context.send([link], framed(LinkList(ours)))

    def on_response(self, link: Link, links: tuple[str, ...]) -> None:
        """Note the links of a peer."""
        self._named[link.peer or ""] = self._context.now.monotonic, links

    def of(self, node_id: str) -> tuple[str, ...]:
        """The members that this one is linked to, if it was asked lately."""
        at, links = self._named.get(node_id, (-inf, ()))
        late = self._context.now.monotonic - at > DRAWN_FOR
        return () if late or not self._links.linked(node_id) else links
