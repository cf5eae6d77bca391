"""Relays the updates and heartbeats of other nodes to legacy nodes.

Each update should reach a legacy node once. The node that accepts a write sends it to its own
legacy peers. For any other legacy node, the bridge with the smallest ID forwards the update. (A
*bridge* is a native node that is connected to the legacy node.) A bridge can fail or lose its
connection some time before the others notice. So when a bridge disappears, the remaining bridge
with the smallest ID resends the recent updates. Rounds deliver anything that is still missing (see
`state_sync`).

Legacy nodes that can't reach each other need forwarded heartbeats to keep each other in their
member lists. Heartbeats may be signed, so we change nothing in them except `ttl`.

All native nodes together count as one hop. A bridge of the sender forwards the heartbeat to its
other legacy peers, with `ttl` reduced by one. To reach a legacy node that shares no bridge with the
sender, it passes the unchanged frame to one of that node's bridges. Heartbeats can't loop, because
a heartbeat from a native node is forwarded only to legacy nodes, and `frames` drops repeated
message IDs.
"""

from collections import Counter, deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.fields import to_json
from gossip.core.helpers.bounded import BoundedDict
from gossip.core.legacy.bridges import Bridges, digest
from gossip.core.legacy.state_sync import LegacyStates
from gossip.core.machine.context import Context
from gossip.core.machine.links import Link
from gossip.core.members.record import MAX_LEGACY_PEERS, PeerRecord
from gossip.core.replica import canonical_json
from gossip.core.replica.entries import Entry
from gossip.core.spread.broadcast import Broadcaster
from gossip.core.wire.messages import Heartbeat

MAX_RECENT_ITEMS = 10_000
"""The most recent updates, up to this many, are kept in case the node that relays them fails."""

MAX_RELAYS = 3
"""Up to this many nodes relay the same heartbeat to a legacy node.

One is not enough, because the legacy sender may not send its heartbeat to every relaying node.
"""
MAX_JSON_BYTES = 8_192
"""The size in bytes of the largest heartbeat that is forwarded. An unsigned one has about 300."""
MAX_PER_SECOND = 10
"""The maximum number of heartbeats to forward per second from one legacy peer. A legacy node
normally sends one every ten seconds.
"""

_fields = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class _Senders(NamedTuple):
    """The gossipnode nodes that can relay updates to one legacy node.

    `first` is the smallest of their IDs. That node relays by default.
    """

    ids: frozenset[str]
    first: str


class UpdateRelay:
    """Decides which updates from other nodes this node forwards to its legacy peers."""

    def __init__(
        self, context: Context, broadcaster: Broadcaster, bridges: Bridges, states: LegacyStates
    ) -> None:
        self._context = context
        self._broadcaster = broadcaster
        self._bridges = bridges
        self._states = states
        self._me = me = context.config.node_id
        self._alone = _Senders(frozenset([me]), me)
        self._senders: dict[str, _Senders] = {}
        """Maps each legacy peer's ID to the gossipnode nodes that are connected to that peer."""
        self._recent: deque[tuple[float, str]] = deque(maxlen=MAX_RECENT_ITEMS)
        """The monotonic time and the key of each recently received update.

        We resend these updates if the node that should have relayed them to a legacy peer fails.
        """

    def forward(self, entry: Entry, source: Link) -> None:
        """Forward a peer's new entry to the legacy nodes for which this node is responsible."""
        links = self._context.links.legacy()
        if not links:
            return
        self._recent.append((self._context.now.monotonic, entry.key))
        # Call `grant` even if another node will relay the entry to this legacy peer, because
        # `grant` also records that the peer holds the key.
        links = [link for link in links if link.peer != source.peer and self.grant(entry, link)]
        ours = [link for link in links if self._sends(entry, link)]
        self._context.stats.forwarded += self._states.push(entry, ours)

    def grant(self, entry: Entry, link: Link) -> bool:
        """Return whether this peer may get the entry, and note that it then holds the key."""
        return link.native or self._states.holdings.grant(link.peer or "", entry.key)

    def _sends(self, entry: Entry, link: Link) -> bool:
        ids, first = self._senders.get(link.peer or "", self._alone)
        # The entry's writer (`origin`) sends it to the legacy peer, if the two are connected.
        # Otherwise, the connected node with the smallest ID does.
        #
        # We can be the writer even though we received the entry from a peer. That happens if
        # another node imported our entry or raised its version.
        return self._me == (entry.origin if entry.origin in ids else first)

    def tick(self) -> None:
        """Refresh the list of nodes that are connected to each legacy peer.

        If one of those nodes has gone, it may have failed to relay recent updates. The remaining
        node with the smallest ID resends them.
        """
        context = self._context
        # Keep updates for twice `suspicion_timeout`, because a relaying node can take that whole
        # timeout to notice that its connection to a legacy peer is dead.
        oldest = context.now.monotonic - 2 * context.config.suspicion_timeout
        while self._recent and self._recent[0][0] < oldest:
            self._recent.popleft()
        before, self._senders = self._senders, {}
        for link in context.links.legacy():
            peer = link.peer or ""
            ids = frozenset(record.node_id for record in self._bridges.of(peer))
            self._senders[peer] = _Senders(ids, min(ids))
            if min(ids) == self._me and before.get(peer, self._alone).ids - ids:
                context.work(self._send_again(link))

    def _send_again(self, link: Link) -> Iterator[None]:
        keys = dict.fromkeys(key for _, key in reversed(self._recent))
        entries = (entry for key in keys if (entry := self._broadcaster.state.get(key)) is not None)
        most = self._context.config.limits.slice_entries
        while link.usable and link.blocked_since is None:
            if (page := self._states.page(link.peer or "", entries, most)) is None:
                return
            self._broadcaster.send([link], page)
            yield


