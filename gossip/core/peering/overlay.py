"""The overlay network: how many connections a node keeps (its degree), and to which members.

In a cluster of up to 64 nodes, each node connects to all members (see `Limits.full_mesh`), so that
a write needs only one hop. In a larger cluster, each node connects to a dozen random members.

A node also occasionally connects to another random member, so that every member is monitored and
the graph stays random. Probing all unconnected members instead would cost each node a request per
second, and would help only if a member failed together with all its peers.

In a partial mesh, a node connects to a random member about every 30 seconds, and closes an older
one if it has too many. The nodes also take turns to reconnect to their bootstrap peers (see
`DialScheduler`), so that a bootstrap peer receives their connections at a limited rate, whatever
the size of the cluster.

A node that has enough connections still accepts a new one, and may close another later, so a new
node normally doesn't have to retry. A node with far too many connections instead refers the new
node to other members, and disconnects it (see `join`). A node that exceeds its hard connection
limit may also close a connection that hasn't joined yet (see `make_room`).

`Topology` collects the peers' connection lists, so that the overlay can be drawn as a graph.

There are two exceptions to closing surplus connections. A node that accepts connections doesn't
close its connections to members that accept none. A new node keeps all of its connections until it
has found the data or bootstrapped the cluster.
"""

from collections.abc import Collection, Iterator
from math import ceil, inf

from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import CloseCode, Context
from gossip.core.machine.links import SETTLED_AGE, Link
from gossip.core.peering.dial_scheduler import DialScheduler
from gossip.core.roster.member import Member, Status
from gossip.core.roster.sizes import PACED_FROM, SLACK, SPARSE_DEGREE
from gossip.core.trust.admission_rules import Admission
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MAX_LISTED_LINKS, LinkList, LinkRequest

