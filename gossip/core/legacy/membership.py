"""Membership of legacy nodes: their joins, heartbeats and peer lists.

Only the native nodes that have been connected to a legacy node list it as a member. Each of them
determines its status independently, and sends its address to the other nodes. Legacy nodes receive
the messages that they expect: a `join`, heartbeats, and peer lists (`peer_discovery`). `state_sync`
handles their data, and `relay` forwards updates and heartbeats.

A TypeScript node describes itself in a `join`, but only on connections that it opened. If we opened
the connection, we request the same information over HTTP, with `GET /gossip/peers?tag=legacy-node`.
A legacy node ignores the `tag` filter, and returns itself as the first item. A native node applies
the filter, and returns no members.

A TypeScript node sends on only one connection for each endpoint. When a connection that it opened
closes, it stops sending to that endpoint, even if another connection is open. So we respond to its
`join` on the first connection, and don't open a second one in return. We normally leave the
connections that it opened open until it sends `leave`, and we send updates and heartbeats on the
newest. When it does send `leave`, we close all connections to it, including our own, because
release 1.13 can hang after SIGTERM while any connection remains.

A legacy node may *claim* the ID of a native member, which happens when an upgrade is rolled back. A
legacy node can't authenticate, so it is given the ID only once the member has stopped responding or
has left, or if we reached the legacy node at the member's own address. The member may have failed
only a moment ago, so the claim waits while we ping the member or connect to it. We don't reject the
claim immediately, because a rejected legacy node may never connect again.
"""

from collections.abc import Iterable, Iterator

import msgspec

from gossip.core.legacy.bridges import Bridges
from gossip.core.legacy.names import UNNAMED, is_unnamed, name_at, named
from gossip.core.legacy.relay import HeartbeatRelay, UpdateRelay
from gossip.core.legacy.state_sync import JOIN_TIMEOUT, LegacyStates
from gossip.core.machine.config import SWEEP_INTERVAL
from gossip.core.machine.context import CloseCode, Context
from gossip.core.machine.events import Fetched, LinkId
from gossip.core.machine.links import Link
from gossip.core.members import addresses
from gossip.core.members.record import PeerRecord
from gossip.core.peering.dial_scheduler import DialScheduler
from gossip.core.peering.join import JoinHandler
from gossip.core.peering.reconnect import Reconnector
from gossip.core.roster.member import Member, Status, Verdict
from gossip.core.spread.broadcast import Broadcaster
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.messages import Entries, Envelope, Heartbeat, Join, Leave, PeerList

CLAIM_TIMEOUT = 15.0
"""Seconds that a legacy node's `join` may wait if a gossipnode member already has the same ID.

In that time, we check whether the member is alive. Two connection attempts to a host that is
powered off take ten seconds.
"""


class Claim(msgspec.Struct, frozen=True):
    """A legacy node's `join` that is on hold because an active gossipnode member has its ID."""

    link: Link
    record: PeerRecord
    empty: bool
    """Whether the legacy node reported that it has no data."""
    since: float
    """When the `join` was put on hold, in monotonic seconds."""


class Claims:
    """Prevents a legacy node from taking the ID of a gossipnode member that is still alive."""

    def __init__(self, context: Context, table: MemberTable, dials: DialScheduler) -> None:
        self._context = context
        self._table = table
        self._dials = dials
        self._waiting: dict[LinkId, Claim] = {}

    def hold_back(self, link: Link, record: PeerRecord, *, empty: bool) -> bool:
        """Put a legacy node's `join` on hold if an active gossipnode member has the same ID.

        Also start to check whether that member is alive. Return True if the `join` is on hold.
        """
        member = self._live_native(record.node_id)
        if member is None or (link.dialed is not None and link.dialed == member.url):
            # There is no ID conflict. Either no active gossipnode member has this ID, or the legacy
            # node answers at that member's address, and so has replaced the member.
            return False
        if link.id not in self._waiting:
            self._waiting[link.id] = Claim(link, record, empty, self._context.now.monotonic)
            if self._context.links.linked(record.node_id):
                self._table.probe_now(record.node_id)
            elif self._dials.may_dial(member):
                self._dials.dial_member(member)
        return True

    def _live_native(self, node_id: str) -> Member | None:
        member = self._table.get(node_id)
        return (
            member if member and member.record.native and member.status is Status.ACTIVE else None
        )

    def settle(self) -> Iterator[Claim]:
        """Yield the legacy joins that can proceed because the ID's owner is no longer active.

        Reject a waiting join if the owner has responded, or if `CLAIM_TIMEOUT` has passed.
        """
        now = self._context.now.monotonic
        for claim in list(self._waiting.values()):
            links = self._context.links.to(claim.record.node_id)
            responded = any(link.native and link.received > claim.since for link in links)
            if claim.link.closing or claim.link.peer is not None:
                del self._waiting[claim.link.id]
            elif self._live_native(claim.record.node_id) is None:
                yield self._waiting.pop(claim.link.id)
            elif responded or now - claim.since >= CLAIM_TIMEOUT:
                self._refuse(claim.link)

    def revoke(self) -> None:
        """Disconnect each legacy node that has the same ID as a live gossipnode member."""
        for link in self._context.links:
            member = self._live_native(link.peer or "") if link.joined and not link.native else None
            if member is not None and member.verdict is Verdict.ALIVE:
                self._refuse(link)

    def _refuse(self, link: Link) -> None:
        self._context.refuse("id-taken")
        self._context.close(link, CloseCode.NOT_ADMITTED, "a living member has this id")


