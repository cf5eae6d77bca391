"""Missing members: those that the last run stored, and of which this run has no row yet.

Theory of operation. At the start, each stored member is listed as lost, but only here: it has no
row. So health names it, and it is dialed like every lost member. Mostly its row arrives within a
moment and decides. If none does, the member may be behind a network partition, or it may have left
so long ago that no row remains. So we query the peers.

A *former peer* was active when our last run ended, and still has its key. So it knew whom we
knew. If it neither lists nor misses the member, then the member is gone, and we forget it. After
any other response we publish the stored row with the verdict `DEAD`. Newcomers then seek the member
as well, the next start finds the row, and an operator can forget it for all nodes at once.

The search lasts for `lost_for` by the monotonic clock. If a wrong wall clock ends our row earlier,
we write another. If no peer has responded after `LEAST_SEARCH`, we only store the verdict, so that
the next start goes on counting. The time for which this node was off before does not count.

A stored member whose time has run out is *overdue*. It is not listed, but `DialScheduler` dials it
for `LEAST_SEARCH` before it is forgotten.
"""

from itertools import islice
from math import inf

import msgspec

from gossip.core.context import Context
from gossip.core.effects import ForgetPeer
from gossip.core.events import LinkId
from gossip.core.links import SETTLED, Link
from gossip.core.members.member import Status, Verdict, read_stored, row_version, verdict_of
from gossip.core.members.member_table import MemberTable
from gossip.core.members.record import PeerRecord
from gossip.core.members.timeouts import LEAST_SEARCH
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MOST_MISSED, MissingList, MissingRequest

REQUEST_DELAY = 3.0
"""Seconds that a new link has to deliver the rows before we send a request on it."""
REQUEST_INTERVAL = 30.0
"""Seconds between two requests on one link."""


class _MissingMember(msgspec.Struct):
    record: PeerRecord
    row: Entry | None
    """Its stored row. Legacy nodes have none, and earlier releases stored none of active
    members."""
    publish_at: float = inf
    """Monotonic seconds. Until then a former peer may still say that the member is gone."""
    published: bool = False


class MissingMembers:
    """Seeks the stored members until they respond, or are known to be gone."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._table = table
        self._missing: dict[str, _MissingMember] = {}
        self._former_peers: set[tuple[str, str]] = set()
        """Node ids with their node keys."""
        self._request_at: dict[LinkId, float] = {}
        self._ends = 0.0
        """Monotonic seconds when the search ends."""
        self._store_at = inf
        """Monotonic seconds when we store the members that we still miss as lost."""

    def start(self, peers: tuple[PeerRecord, ...]) -> None:
        """List the stored members that `MemberTable.restore` did not. Call it after that."""
        context = self._context
        self._ends = context.now.monotonic + context.config.lost_for
        self._store_at = context.now.monotonic + LEAST_SEARCH
        for peer in peers:
            node_id = peer.node_id
            if node_id == context.config.node_id or self._table.get(node_id) is not None:
                continue
            if self._table.is_overdue(peer):
                continue
            row, record = read_stored(peer)
            verdict = None if row is None else verdict_of(row)
            gone = record.left is not None or verdict == Verdict.FORGOTTEN
            if gone or context.rules.expels(node_id):
                context.emit(ForgetPeer(node_id))
                continue
            if verdict == Verdict.ALIVE:
                self._former_peers.add((node_id, record.node_key))
            self._missing[node_id] = _MissingMember(record, row)
            self._table.add_missing(record, peer.last_seen)

    def tick(self) -> None:
        """Publish due verdicts, end expired searches, and query the peers about the rest."""
        now = self._context.now.monotonic
        for node_id, missing in list(self._missing.items()):
            if self._is_resolved(node_id, missing):
                del self._missing[node_id]
            elif now >= self._ends:
                self._end(node_id)
            elif now >= missing.publish_at and self._table.broadcaster.state.get(node_id) is None:
                self._publish(missing)
            elif now >= self._store_at and missing.row is not None and not missing.published:
                self._table.store_lost(missing.row, self._ends - now)
        if now >= self._store_at:
            self._store_at = inf
        self._send_requests()

    def _is_resolved(self, node_id: str, missing: _MissingMember) -> bool:
        """Whether the table knows more of this member than our store did."""
        row = self._table.broadcaster.state.get(node_id)
        if not missing.published:
            return not self._is_missed(node_id)
        if row is None:
            return self._table.get(node_id) is not None
        return row.version != row_version(missing.record.incarnation, Verdict.DEAD)

    def _is_missed(self, node_id: str) -> bool:
        """Whether this member is listed as lost only because the last run stored it."""
        member = self._table.get(node_id)
        return member is not None and member.status is Status.LOST and member.until is None

    def _publish(self, missing: _MissingMember) -> None:
        if missing.row is not None:
            missing.published = True
            self._table.publish_lost(
                missing.row, missing.record, self._ends - self._context.now.monotonic
            )

    def _end(self, node_id: str) -> None:
        """Stop seeking a member. A published row ends by itself."""
        del self._missing[node_id]
        if self._is_missed(node_id) and (member := self._table.get(node_id)) is not None:
            self._table.drop(member)

    def forget(self, node_id: str) -> None:
        """Stop seeking a member that an operator forgets. Call it before `MemberTable.forget`."""
        missing = self._missing.pop(node_id, None)
        if missing is not None and self._is_missed(node_id):
            # Only a row can tell the others.
            self._publish(missing)

    # Requests

    def _send_requests(self) -> None:
        context, now = self._context, self._context.now.monotonic
        missed = (node_id for node_id, missing in self._missing.items() if not missing.published)
        ids = tuple(islice(missed, MOST_MISSED))
        links = context.links.native() if ids else []
        self._request_at = {
            link.id: self._request_at.get(link.id, link.opened + REQUEST_DELAY) for link in links
        }
        if due := [link for link in links if self._request_at[link.id] <= now]:
            self._request_at.update((link.id, now + REQUEST_INTERVAL) for link in due)
            context.send(due, framed(MissingRequest(ids)))

    def on_request(self, link: Link, request: MissingRequest) -> None:
        """Report which of the requested members we miss as well, and which we do not know."""
        if link.blocked_since is not None:
            return
        table = self._table
        rowless = [each for each in request.ids if table.broadcaster.state.get(each) is None]
        missed = tuple(filter(self._is_missed, rowless))
        unknown = tuple(each for each in rowless if table.get(each) is None)
        self._context.send([link], framed(MissingList(missed, unknown)))

    def on_response(self, link: Link, response: MissingList) -> None:
        """Handle the response of a peer."""
        peer = self._table.get(link.peer or "")
        is_former = peer is not None and (link.peer, peer.record.node_key) in self._former_peers
        due = self._context.now.monotonic + SETTLED
        for node_id in (*response.missed, *response.unknown):
            missing = self._missing.get(node_id)
            if missing is None or missing.published:
                continue
            if is_former and node_id in response.unknown:
                self._end(node_id)
            else:
                missing.publish_at = min(missing.publish_at, due)
