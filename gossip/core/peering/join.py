"""The `join` handshake on a new connection, and the closing of duplicate connections.

The node that opened the connection sends `join`, and the other node responds with its own. A native
node includes its member row, and the root hashes of its data and its member table, so that
differences can be repaired immediately. A legacy node sends only its identity (see
`gossip.core.legacy.membership`).

If many nodes join through one bootstrap peer, sending the whole table to each would have a
quadratic cost. A node with too many connections (a *crowded* node) therefore sends only a dozen
rows after its `join`, and closes the connection. The new node downloads the rest from those
members.

Without authentication, a `join` that we send to a known member's URL names that member in `to`.
This keeps two clusters from merging when an unrelated node takes over a former member's port.
"""

from collections.abc import Callable

from gossip.core.errors import EntryFault
from gossip.core.machine.context import CloseCode, Context
from gossip.core.machine.links import Link
from gossip.core.members.record import PeerRecord
from gossip.core.peering.admission import AdmissionControl
from gossip.core.peering.reconnect import Reconnector
from gossip.core.replica.digests import Stage
from gossip.core.roster.eager_links import choose_eager_links
from gossip.core.roster.sizes import CROWDED_DEGREE, SPARSE_DEGREE
from gossip.core.spread.anti_entropy import AntiEntropy
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.messages import Envelope, Join, Roots


class JoinHandler:
    """Handles the `join` handshake with other gossipnode nodes, as opposed to legacy nodes."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        reconnector: Reconnector,
        admission: AdmissionControl,
        data: AntiEntropy,
        members: AntiEntropy,
    ) -> None:
        self._context = context
        self._admission = admission
        self._table = table
        self._reconnector = reconnector
        self._data = data
        self._members = members
        self.introduced: Callable[[Link, PeerRecord, bool], None] = lambda *_: None
        """A callback for each non-legacy node that joins. Its arguments are the connection, the
        node's record, and whether the node is new to us."""

    def introduce(self, link: Link) -> None:
        """Send our `join`. If the peer must authenticate first, send a minimal one (a greeting)."""
        if self._admission.awaits_proof(link):
            context = self._context
            context.send(
                [link], context.encoder.greeting(context.me, self._admission.greeting(link))
            )
            link.join_id = context.encoder.last_id
        else:
            self._send_join(link)

    def _send_join(self, link: Link) -> None:
        context = self._context
        if link.closing or self._table.own.row is None:
            return
        roots = Roots(self._data.broadcaster.state.root, self._members.broadcaster.state.root)
        greeting = self._admission.greeting(link)
        frame = context.encoder.join(
            context.me, self._table.own.row, roots, greeting, anew=link.anew
        )
        context.send([link], frame)
        if link.dialed is not None:
            link.join_id = context.encoder.last_id
        link.introduced = True
        context.links.changed()

    def joined(self, link: Link, message: Envelope, join: Join) -> None:
        """Handle a `join` from another gossipnode node, as opposed to a legacy node."""
        if link.joined:
            return
        if link.dialed is None:
            link.join_id = message.id
        context, node_id = self._context, join.record.node_id
        if node_id == context.config.node_id:
            self._table.own.on_id_conflict(join.record.gossip_endpoint)
            context.close(link, CloseCode.OWN_ID, "own id")
            return
        new = self._table.get(node_id) is None
        context.links.identify(link, node_id)
        link.native = True
        try:
            self._table.introduced(link, join.row or b"")
        except EntryFault as fault:
            context.reject(link, fault.reason, f"The peer's `join` has an invalid `row`: {fault}")
            context.close(link, CloseCode.FAULTS, "not a valid record")
            return
        self._table.read_clock(link, join.timestamp, late=link.dialed is None)
        link.joined, link.anew = True, link.anew or join.anew
        context.links.changed()
        self._reconnector.joined(link, node_id)
        if link.dialed is None:
            self.introduce(link)
        self.introduced(link, join.record, new)
        if link.dialed is None and self._is_crowded(link):
            self._send_elsewhere(link)
        self._finish(link, node_id, join.roots)

    def _is_crowded(self, link: Link) -> bool:
        """Return True if we have too many other connections to publicly reachable peers."""
        links = self._context.links.native()
        # Send a new node to other members only if we have all the cluster's data. Our `join` then
        # shows the new node that a cluster exists, so it won't bootstrap another one.
        if len(links) <= CROWDED_DEGREE or self._data.broadcaster.state.stage is not Stage.COMPLETE:
            return False
        peers = (self._table.get(each.peer or "") for each in links if each is not link)
        return sum(peer is not None and peer.url is not None for peer in peers) >= CROWDED_DEGREE

    def _send_elsewhere(self, link: Link) -> None:
        """Send a joining node up to 12 random members to connect to instead, and disconnect it."""
        context, rows = self._context, self._table.broadcaster
        ids = [it.record.node_id for it in self._table.native() if it.url]
        chosen = map(rows.state.get, context.rng.sample(ids, min(SPARSE_DEGREE, len(ids))))
        rows.send([link], map(encode_entry, filter(None, chosen)), 0)
        context.close(link, CloseCode.ENOUGH, "crowded")

    def _finish(self, link: Link, node_id: str, theirs: Roots) -> None:
        if link.closing:
            return
        survivor = self._context.links.settle_duplicates(node_id, self._context.config.node_id)
        if survivor is not None:
            # Send a frame on the connection that we keep, so that the peer can close the
            # duplicates. Use our root hash, because comparing it also recovers any updates lost on
            # the duplicates.
            self._data.send_root(survivor)
        choose_eager_links(self._context, self._table)
        if (member := self._table.get(node_id)) is not None:
            self._table.send_verdict(member)
        for anti_entropy, root in (self._data, theirs.data), (self._members, theirs.members):
            if root is not None:
                anti_entropy.introduced(link, root)

    def close_duplicates(self, link: Link) -> None:
        """Close the connections that `link` replaces, now that a frame has shown that it works."""
        for other in self._context.links.to(link.peer or ""):
            if other.duplicate_of == link.id:
                self._context.close(other, CloseCode.DUPLICATE, "duplicate link")
