"""Searches for *missing members*: those that we knew before a restart, but have no news of since.

At startup, each missing member is listed as lost, on this node only. The health check therefore
reports it, and we try to connect to it as to any lost member. Usually, its row soon arrives from a
peer and determines its status. If not, the member may be behind a network partition, or it may have
left so long ago that its row has expired. To find out, we query our peers.

A *former peer* is a member that was active before our restart and still has the same key, so we
assume that it knew the same members as we did. If a former peer neither lists the member nor is
searching for it, the member is gone and we forget it. If a peer is searching for the member too, or
if a new peer doesn't know it, we publish the stored row with the verdict `DEAD`. New nodes then
search for the member too, the row survives our next restart, and an operator can forget the member
on all nodes at once.

The search lasts for `lost_for`, measured by the monotonic clock. If a wrong wall clock makes our
row expire early, we publish it again. If the verdict is still unpublished after `MIN_SEARCH_TIME`,
we store it locally, so that the countdown continues after another restart. Time for which this node
was off before the search began doesn't count.

A stored member whose `lost_for` has already run out is *overdue*. It isn't listed, but
`DialScheduler` tries to connect to it for `MIN_SEARCH_TIME` before it is forgotten.
"""

from itertools import islice
from math import inf

import msgspec

from gossip.core.machine.context import Context
from gossip.core.machine.effects import ForgetPeer
from gossip.core.machine.events import LinkId
from gossip.core.machine.links import SETTLED_AGE, Link
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.roster.member import Status, Verdict, read_stored, row_version, verdict_of
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.verdicts.timeouts import MIN_SEARCH_TIME
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MAX_MISSING_IDS, MissingList, MissingRequest

REQUEST_DELAY = 3.0
"""How many seconds after a connection opens we ask the peer about missing members.

The delay gives the peer's member table time to arrive, which usually makes the request unnecessary.
"""
REQUEST_INTERVAL = 30.0
"""The seconds between two requests about missing members on the same connection."""


class _MissingMember(msgspec.Struct):
    record: PeerRecord
    row: Entry | None
    """The member's stored row. It is None for legacy nodes, and for members stored without one."""
    publish_at: float = inf
    """The monotonic time at which to tell the cluster that the member is dead.

    We wait in case a peer from before our restart replies that it no longer knows the member. We
    then forget the member instead.
    """
    published: bool = False


class MissingMembers:
    """Searches for members from before a restart, until they respond or are known to be gone."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._table = table
        self._missing: dict[str, _MissingMember] = {}
        self._former_peers: set[tuple[str, str]] = set()
        """The (node ID, public key) pairs of the members that were active before the restart."""
        self._request_at: dict[LinkId, float] = {}
        self._ends = 0.0
        """When the search for missing members ends, in monotonic seconds."""
        self._store_at = inf
        """When to store the members that are still missing as lost, in monotonic seconds."""

    def start(self, peers: tuple[PeerRecord, ...]) -> None:
        """Start the search: list each stored member that isn't in the member table as lost.

        Call `MemberTable.restore` first.

        Members that have already been lost for `lost_for` are skipped. Members that left, were
        forgotten or are excluded by the members file are deleted from the database.
        """
        context = self._context
        self._ends = context.now.monotonic + context.config.lost_for
        self._store_at = context.now.monotonic + MIN_SEARCH_TIME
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
        """Advance the search for missing members.

        Publish a member as dead when that is due, end expired searches, and ask the peers about the
        members that are still missing.
        """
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
        """Return True if news about this member has made the search for it unnecessary."""
        row = self._table.broadcaster.state.get(node_id)
        if not missing.published:
            return not self._is_missed(node_id)
        if row is None:
            return self._table.get(node_id) is not None
        return row.version != row_version(missing.record.incarnation, Verdict.DEAD)

    def _is_missed(self, node_id: str) -> bool:
        """Return True if a member is listed as lost because we have no news since our restart."""
        member = self._table.get(node_id)
        return member is not None and member.status is Status.LOST and member.until is None

    def _publish(self, missing: _MissingMember) -> None:
        if missing.row is not None:
            missing.published = True
            self._table.publish_lost(
                missing.row, missing.record, self._ends - self._context.now.monotonic
            )

    def _end(self, node_id: str) -> None:
        """Stop searching for a member. If we published a row for it, leave that row to expire."""
        del self._missing[node_id]
        if self._is_missed(node_id) and (member := self._table.get(node_id)) is not None:
            self._table.drop(member)

    def forget(self, node_id: str) -> None:
        """Stop searching for a member that an operator wants to forget.

        Call this before `MemberTable.forget`.
        """
        missing = self._missing.pop(node_id, None)
        if missing is not None and self._is_missed(node_id):
            # Publish the member's stored entry (row) first. `MemberTable.forget` informs the other
            # nodes by marking that row as forgotten, so the row has to be in the table.
            self._publish(missing)

    # Requests

    def _send_requests(self) -> None:
        context, now = self._context, self._context.now.monotonic
        missed = (node_id for node_id, missing in self._missing.items() if not missing.published)
        ids = tuple(islice(missed, MAX_MISSING_IDS))
        links = context.links.native() if ids else []
        self._request_at = {
            link.id: self._request_at.get(link.id, link.opened + REQUEST_DELAY) for link in links
        }
        if due := [link for link in links if self._request_at[link.id] <= now]:
            self._request_at.update((link.id, now + REQUEST_INTERVAL) for link in due)
            context.send(due, framed(MissingRequest(ids)))

    def on_request(self, link: Link, request: MissingRequest) -> None:
        """Tell a peer which of the requested members are missing here too, or unknown."""
        if link.blocked_since is not None:
            return
        table = self._table
        rowless = [each for each in request.ids if table.broadcaster.state.get(each) is None]
        missed = tuple(filter(self._is_missed, rowless))
        unknown = tuple(each for each in rowless if table.get(each) is None)
        self._context.send([link], framed(MissingList(missed, unknown)))

    def on_response(self, link: Link, response: MissingList) -> None:
        """Use a peer's response to forget missing members, or schedule publishing them as dead."""
        peer = self._table.get(link.peer or "")
        is_former = peer is not None and (link.peer, peer.record.node_key) in self._former_peers
        due = self._context.now.monotonic + SETTLED_AGE
        for node_id in (*response.missed, *response.unknown):
            missing = self._missing.get(node_id)
            if missing is None or missing.published:
                continue
            if is_former and node_id in response.unknown:
                self._end(node_id)
            else:
                missing.publish_at = min(missing.publish_at, due)
