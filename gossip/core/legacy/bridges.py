"""Which native nodes are linked to which legacy node: its *bridges*.

Each native node lists its legacy peers in its record, by short hashes of their ids. So all bridges
of a legacy node know each other, and can agree without further messages which of them forwards
what. They learn of a change a moment late: until then a new bridge causes duplicates, and never a
loss.
"""

from collections.abc import Iterator
from hashlib import sha256

import msgspec

from gossip.core.context import Context
from gossip.core.members.member_table import MemberTable
from gossip.core.members.record import LEGACY_DIGITS, MOST_LEGACY, PeerRecord


def digest(node_id: str) -> str:
    """The short hash that stands for a legacy node in a record."""
    return sha256(node_id.encode()).hexdigest()[:LEGACY_DIGITS]


def _listed(record: PeerRecord) -> Iterator[str]:
    text = record.legacy[: MOST_LEGACY * LEGACY_DIGITS]
    return (text[start : start + LEGACY_DIGITS] for start in range(0, len(text), LEGACY_DIGITS))


class Bridges:
    """Publishes our legacy peers, and reads those of the other native nodes."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._table = table
        self.others: dict[str, list[PeerRecord]] = {}
        """By `digest`: the active bridges besides this node. Empty if it has no legacy peer."""

    def tick(self) -> None:
        """Bring our record and `others` up to date. Called once a second."""
        context = self._context
        ours = sorted(digest(link.peer or "") for link in context.links.legacy())
        if (listed := "".join(ours[:MOST_LEGACY])) != context.me.legacy:
            context.me = msgspec.structs.replace(context.me, legacy=listed)
            self._table.own.renew()
        self.others = {}
        for member in self._table.native() if ours else ():
            for each in _listed(member.record):
                self.others.setdefault(each, []).append(member.record)

    def of(self, node_id: str) -> list[PeerRecord]:
        """The bridges of one of our legacy peers, this node included."""
        return [self._context.me, *self.others.get(digest(node_id), ())]
