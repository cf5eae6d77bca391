"""The overlay network: how many links a node keeps (its degree), and to whom.

Theory of operation. In clusters of up to 64 a node wants links to all members (`mesh_degree`), so
that a write needs one hop and one copy; in larger ones it wants a dozen random ones. Now and then
we dial a random member without a link, so that every member is watched and the graph of links stays
random. To probe all those members would cost each node a request a second. It would help only if a
member fails together with all nodes that are linked to it.

In a partial mesh, each node replaces one of its connections about every 30 seconds. The nodes also
take turns to reconnect to their bootstrap peers (see `DialScheduler`), so that a bootstrap peer
receives such a connection about every five seconds, whatever the size of the cluster.

A node with enough links still accepts a new one, and closes another later. So a new node needs no
second try, and cannot be kept out.

`Topology` collects the links of the peers, so that the overlay can be drawn.
"""

from collections.abc import Collection, Iterator
from math import ceil, inf

from gossip.core.bounded import BoundedDict
from gossip.core.context import CloseCode, Context
from gossip.core.links import SETTLED, Link
from gossip.core.members.admission_rules import Admission
from gossip.core.members.dial_scheduler import DialScheduler
from gossip.core.members.member import Member, Status
from gossip.core.members.member_table import MemberTable
from gossip.core.members.sizes import PACED_FROM, SLACK, SPARSE_DEGREE
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MOST_LINKS, LinkList, LinkRequest

_DIALS = 2
"""Dials at a time with which a node completes a paced full mesh, once it has a dozen links."""
_SILENT_PERIODS = 1.5
"""Probe periods without any frame after which we seek other peers. Isolation takes three."""
_SAMPLE = 100
"""Members among which a node seeks some to dial: more than a full mesh has."""
SHUFFLE_INTERVAL = 30.0
"""Average seconds between two dials to random members without a link."""
UNREACHABLE_INTERVAL = 10.0
"""Average seconds between two dials to a member that is alive, but that we cannot reach. If there
are more than ten, they share one dial a second."""
TOPOLOGY_MAX_LINKS = 50
"""A node with this many links requests no link lists: so large a graph is unreadable."""
TOPOLOGY_INTERVAL = 10.0
"""Seconds between two requests for links, however many users view the graph."""
TOPOLOGY_TTL = 30.0
"""Seconds after which the links that a member named are out of date."""