class HeartbeatRelay:
    """Forwards heartbeats between legacy nodes, as long as their `ttl` is above 0."""

    def __init__(self, context: Context, bridges: Bridges) -> None:
        self._context = context
        self._bridges = bridges
        self._taken = Counter[str | None]()
        """How many heartbeats to forward (`ttl` above 0) each peer has sent in this second."""
        self.named = BoundedDict[str, PeerRecord](context.config.limits.peer_list)
        """The legacy nodes that we know of from other gossipnode nodes' peer lists, by ID.

        Legacy nodes ignore heartbeats from unknown senders. So when a gossipnode node passes us a
        heartbeat, we look up the sender here, and introduce it to our legacy peers first.
        """

    def tick(self) -> None:
        """Reset the rate limit on forwarded heartbeats. Called once a second."""
        self._taken.clear()

    def forward(self, source: Link, sender: str, ttl: int, beat: Heartbeat, frame: bytes) -> None:
        """Forward the heartbeat of `sender`, which came on this link with a `ttl` above 0."""
        context = self._context
        self._taken[source.peer] += 1
        most = MAX_LEGACY_PEERS if source.native else MAX_PER_SECOND
        # Never forward a heartbeat that has our ID as its sender. The next gossipnode node would
        # treat it as ours, and use its timestamp as the time on our clock.
        forged = sender == context.config.node_id
        if forged or self._taken[source.peer] > most or not self._is_harmless(beat, frame):
            context.refuse("heartbeat")
            return
        legacy = [link for link in context.links.legacy() if link.peer not in (source.peer, sender)]
        if not source.native:
            receivers = self._receivers(source)
            legacy = [
                link for link in legacy if self._sends(receivers, self._bridges.of(link.peer or ""))
            ]
            self._send(self._next_relays(receivers), frame)
        elif sender in self.named:
            # First send a peer list that introduces the heartbeat's sender, because legacy nodes
            # ignore heartbeats from unknown nodes. Those that know the sender ignore the list.
            for names in context.encoder.discovery([self.named[sender]]):
                self._send(legacy, names)
        left = min(ttl, max(1, context.config.max_ttl)) - 1
        self._send(legacy, to_json({**_fields(frame), "ttl": left}))

    def _is_harmless(self, beat: Heartbeat, frame: bytes) -> bool:
        """Return whether a heartbeat is safe to forward.

        It must be short, valid JSON, without an address or deep nesting that could crash a legacy
        node.
        """
        if beat.bad_address or len(frame) > MAX_JSON_BYTES:
            return False
        try:
            canonical_json.normalise(frame, self._context.config.limits)
        except EntryFault:
            return False
        return True

    def _receivers(self, source: Link) -> set[str]:
        """Return the IDs of the gossipnode nodes that get this legacy peer's heartbeats directly.

        Besides this node, a node counts if it is connected to the peer and accepts connections.
        """
        bridges = self._bridges.of(source.peer or "")
        dialable = {each.node_id for each in bridges if each.gossip_endpoint is not None}
        return dialable | {self._context.config.node_id}

    def _sends(self, receivers: set[str], bridges: Iterable[PeerRecord]) -> bool:
        """Return whether this node should relay a heartbeat to a particular legacy node.

        A node is a candidate if it received the heartbeat (`receivers`) and is connected to the
        destination (`bridges`). The `MAX_RELAYS` candidates with the smallest IDs relay the
        heartbeat.
        """
        able = sorted(each.node_id for each in bridges if each.node_id in receivers)
        return self._context.config.node_id in able[:MAX_RELAYS]

    def _next_relays(self, receivers: set[str]) -> list[Link]:
        """Return the links to the gossipnode peers that should relay a legacy node's heartbeat.

        `receivers` are the gossipnode nodes that got the heartbeat directly. Some legacy nodes may
        have no connection to any receiver. For each such legacy node, choose one of our peers that
        is connected to that node.
        """
        links = self._context.links
        if self._context.config.node_id not in sorted(receivers)[:MAX_RELAYS]:
            return []
        ours = {digest(link.peer or "") for link in links.legacy()}
        chosen = set()
        for each, bridges in self._bridges.others.items():
            ids = {bridge.node_id for bridge in bridges}
            if each not in ours and ids.isdisjoint(receivers):
                chosen.add(min(filter(links.linked, ids), default=None))
        return [link for link in links.native() if link.peer in chosen]

    def _send(self, links: list[Link], frame: bytes) -> None:
        # Skip blocked connections. A delayed heartbeat is useless, and another will follow soon.
        self._context.send([link for link in links if link.blocked_since is None], frame)
