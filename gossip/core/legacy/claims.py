"""Legacy nodes that claim the id of a native member.

A legacy node proves nothing, so it gets such an id only once the member is silent or has left. That
is how an upgrade is taken back. The member may have failed a moment ago, so a claim waits while we
ping or dial it: a legacy node that is refused may never dial again.
"""

from collections.abc import Iterator

import msgspec

from gossip.core.context import CloseCode, Context
from gossip.core.events import LinkId
from gossip.core.links import Link
from gossip.core.members.dials import DialScheduler
from gossip.core.members.member import Member, Status, Verdict
from gossip.core.members.record import PeerRecord
from gossip.core.members.table import MemberTable

WAITS = 15.0
"""Seconds that a claim waits at most. Two dials to a host without power take ten."""


class Claim(msgspec.Struct, frozen=True):
    """The `join` of a legacy node that waits."""

    link: Link
    record: PeerRecord
    empty: bool
    """The node has no data."""
    since: float
    """Monotonic seconds."""


class Claims:
    """Keeps legacy nodes from the ids of living native members."""

    def __init__(self, context: Context, table: MemberTable, dials: DialScheduler) -> None:
        self._context = context
        self._table = table
        self._dials = dials
        self._waiting: dict[LinkId, Claim] = {}

    def holds_back(self, link: Link, record: PeerRecord, *, empty: bool) -> bool:
        """Whether this node must wait, because a native member with its id seems to be alive."""
        member = self._living(record.node_id)
        if member is None or (link.dialed is not None and link.dialed == member.url):
            # Whoever answers at the member's own address has replaced it.
            return False
        if link.id not in self._waiting:
            self._waiting[link.id] = Claim(link, record, empty, self._context.now.monotonic)
            if self._context.links.linked(record.node_id):
                self._table.doubted(record.node_id)
            elif self._dials.may_dial(member):
                self._dials.dial_member(member)
        return True

    def _living(self, node_id: str) -> Member | None:
        member = self._table.get(node_id)
        return (
            member if member and member.record.native and member.status is Status.ACTIVE else None
        )

    def granted(self) -> Iterator[Claim]:
        """Yield the claims whose member has fallen silent. Refuse those whose member answered."""
        now = self._context.now.monotonic
        for claim in list(self._waiting.values()):
            links = self._context.links.to(claim.record.node_id)
            answered = any(link.native and link.received > claim.since for link in links)
            if claim.link.closing or claim.link.peer is not None:
                del self._waiting[claim.link.id]
            elif self._living(claim.record.node_id) is None:
                yield self._waiting.pop(claim.link.id)
            elif answered or now - claim.since >= WAITS:
                self._refuse(claim.link)

    def revoke(self) -> None:
        """Close the links of legacy nodes whose id a native member has taken back."""
        for link in self._context.links:
            member = self._living(link.peer or "") if link.joined and not link.native else None
            if member is not None and member.verdict is Verdict.ALIVE:
                self._refuse(link)

    def _refuse(self, link: Link) -> None:
        self._context.refuse("id-taken")
        self._context.close(link, CloseCode.NOT_ADMITTED, "a living member has this id")