_MAX_DIALS = 2
"""The maximum number of concurrent connection attempts while completing a large full mesh. It
applies once the node has about a dozen connections."""
_SILENT_PERIODS = 1.5
"""How many probe periods without any frame make a node in a partial mesh look for other peers. This
is sooner than the default of three periods after which a node considers itself isolated."""
_SAMPLE_SIZE = 100
"""The size of the random sample from which we choose members to connect to. It is larger than a
full mesh, so small clusters aren't sampled."""
SHUFFLE_INTERVAL = 30.0
"""The average number of seconds between connection attempts to random unconnected members. The
attempts are more frequent while this node has fewer connections than it aims for."""
UNREACHABLE_INTERVAL = 10.0
"""The longest delay, in seconds, before retrying a member that is alive but unreachable from here.

With more than ten such members, the delay grows by a second per member to limit the total rate. If
a member refuses to admit this node, an exponential backoff starts from this value instead.
"""
TOPOLOGY_MAX_LINKS = 50
"""A node with this many non-legacy peers stops collecting the topology, because the graph would be
unreadable."""
TOPOLOGY_INTERVAL = 10.0
"""The minimum seconds between requests for the peers' connection lists, however many users ask."""
TOPOLOGY_TTL = 30.0
"""How many seconds a peer's connection list stays valid."""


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
        """Return how many more connections we need, counting pending ones. It can be negative."""
        return self._degree - len(self._links.native()) - len(self._dials)

    @property
    def _degree(self) -> int:
        """The number of links that we want."""
        return SPARSE_DEGREE if self._table.sparse else len(self._table.native())

    def _candidates(self, members: Collection[Member]) -> list[Member]:
        """Return the members that we may connect to. A large collection is sampled first."""
        if len(members) > _SAMPLE_SIZE:
            members = self._context.rng.sample(list(members), _SAMPLE_SIZE)
        return list(filter(self._dials.may_dial, members))

    def _wanted(self) -> Iterator[tuple[Collection[Member], float]]:
        """Yield (members, count) pairs: how many of each group to connect to in this second."""
        context, table = self._context, self._table
        if (deficit := self._deficit()) > 0:
            if self._degree >= PACED_FROM:
                # Limit concurrent attempts. Thousands of simultaneous handshakes in a new cluster
                # would make probes time out.
                missing = SPARSE_DEGREE - len(self._links.native())
                deficit = min(deficit, max(missing, _MAX_DIALS) - len(self._dials))
            yield [each for each in self._candidates(table.native()) if not each.failures], deficit
        silence = context.now.monotonic - table.heard_at
        overdue = silence - _SILENT_PERIODS * context.config.probe_interval
        if table.sparse and 0 <= overdue < 1 and not context.late:
            # All our peers have just stopped responding. They may be on the other side of a
            # partition, so try other members.
            yield table.native(), SPARSE_DEGREE
        if table.isolation.isolated and table.active():
            yield table.isolation.unheard(), SPARSE_DEGREE - len(self._dials)
        elif table.isolation.isolated:
            # No peer responds, so try the suspected members. Do so slowly, because each failed
            # attempt can publish another suspicion.
            yield table.with_status(Status.SUSPECTED), 1 / UNREACHABLE_INTERVAL
        # Divide the rate by the cluster size, so that all nodes together make about one attempt per
        # second to reach lost members.
        yield table.with_status(Status.LOST), 1 / (len(table.active()) + 1)

    def _dial(self, members: Collection[Member], number: float) -> None:
        """Connect to up to `number` random members. A value of 0.1 means a 10% chance of one."""
        rng = self._context.rng
        if members and number > 0 and (number >= 1 or rng.random() < number):
            free = self._candidates(members)
            for member in rng.sample(free, min(ceil(number), len(free))):
                self._dials.dial_member(member)

    def _dial_unreachable(self) -> None:
        """Schedule retries for unreachable members, so that their health warning can clear."""
        members = self._table.unreachable()
        wait = max(UNREACHABLE_INTERVAL, len(members))
        for member in self._candidates(members):
            self._dials.again(member.record.node_id, self._context.rng.uniform(0.5, 1) * wait)

    def _shuffle(self) -> None:
        """Connect to a random new member, and close a random connection if we have too many."""
        rng = self._context.rng
        if unlinked := self._candidates(self._table.native()):
            self._dials.dial_member(rng.choice(unlinked))
            links = self._closable()
            if len(self._links.native()) > self._degree and links:
                self._context.close(rng.choice(links), CloseCode.ENOUGH, "exchanged")

    def _closable(self) -> list[Link]:
        """Return the connections that may be closed to reduce their number.

        New connections are kept, and so is the one to the peer that monitors us (our witness). If
        this node has a public URL, it also keeps connections from nodes without one, such as nodes
        behind NAT, because it couldn't reopen them.
        """
        if self._context.phase.searching:
            # Keep all connections while this node is still looking for an existing cluster. If it
            # disconnected from a bootstrap peer, it couldn't start a new cluster.
            return []
        before = self._context.now.monotonic - SETTLED_AGE
        hidden = self._context.config.gossip_endpoint is None
        settled = [
            link
            for link in self._links.native()
            if link.opened < before
            and link.peer != self._context.me.witness
            and (hidden or ((m := self._table.get(link.peer or "")) and m.url is not None))
        ]
        # Prefer connections that haven't recently been the only route for application messages,
        # because closing one loses the messages in flight.
        return [link for link in settled if link.sole_way_at < before] or settled

    def _prune(self) -> None:
        """Close some links if there are too many."""
        # Keep the full mesh until the cluster exceeds the size limit by more than `SLACK`.
        sparse = len(self._table.native()) > self._context.config.limits.full_mesh + SLACK
        surplus = len(self._links.native()) - SPARSE_DEGREE - SLACK
        if not sparse or surplus <= 0:
            return
        links = self._closable()
        # Close only half of the surplus connections, because our peers may close some too.
        for link in self._context.rng.sample(links, min((surplus + 1) // 2, len(links))):
            self._context.close(link, CloseCode.ENOUGH, "enough links")

    def make_room(self) -> None:
        """Close one connection, if possible, because the node is over its connection limit.

        Prefer an incoming connection that hasn't sent its `join`. If more than a dozen members have
        connected to us, we can disconnect one of them instead. We do so if every incoming
        connection has joined. Unless authentication is required, we also do so to spare a
        connection that is less than a second old.
        """
        strangers = (link for link in self._links if link.dialed is None and not link.joined)
        stranger = next(strangers, None)
        strict = self._context.rules.mode is Admission.REQUIRE
        # A connection that is less than a second old may not have had time to send its `join`.
        old = stranger is not None and self._context.now.monotonic - stranger.opened >= 1.0
        members = [link for link in self._links.native() if link.dialed is None]
        spare = len(members) > SPARSE_DEGREE
        if stranger is not None and (strict or old or not spare):
            self._context.refuse("links")
            self._context.close(stranger, CloseCode.TOO_MANY, "too many links")
        elif spare:
            # Disconnect an existing member rather than a new node. Thousands of new nodes may start
            # at once, and they have only their bootstrap peers to connect to.
            self._context.close(members[0], CloseCode.ENOUGH, "room for a newcomer")


class Topology:
    """Exchanges connection lists with peers, so that users can view a graph of the cluster."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._links = context.links
        self._due = 0.0
        self._neighbours = BoundedDict[str, tuple[float, tuple[str, ...]]](TOPOLOGY_MAX_LINKS)
        """For each peer ID, the time when its connection list arrived, and the node IDs in that
        list."""

    def request_links(self) -> None:
        """Ask non-legacy peers for their connections, unless we just did or have too many peers."""
        links, now = self._links.native(), self._context.now.monotonic
        if now >= self._due and len(links) < TOPOLOGY_MAX_LINKS:
            self._due = now + TOPOLOGY_INTERVAL
            self._context.send(links, framed(LinkRequest()))

    def on_request(self, link: Link) -> None:
        """Send a peer the IDs of up to `MAX_LISTED_LINKS` non-legacy nodes that we are connected
        to.
        """
        ours = tuple(other.peer for other in self._links.native()[:MAX_LISTED_LINKS] if other.peer)
        self._context.send([link], framed(LinkList(ours)))

    def on_response(self, link: Link, links: tuple[str, ...]) -> None:
        """Store the connection list that a peer sent."""
        self._neighbours[link.peer or ""] = self._context.now.monotonic, links

    def of(self, node_id: str) -> tuple[str, ...]:
        """Return the IDs of a peer's own peers, or an empty tuple without a recent report."""
        at, links = self._neighbours.get(node_id, (-inf, ()))
        late = self._context.now.monotonic - at > TOPOLOGY_TTL
        return () if late or not self._links.linked(node_id) else links
