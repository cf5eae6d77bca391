"""Relays the updates and heartbeats of other nodes to legacy nodes.

Updates. Each should arrive once. A writer sends its update to its own legacy peers. If the writer
is no bridge of a legacy node, the bridge with the smallest id forwards it. A bridge may fail, or
lose its link, some time before the others know. So when one is gone, the first of the rest sends
the latest updates again. Rounds deliver what is still missing (`state_sync`).

Heartbeats. Legacy nodes that cannot reach each other stay on each other's lists only by forwarded
heartbeats. These may be signed, so nothing but `ttl` changes.

All native nodes together count as one hop. A bridge of the sender gives the heartbeat to its other
legacy peers, with `ttl` less one. For a legacy node that shares no bridge with the sender, it gives
the frame as it is to a bridge of that node. What comes from a native node goes only to legacy
nodes, and `frames` drops a repeated id: so there is no loop.
"""

from collections import Counter, deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from gossip.core.bounded import BoundedDict
from gossip.core.context import Context
from gossip.core.errors import EntryFault
from gossip.core.legacy.bridges import Bridges, digest
from gossip.core.legacy.state_sync import LegacyStates
from gossip.core.links import Link
from gossip.core.members.record import MOST_LEGACY, PeerRecord
from gossip.core.replica import canonical_json
from gossip.core.replica.broadcast import Broadcaster
from gossip.core.replica.entries import Entry
from gossip.core.wire.fields import to_json
from gossip.core.wire.messages import Heartbeat

RECENT = 10_000
"""Updates that a node remembers, to send them again if another bridge is gone."""

COPIES = 3
"""How many bridges forward the same heartbeat to a node. One is not enough, because the legacy
sender may not send it to every bridge."""
MOST_BYTES = 8_192
"""Bytes of a heartbeat that is forwarded. One without a signature has about 300."""
MOST_A_SECOND = 10
"""Heartbeats that are forwarded for one legacy peer. It sends one in ten seconds."""

_fields = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class _Senders(NamedTuple):
    """The ids of the bridges of one legacy node, and the smallest of them."""

    ids: frozenset[str]
    first: str


class UpdateRelay:
    """Decides which updates of others this node sends to its legacy peers."""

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
        """By the id of a legacy peer."""
        self._recent: deque[tuple[float, str]] = deque(maxlen=RECENT)
        """Recent updates that we expected another bridge to forward: the monotonic time and the
        key."""

    def forward(self, entry: Entry, source: Link) -> None:
        """Send a new entry of a peer to the legacy nodes that get it from us."""
        links = self._context.links.legacy()
        if not links:
            return
        self._recent.append((self._context.now.monotonic, entry.key))
        # Call `grant` for all of them: a node also holds what another bridge sends it.
        links = [link for link in links if link.peer != source.peer and self.grant(entry, link)]
        ours = [link for link in links if self._sends(entry, link)]
        self._context.stats.forwarded += self._states.push(entry, ours)

    def grant(self, entry: Entry, link: Link) -> bool:
        """Return whether this peer may get the entry, and note that it then holds the key."""
        return link.native or self._states.holdings.grant(link.peer or "", entry.key)

    def _sends(self, entry: Entry, link: Link) -> bool:
        ids, first = self._senders.get(link.peer or "", self._alone)
        # An entry with our origin is new to us if another node raised its version or imported it.
        return self._me == (entry.origin if entry.origin in ids else first)

    def tick(self) -> None:
        """Note the present bridges, and take over from those that are gone."""
        context = self._context
        # A bridge needs up to `suspicion_timeout` to find that its link is dead.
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
    """Forwards heartbeats that have hops left."""

    def __init__(self, context: Context, bridges: Bridges) -> None:
        self._context = context
        self._bridges = bridges
        self._taken = Counter[str | None]()
        """How many heartbeats each peer has sent us in this second."""
        self.named = BoundedDict[str, PeerRecord](context.config.limits.peer_list)
        """Legacy nodes that native peers have named, by id."""

    def tick(self) -> None:
        """Begin the next second."""
        self._taken.clear()

    def forward(self, source: Link, sender: str, ttl: int, beat: Heartbeat, frame: bytes) -> None:
        """Forward the heartbeat of `sender`, which came on this link with a `ttl` above 0."""
        context = self._context
        self._taken[source.peer] += 1
        most = MOST_LEGACY if source.native else MOST_A_SECOND
        # The next bridge would mistake one in our name for ours, and its time for our clock.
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
            self._send(self._further(receivers), frame)
        elif sender in self.named:
            # They ignore the heartbeat of an unknown node, and a peer list that has a known one.
            for names in context.encoder.discovery([self.named[sender]]):
                self._send(legacy, names)
        left = min(ttl, max(1, context.config.max_ttl)) - 1
        self._send(legacy, to_json({**_fields(frame), "ttl": left}))

    def _is_harmless(self, beat: Heartbeat, frame: bytes) -> bool:
        """Whether it is short, valid text, with no address or nesting that kills a legacy node."""
        if beat.bad_address or len(frame) > MOST_BYTES:
            return False
        try:
            canonical_json.normalise(frame, self._context.config.limits)
        except EntryFault:
            return False
        return True

    def _receivers(self, source: Link) -> set[str]:
        """Return the ids of the bridges that this peer can dial: only they get its heartbeats."""
        bridges = self._bridges.of(source.peer or "")
        dialable = {each.node_id for each in bridges if each.gossip_endpoint is not None}
        return dialable | {self._context.config.node_id}

    def _sends(self, receivers: set[str], bridges: Iterable[PeerRecord]) -> bool:
        """Whether it falls to this node to forward the heartbeat, as one of the first bridges."""
        able = sorted(each.node_id for each in bridges if each.node_id in receivers)
        return self._context.config.node_id in able[:COPIES]

    def _further(self, receivers: set[str]) -> list[Link]:
        """Return links by which the heartbeat reaches legacy nodes that its receivers do not."""
        links = self._context.links
        if self._context.config.node_id not in sorted(receivers)[:COPIES]:
            return []
        ours = {digest(link.peer or "") for link in links.legacy()}
        chosen = set()
        for each, bridges in self._bridges.others.items():
            ids = {bridge.node_id for bridge in bridges}
            if each not in ours and ids.isdisjoint(receivers):
                chosen.add(min(filter(links.linked, ids), default=None))
        return [link for link in links.native() if link.peer in chosen]

    def _send(self, links: list[Link], frame: bytes) -> None:
        # A heartbeat that waits is of no use: the next one follows.
        self._context.send([link for link in links if link.blocked_since is None], frame)