class Overlay:
    """Opens links to random members, and closes random ones if there are too many."""

    def __init__(self, context: Context, table: MemberTable, dials: DialScheduler) -> None:
        self._context = context
        self._links = context.links
        self._table = table
        self._dials = dials

    def tick(self) -> None:
        """Open and close links. Called once a second."""
        self._prune()
        for members, per_second in self._wanted():
            self._dial(members, per_second)
        self._dial_unreachable()
        if self._context.rng.random() < max(
            1 / SHUFFLE_INTERVAL, self._deficit() / UNREACHABLE_INTERVAL
        ):
            self._shuffle()

    def _deficit(self) -> int:
        """How many more links we want than we have or are about to open; it may be negative."""
        return self._degree - len(self._links.native()) - len(self._dials)

    @property
    def _degree(self) -> int:
        """The number of links that we want."""
        return SPARSE_DEGREE if self._table.sparse else len(self._table.native())

    def _candidates(self, members: Collection[Member]) -> list[Member]:
        """Those of these members that we may dial; of very many, only a random sample."""
        if len(members) > _SAMPLE:
            members = self._context.rng.sample(list(members), _SAMPLE)
        return list(filter(self._dials.may_dial, members))

    def _wanted(self) -> Iterator[tuple[Collection[Member], float]]:
        """Yield each group of members that we dial, and how many of them in this second."""
        context, table = self._context, self._table
        if (deficit := self._deficit()) > 0:
            if self._degree >= PACED_FROM:
                # Thousands of handshakes at once would make the probes of a new cluster fail.
                missing = SPARSE_DEGREE - len(self._links.native())
                deficit = min(deficit, max(missing, _DIALS) - len(self._dials))
            yield [each for each in self._candidates(table.native()) if not each.failures], deficit
        silence = context.now.monotonic - table.heard_at
        overdue = silence - _SILENT_PERIODS * context.config.probe_interval
        if table.sparse and 0 <= overdue < 1 and not context.late:
            # All our peers have just fallen silent. A split may have put them on the other side.
            yield table.native(), SPARSE_DEGREE
        if table.isolation.isolated and table.active():
            yield table.isolation.unheard(), SPARSE_DEGREE - len(self._dials)
        elif table.isolation.isolated:
            # Seldom, because each failed dial accuses one more member.
            yield table.with_status(Status.SUSPECTED), 1 / UNREACHABLE_INTERVAL
        # The whole cluster dials about one lost member a second.
        yield table.with_status(Status.LOST), 1 / (len(table.active()) + 1)

    def _dial(self, members: Collection[Member], number: float) -> None:
        """Dial so many of these members at random. A number below one is a chance."""
        rng = self._context.rng
        if members and number > 0 and (number >= 1 or rng.random() < number):
            free = self._candidates(members)
            for member in rng.sample(free, min(ceil(number), len(free))):
                self._dials.dial_member(member)

    def _dial_unreachable(self) -> None:
        """Schedule a dial of each unreachable member: health names it until one succeeds."""
        members = self._table.unreachable()
        wait = max(UNREACHABLE_INTERVAL, len(members))
        for member in self._candidates(members):
            self._dials.again(member.record.node_id, self._context.rng.uniform(0.5, 1) * wait)

    def _shuffle(self) -> None:
        """Dial a random member without a link, and close a random link if we have too many."""
        rng = self._context.rng
        if unlinked := self._candidates(self._table.native()):
            self._dials.dial_member(rng.choice(unlinked))
            links = self._closable()
            if len(self._links.native()) > self._degree and links:
                self._context.close(rng.choice(links), CloseCode.ENOUGH, "exchanged")

    def _closable(self) -> list[Link]:
        """The links that we may close: not the newest, and only to members that can be dialed.

        A node that cannot be dialed has to open all its links itself, so the others keep them.
        """
        if self._context.phase.searching:
            # No cluster is founded until its nodes are linked to all their bootstrap peers.
            return []
        before = self._context.now.monotonic - SETTLED
        hidden = self._context.config.gossip_endpoint is None
        settled = [
            link
            for link in self._links.native()
            if link.opened < before
            and link.peer != self._context.me.witness
            and (hidden or ((m := self._table.get(link.peer or "")) and m.url is not None))
        ]
        # Messages that are under way on a link are lost with it.
        return [link for link in settled if link.sole_way_at < before] or settled

    def _prune(self) -> None:
        """Close some links if there are too many."""
        # A full mesh stays one until the cluster has grown well beyond it.
        sparse = len(self._table.native()) > self._table.mesh_degree + SLACK
        surplus = len(self._links.native()) - SPARSE_DEGREE - SLACK
        if not sparse or surplus <= 0:
            return
        links = self._closable()
        # Close half of the surplus: the other ends may close some as well.
        for link in self._context.rng.sample(links, min((surplus + 1) // 2, len(links))):
            self._context.close(link, CloseCode.ENOUGH, "enough links")

    def make_room(self) -> None:
        """Close one link at the link limit: one that has not joined, or else a surplus one."""
        strangers = (link for link in self._links if link.dialed is None and not link.joined)
        stranger = next(strangers, None)
        strict = self._context.rules.mode is Admission.REQUIRE
        # A newer one may not have had time for its `join` yet.
        old = stranger is not None and self._context.now.monotonic - stranger.opened >= 1.0
        members = [link for link in self._links.native() if link.dialed is None]
        spare = len(members) > SPARSE_DEGREE
        if stranger is not None and (strict or old or not spare):
            self._context.refuse("links")
            self._context.close(stranger, CloseCode.TOO_MANY, "too many links")
        elif spare:
            # Thousands of nodes may start at once, and know only the bootstrap peers.
            self._context.close(members[0], CloseCode.ENOUGH, "room for a newcomer")


class Topology:
    """Requests the link lists of the peers, and serves ours."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._links = context.links
        self._due = 0.0
        self._neighbours = BoundedDict[str, tuple[float, tuple[str, ...]]](TOPOLOGY_MAX_LINKS)
        """By node id: when it named its links, and the ids of the nodes at their other ends."""

    def request_links(self) -> None:
        """Request the link lists of all native peers, because a user views the graph."""
        links, now = self._links.native(), self._context.now.monotonic
        if now >= self._due and len(links) < TOPOLOGY_MAX_LINKS:
            self._due = now + TOPOLOGY_INTERVAL
            self._context.send(links, framed(LinkRequest()))

    def on_request(self, link: Link) -> None:
        """Send our link list to a peer."""
        ours = tuple(other.peer for other in self._links.native()[:MOST_LINKS] if other.peer)
        self._context.send([link], framed(LinkList(ours)))

    def on_response(self, link: Link, links: tuple[str, ...]) -> None:
        """Note the links of a peer."""
        self._neighbours[link.peer or ""] = self._context.now.monotonic, links

    def of(self, node_id: str) -> tuple[str, ...]:
        """The members that this one is linked to, if it reported them lately."""
        at, links = self._neighbours.get(node_id, (-inf, ()))
        late = self._context.now.monotonic - at > TOPOLOGY_TTL
        return () if late or not self._links.linked(node_id) else links
