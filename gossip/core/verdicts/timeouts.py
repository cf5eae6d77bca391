"""The timeouts of the member table: a suspected member becomes lost, and a lost one is removed.

The replicated entry for a member says when its status expires. Every node can therefore apply the
timeouts independently.
"""

from math import inf

from gossip.core.helpers.due_queue import DueQueue
from gossip.core.machine.context import Context
from gossip.core.machine.events import Instant
from gossip.core.roster.member import Member, Status, Verdict
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.verdicts.witnesses import CHECK_INTERVAL, check_witnesses

_STARTUP_GRACE = 10.0
"""For this many seconds after startup, timeouts don't mark members as lost or remove them."""
MIN_SEARCH_TIME = 3_600.0
"""The minimum number of seconds after startup for which we keep trying to reach a lost member.

This applies if our clock says that it is time to forget the member, but no peer confirms the time.
Our clock may be wrong, or the network and the other machines may still be starting.
"""


class MemberTimeouts:
    """Queues each member's next timeout, so that periodic checks needn't scan the whole table."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._table = table
        self._due = DueQueue()
        """Maps each node ID that has a pending timeout to the wall time of its next check."""
        self._started = Instant(-inf, 0)

    def start(self) -> None:
        """Record the start time, and begin the periodic checks of unreachable members."""
        self._started = self._context.now
        self._check_witnesses()

    def _check_witnesses(self) -> None:
        self._context.set_timer("witnesses", CHECK_INTERVAL, self._check_witnesses)
        for member, why in check_witnesses(self._context, self._table):
            self._table.suspect(member, why, maybe_partitioned=True)

    def tick(self) -> None:
        """Apply the timeouts that are due."""
        for node_id in self._table.touched:
            self._schedule(node_id)
        self._table.touched.clear()
        wall = self._context.now.wall
        for node_id in list(self._due.pop_due(wall)):
            if (member := self._table.get(node_id)) is not None:
                self._time_out(member)
            row = self._table.unlisted.get(node_id)
            if row is not None and (row.expires_at or 0) <= wall:
                self._table.unlisted.discard(row)
            self._table.touched[node_id] = None
        self._table.unlisted.discard_surplus()

    def _schedule(self, node_id: str) -> None:
        member, row = self._table.get(node_id), self._table.unlisted.get(node_id)
        times: list[float] = [] if row is None else [row.expires_at or 0]
        if member is not None and (member.pending_suspicion or member.until is not None):
            times.append(
                0 if member.pending_suspicion or member.trusted_until else member.until or 0
            )
        if times:
            self._due.add(node_id, min(times))
        else:
            self._due.drop(node_id)

    def _time_out(self, member: Member) -> None:
        now, wall = self._context.now
        if member.pending_suspicion:
            self._table.suspect(member, member.pending_suspicion, maybe_partitioned=True)
        if 0 < member.trusted_until <= now:
            member.end_trust()
            self._table.changed(
                member, "another node reported its failure, and it hasn't responded"
            )
        # Allow a grace period after startup, because the member may be restarting too.
        starting = now - self._started.monotonic < _STARTUP_GRACE
        if member.until is None or member.until > wall or starting:
            return
        if member.verdict is Verdict.SUSPECTED:
            dead = member.until + self._table.verdicts.lost_for
            self._table.set_verdict(member, Verdict.DEAD, member.silent_since, dead)
        elif not member.responsive and (
            member.status is not Status.LOST or self._has_passed(member.until)
        ):
            self._table.drop(member)

    def _has_passed(self, time: int) -> bool:
        """Return True if `Clocks.confirmed_time` or our own uptime shows that `time` has passed.

        Our wall clock alone isn't enough. If it jumped forward while this node was cut off, the
        node would forget all other members.
        """
        uptime = self._context.now.monotonic - self._started.monotonic
        by_uptime = uptime >= MIN_SEARCH_TIME and time <= self._started.wall + uptime * 1000
        return by_uptime or time <= self._table.clocks.confirmed_time()
