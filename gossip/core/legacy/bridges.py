"""Tracks the *bridges* of each legacy node: the native nodes that are connected to it.

Each native node lists short hashes of its legacy peers' IDs (up to `MAX_LEGACY_PEERS`) in its
member descriptor. The bridges of a legacy node therefore know each other, and can agree on which of
them forwards what without exchanging more messages. It takes a moment for the others to learn of a
new bridge. Until they do, the legacy node may receive duplicates, but nothing is lost.
"""

from collections.abc import Iterator
from hashlib import sha256

import msgspec

from gossip.core.machine.context import Context
from gossip.core.members.record import LEGACY_DIGITS, MAX_LEGACY_PEERS, PeerRecord
from gossip.core.verdicts.member_table import MemberTable


def digest(node_id: str) -> str:
    """Return the short hash that represents a legacy node's ID in a member descriptor."""
    return sha256(node_id.encode()).hexdigest()[:LEGACY_DIGITS]


def _listed(record: PeerRecord) -> Iterator[str]:
    text = record.legacy[: MAX_LEGACY_PEERS * LEGACY_DIGITS]
    return (text[start : start + LEGACY_DIGITS] for start in range(0, len(text), LEGACY_DIGITS))


class Bridges:
    """Publishes the list of our legacy peers, and reads the lists of the other native nodes.

    A *bridge* of a legacy node is a native node that is connected to that legacy node.
    """

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._table = table
        self.others: dict[str, list[PeerRecord]] = {}
        """The other active gossipnode nodes that are connected to each legacy node.

        The keys are hashes of the legacy nodes' IDs (`digest`). The dictionary is empty if this
        node has no legacy peers.
        """

    def tick(self) -> None:
        """Publish which legacy nodes we are connected to, and read the other members' lists.

        Called once a second.
        """
        context = self._context
        ours = sorted(digest(link.peer or "") for link in context.links.legacy())
        if (listed := "".join(ours[:MAX_LEGACY_PEERS])) != context.me.legacy:
            context.me = msgspec.structs.replace(context.me, legacy=listed)
            self._table.own.renew()
        self.others = {}
        for member in self._table.native() if ours else ():
            for each in _listed(member.record):
                self.others.setdefault(each, []).append(member.record)

    def of(self, node_id: str) -> list[PeerRecord]:
        """Return the gossipnode nodes connected to this legacy peer, including this node."""
        return [self._context.me, *self.others.get(digest(node_id), ())]