class LegacyNodes:
    """Handles the messages of legacy nodes, and sends them the messages that they expect."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        reconnector: Reconnector,
        dials: DialScheduler,
        broadcaster: Broadcaster,
        joining: JoinHandler,
    ) -> None:
        self._context = context
        self._config = context.config
        self._table = table
        self._reconnector = reconnector
        self._dials = dials
        self._joining = joining
        self._claims = Claims(context, table, dials)
        self._bridges = Bridges(context, table)
        self.states = LegacyStates(context, table, broadcaster, self._bridges)
        self._heartbeats = HeartbeatRelay(context, self._bridges)
        self._updates = UpdateRelay(context, broadcaster, self._bridges, self.states)
        broadcaster.on_new_entry = self._updates.forward
        broadcaster.grant = self._updates.grant
        self._last_tick: int | None = None
        """The wall-clock time of the previous call to `tick`, in milliseconds."""

    # Messages

    def message(self, link: Link, message: Envelope, frame: bytes) -> None:
        """Handle a message from a legacy node, or a message about legacy nodes from any peer."""
        own = message.sender == (UNNAMED if is_unnamed(link.peer) else link.peer)
        if own:
            self.states.note_version(link.peer or "", message.updates)
        match message.body:
            case Entries() as entries:
                self._context.work(self.states.take(link, entries))
            case Join(record) if message.sender == record.node_id and not record.native:
                self._join(link, message, named(record))
            case Join():
                # Reject this `join`: either its sender isn't the node that it describes, or it
                # wrongly claims to be from a gossipnode node. A real gossipnode `join` includes a
                # signed membership entry, and is never forwarded.
                why = (
                    "the `from` of a `join` must equal its `nodeId`, and a signed `join` must have"
                    " a `row` and a `ttl` of 0"
                )
                self._context.reject(link, "record", why)
            case Leave() if own and (member := self._table.get(link.peer or "")) is not None:
                # Accept a `leave` only from the peer itself, because a forwarded `leave` can't be
                # verified.
                self._table.left(member)
                # Close all connections, because the legacy process doesn't exit while one is open.
                for each in self._context.links.to(member.record.node_id):
                    self._context.close(each, CloseCode.GOODBYE, "you left")
            case Heartbeat() as beat:
                if message.ttl and link.joined:
                    self._heartbeats.forward(link, message.sender, message.ttl, beat, frame)
                if own:
                    self._on_heartbeat(link, beat)
                elif is_unnamed(link.peer) and message.ttl == 1:
                    # A forwarded heartbeat normally has a `ttl` of 0, so assume that this one is
                    # from the peer itself, which now has an ID.
                    self._identified(link, message.sender)
            case PeerList() as names:
                self._on_peer_list(link, names)

    def _on_heartbeat(self, link: Link, beat: Heartbeat) -> None:
        if not beat.signed:
            self._table.beat(link, beat.timestamp)
        elif (member := self._table.get(link.peer or "")) is not None:
            # Count a signed heartbeat, but ignore its timestamp, because slow signing would look
            # like a wrong clock. If all peers sign their heartbeats, we therefore rely on our own
            # clock alone to decide when data may be deleted.
            member.heartbeats += 1

    def _identified(self, link: Link, node_id: str) -> None:
        """Disconnect a legacy peer that joined without an ID and has now obtained one.

        The peer can then rejoin with its real ID instead of our placeholder.
        """
        member = self._drop_placeholder(link.peer or "")
        if member is not None and member.url is not None:
            self._dials.hint(member.url, node_id, loopback=member.loopback)

    def _drop_placeholder(self, name: str) -> Member | None:
        """Close the connections of a placeholder member, and remove and return that member."""
        for link in self._context.links.to(name):
            self._context.close(link, CloseCode.GOODBYE, "you have another id now")
        if (member := self._table.get(name)) is not None:
            self._table.drop(member)
        return member

    def _forget_unnamed(self, successor: PeerRecord) -> None:
        """Remove the placeholder member left over from when the joining node had no ID.

        The placeholder may still be connected, because a legacy node sends only on its newest
        connection. Keep it if its URL has another path, as another node behind the same proxy does.
        """
        url = successor.gossip_endpoint
        if url is not None and (member := self._table.get(name := name_at(url))) is not None:
            same = member.record.gossip_endpoint == url and successor.node_id != name
            if same or not self._context.links.linked(name):
                self._drop_placeholder(name)

    def _join(self, link: Link, message: Envelope, record: PeerRecord) -> None:
        """Handle a legacy `join`, which is either the peer's own or forwarded from another node."""
        if link.peer is None:
            if message.ttl is None or (message.ttl and link.dialed is None):
                self._context.reject(link, "envelope", "a peer's own `join` must have a `ttl` of 0")
            # Decide whether this `join` describes the peer itself. If we opened the connection, the
            # `join` must contain the address that we dialed. On such a connection, a TypeScript
            # node only forwards the `join` messages of others.
            own = message.ttl == 0 and link.dialed in (None, record.gossip_endpoint)
        else:
            own = record.node_id == link.peer
        if link.native or not own:
            self._on_peer_list(link, PeerList((record,)))
        elif record.node_id == self._config.node_id:
            self._table.own.on_id_conflict(record.gossip_endpoint)
            self._context.close(link, CloseCode.OWN_ID, "own id")
        else:
            self._admit(link, record, empty=message.updates == 0)

    def _admit(self, link: Link, record: PeerRecord, *, empty: bool = False) -> None:
        """Add the legacy node on this connection as a member. `empty` means that it has no data."""
        # Reject the node if this connection, or another one with this ID, is authenticated. Legacy
        # nodes can't authenticate, so the connection or the ID belongs to a gossipnode node.
        if link.proven or self._context.links.proven(record.node_id):
            self._context.refuse("admission")
            self._context.close(link, CloseCode.NOT_ADMITTED, "not admitted")
            return
        if self._claims.hold_back(link, record, empty=empty):
            return
        announced = endpoint = record.gossip_endpoint
        if endpoint is not None and addresses.names_loopback(endpoint) and not link.loopback:
            # The node is on another machine but announces a loopback address. Admit the node, but
            # ignore the address, which would lead back to this machine.
            self._context.refuse("loopback-endpoint")
            endpoint = None
        links = (link, *self._context.links.to(record.node_id))
        endpoint = endpoint or next((each.dialed for each in links if each.dialed), None)
        record = named(msgspec.structs.replace(record, gossip_endpoint=endpoint))
        if not self._table.admit(record, loopback=link.loopback):
            self._context.refuse("members-full")
            return
        if link.joined:
            return
        self._context.links.identify(link, record.node_id)
        link.joined = True
        self._reconnector.joined(link, record.node_id)
        if link.dialed is None:
            self._joining.introduce(link)
        # Another `join` from a connected node usually just means another connection. But if the
        # node has no data, it may have restarted, so treat it as new.
        new = empty or len(self._context.links.to(record.node_id)) == 1
        self.introduce(link, record, new)
        self.states.joined(record.node_id, new=new, empty=empty)
        if announced is not None and endpoint is None:
            # Don't advise changing the legacy node, because a restart would erase its data.
            advice = "add its real address to this node's GOSSIP_BOOTSTRAP_PEERS"
            why = f"it announces {announced} from another machine; {advice}"
            self.states.unreadable(record.node_id, why)

    def tick(self) -> None:
        """Resolve ID conflicts with legacy nodes, and update which node relays to each of them."""
        self._claims.revoke()
        for claim in self._claims.settle():
            self._admit(claim.link, claim.record, empty=claim.empty)
        self._bridges.tick()
        self._updates.tick()
        self._heartbeats.tick()
        self._rejoin_after_pause()

    def _rejoin_after_pause(self) -> None:
        """Send our `join` to the legacy nodes again if a pause has made us miss a heartbeat.

        A legacy node removes a silent peer without closing the connection, and then ignores that
        peer's heartbeats. The pause is measured on the wall clock, because legacy nodes use that
        clock too, and because the monotonic clock stops while the machine sleeps.
        """
        now = self._context.now.wall
        last, self._last_tick = self._last_tick, now
        longest = max(self._config.heartbeat_interval, 2 * SWEEP_INTERVAL)
        if last is not None and (now - last) / 1000 > longest:
            for link in self._context.links.legacy():
                self._joining.introduce(link)

    def introduce(self, link: Link, record: PeerRecord, new: bool) -> None:
        """Send a list of our other peers to a node that has just joined.

        If `new` is True, also announce the node to those peers. These lists never tell one
        gossipnode node about another.

        List only peers that respond to us, because the receiver couldn't tell which members we know
        only from second-hand information.
        """
        self._forget_unnamed(record)
        peers = (self._table.get(each.peer or "") for each in self._context.links.best())
        others = [member.record for member in peers if member is not None and member.responsive]
        others = [other for other in others if not (link.native and other.native)]
        self._send_peer_list([link], [other for other in others if other.node_id != record.node_id])
        if new:
            links = [each for each in self._context.links.best() if each.peer != link.peer]
            self._send_peer_list(
                [each for each in links if not (each.native and link.native)], [record]
            )

    def _send_peer_list(self, links: list[Link], records: Iterable[PeerRecord]) -> None:
        """Send a peer list with the addresses of `records` on each of these connections."""
        context = self._context
        named = [record for record in records if record.gossip_endpoint is not None]
        fatal = sum(not addresses.node_js_takes(record.gossip_endpoint or "") for record in named)
        if fatal and links:
            # Record in the statistics how many addresses Node.js would reject. There is no need to
            # filter them here, because the encoder leaves them out of the list.
            context.refuse("unsafe-endpoint", fatal)
        for frame in context.encoder.discovery(named):
            context.send(links, frame)

    def _on_peer_list(self, link: Link, names: PeerList) -> None:
        """Try to connect to the new or inactive nodes in a peer list, and to changed addresses. The
        list itself never changes a member's status.
        """
        if names.refused:
            self._context.refuse("peer-record", names.refused)
        for record in map(named, names.records):
            url, known = record.gossip_endpoint, self._table.get(record.node_id)
            if (
                url is None
                or record.node_id == self._config.node_id
                or self._context.links.linked(record.node_id)
                or (known and known.status is Status.ACTIVE and known.record.gossip_endpoint == url)
            ):
                continue
            if addresses.names_loopback(url) and not link.loopback:
                self._context.refuse("loopback-endpoint")
            else:
                self._dials.hint(url, record.node_id, loopback=link.loopback)
                if link.native:
                    self._heartbeats.named[record.node_id] = record
        self._dials.dial_due()

    def fetched(self, event: Fetched) -> None:
        """Handle an HTTP response that contains a legacy node's data or its description of
        itself.
        """
        identified = self.states.fetched(event)
        if identified is None:
            return
        link, record = identified
        # Ignore the response if we reached ourselves. Also ignore it if we reached another
        # gossipnode node, because that node will send its own `join`.
        introduces_itself = link.native or record.native or record.node_id == self._config.node_id
        if not introduces_itself and not link.joined:
            self._admit(link, record)

    # Heartbeats

    def beat(self) -> None:
        """Send heartbeats to legacy nodes."""
        if links := self._context.links.legacy():
            self._context.send(links, self._context.encoder.heartbeat())

    def leave(self) -> None:
        """Tell legacy nodes that this node leaves."""
        ttl = self._config.hops_left(self._config.max_ttl)
        self._context.send(self._context.links.legacy(), self._context.encoder.leave(ttl))

    def may_be_silent(self, link: Link) -> bool:
        """Whether this link may stay silent because its peer is, or may be, a legacy node.

        A legacy node sends on only one of its connections to us. If it can't open a connection to
        us, it sends nothing at all.
        """
        now = self._context.now.monotonic
        if not link.joined:
            # The peer may be a legacy node, so allow time to request its ID over HTTP.
            return now - link.opened < 3 * JOIN_TIMEOUT
        if link.native:
            return False
        within = self._config.suspicion_timeout
        others = self._context.links.to(link.peer or "")
        last = max(other.received for other in others)
        return self._config.gossip_endpoint is None or now - last < within
