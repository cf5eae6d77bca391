"""Forwards the updates of other nodes to legacy nodes, so that each arrives once.

Theory of operation. A writer sends its update to its own legacy peers. If the writer is no bridge
of a legacy node, the bridge with the smallest id forwards it. A bridge may fail, or lose its link,
some time before the others know. So when one is gone, the first of the rest sends the latest
updates again. Rounds bring what is still missing (`states`).
"""

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from gossip.core.context import Context
from gossip.core.legacy.bridges import Bridges
from gossip.core.legacy.states import LegacyStates
from gossip.core.links import Link
from gossip.core.replica.entries import Entry
from gossip.core.replica.share import Broadcaster

RECENT = 10_000
"""Updates that a node remembers, to send them again if another bridge is gone."""


class _Senders(NamedTuple):
    """The ids of the bridges of one legacy node, and the smallest of them."""

    ids: frozenset[str]
    first: str


class UpdateRelay:
    """Decides which updates of others this node sends to its legacy peers."""

    def __init__(
        self, context: Context, share: Broadcaster, bridges: Bridges, states: LegacyStates
    ) -> None:
        self._context = context
        self._share = share
        self._bridges = bridges
        self._states = states
        self._me = me = context.config.node_id
        self._alone = _Senders(frozenset([me]), me)
        self._senders: dict[str, _Senders] = {}
        """By the id of a legacy peer."""
        self._recent: deque[tuple[float, str]] = deque(maxlen=RECENT)
        """Monotonic seconds and keys of updates that we may have left to another bridge."""

    def forward(self, entry: Entry, source: Link) -> None:
        """Send a new entry of a peer to the legacy nodes that get it from us."""
        links = self._context.links.legacy()
        if not links:
            return
        self._recent.append((self._context.now.monotonic, entry.key))
        # Ask for all of them: a node also holds what another bridge sends it.
        links = [link for link in links if link.peer != source.peer and self.grants(entry, link)]
        ours = [link for link in links if self._sends(entry, link)]
        self._context.stats.forwarded += self._states.push(entry, ours)

    def grants(self, entry: Entry, link: Link) -> bool:
        """Whether the peer on this link may get this entry."""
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
        entries = (entry for key in keys if (entry := self._share.state.get(key)) is not None)
        most = self._context.config.limits.slice_entries
        while link.usable and link.blocked_since is None:
            if (page := self._states.page(link.peer or "", entries, most)) is None:
                return
            self._share.send([link], page)
            yield
