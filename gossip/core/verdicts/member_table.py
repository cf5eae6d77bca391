"""The member table: one row for each non-legacy node, containing a record signed by that node.

A row is an `Entry`. Its key is the node ID, its value is the signed record, and its version is 4 ·
incarnation + verdict. As with any entry, the greater version wins, so all nodes end up with the
same table regardless of the order in which rows arrive.

    verdict    written by                             effect
    ALIVE      the node itself, with each record      listed as active
    SUSPECTED  a member that finds the node silent    dead at `expires_at`, unless refuted
    DEAD       each node, when the suspicion expires  listed as lost until `expires_at`
    FORGOTTEN  a member, on an operator's request or  listed as inactive for a minute
               when a legacy node takes over the ID

Verdicts aren't signed. Any member may suspect any other, and a live node refutes the verdict by
publishing a record with a higher incarnation. A member whose record says that it has left is also
listed as inactive for a minute.

Local observation overrides verdicts: a member that responds on one of our connections is active in
our list. We send that member any verdict about it, and forward only its refutation.

During a network partition, each side suspects the healthy members on the other side, and those
verdicts cross over when the partition heals. An active member is therefore given time to refute a
*late* verdict, which is one whose timestamp is at least two seconds old on arrival. The verdict is
stored and forwarded immediately, but the member stays active for a time equal to the verdict's age,
up to 15 seconds. That delay can end early if this node finds the member silent too. It doesn't
apply to a `FORGOTTEN` verdict.

A node that may be behind a partition backdates its verdicts, so that they count as late even if the
partition heals immediately.

A node counts as possibly behind a partition if a helper didn't acknowledge the indirect probe, if
the node couldn't ask every member to help, if a connection attempt failed without being refused, or
if the operator's `suspicion_timeout` ran out.

    Das, Gupta, Motivala: SWIM (2002), section 4.2, for suspicion, refutation and incarnations.
"""

from collections.abc import Iterable

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.machine.context import Context
from gossip.core.machine.effects import ForgetPeer, StorePeer
from gossip.core.machine.links import Link
from gossip.core.members import addresses
from gossip.core.members.record import NodeKey, PeerRecord
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.roster.clock_skew import Clocks
from gossip.core.roster.isolation import Isolation
from gossip.core.roster.member import (
    Member,
    Observation,
    Status,
    Verdict,
    Verdicts,
    read_row,
    read_stored,
    record_of,
    verdict_of,
)
from gossip.core.roster.member_list import MemberList
from gossip.core.roster.reserved_ids import ReservedIds, conflicts_with_live_member
from gossip.core.roster.row_delta import from_delta, to_delta
from gossip.core.roster.sizes import CROWDED_DEGREE, SPARSE_DEGREE
from gossip.core.roster.tags import OwnTags
from gossip.core.roster.unlisted import UnlistedRows
from gossip.core.spread.broadcast import Broadcaster
from gossip.core.verdicts.own_record import OwnRecord
from gossip.core.verdicts.witnesses import MAX_UNWITNESSED_CHECKS, suspicion_reason

_SLICE_ROWS = 50
"""How many membership entries (rows) to merge before yielding to other work.

Merging is slow, because each row may need a signature check.
"""
_LATE_REPORT_AGE = 2.0
"""The age, in seconds, from which an incoming report of a member's failure counts as late.

The member then gets extra time to refute the report. Reports normally arrive much sooner.
"""
_BACKDATED = 3.0
"""How many seconds to backdate a suspicion that could be caused by a network partition.

Receivers give a member extra time to refute a suspicion that is at least `_LATE_REPORT_AGE` seconds
old. This value is a second longer, in case their clocks are behind.
"""
_HEARSAY_WAIT = 10.0
"""How many seconds a member stays active after we suspect it, if only other nodes can reach it.

Our failure to reach such a member is weak evidence, and its refutation may have to wait for a new
connection or an anti-entropy round.

We also move the suspicion's timestamp this far into the past. Other nodes then wait too, because
they keep a member active for as long as the suspicion appears to have been in transit.
"""
_MAX_TRUST_TIME = 15.0
"""The longest grace period, in seconds, after a late report that a member is suspected or dead.

A report is late if it arrives at least `_LATE_REPORT_AGE` seconds after its timestamp, for example
after a network partition. We keep the member active for as long as the report took to arrive, up to
this limit, so that it can announce that it is alive. By default, the limit equals three
anti-entropy rounds.
"""
_HOUR = 3_600_000
"""How often to store a legacy node's `last_seen` time, in milliseconds."""


class MemberTable(MemberList):
    """Holds the gossiped entry (row) of each member, and adds, suspects and removes members."""

    def __init__(self, context: Context, key: NodeKey) -> None:
        super().__init__(context)
        self.broadcaster = Broadcaster(
            context,
            "members",
            self._merge_remote,
            slice_entries=_SLICE_ROWS,
            forward_delay=context.config.news_delay,
            members=self,
        )
        self.own = OwnRecord(context, key, self.broadcaster, self._push)
        self.tags = OwnTags(context, self.own.renew)
        self.unlisted = UnlistedRows(context, self.broadcaster.state)
        self.reserved_ids = ReservedIds(context, self, self.unlisted)
        self.isolation = Isolation(context, self)
        self.touched = self.follow()
        """The IDs of the nodes whose entries have changed, including nodes hidden from users.

        `MemberTimeouts` reads this to reschedule their timeouts.
        """
        self.verdicts = Verdicts(context)
        self.clocks = Clocks(context, self)

    # Rows from peers

    def _merge_remote(self, text: bytes, link: Link) -> tuple[Entry, bool, bytes | None]:
        entry, record = self._read(text)
        if entry.key == self._config.node_id:
            # Never merge a peer's copy of our own row. If necessary, `own` refutes it by publishing
            # a newer record.
            self.own.on_remote_row(entry, record)
            return entry, False, None
        held = self.broadcaster.state.get(entry.key)
        if not (entry.supersedes(held) and self._accept(entry, record, link)):
            return entry, False, None
        # Don't forward a verdict against a member that still responds to us. We will forward the
        # member's refutation instead.
        member = self._members.get(entry.key)
        locally_alive = (
            member is not None and member.responsive and verdict_of(entry) is not Verdict.ALIVE
        )
        return entry, not locally_alive, to_delta(entry, held)

    def _read(self, text: bytes) -> tuple[Entry, PeerRecord]:
        """Decode a member row in full or delta form. Raises `EntryFault` if it is invalid."""
        if len(text) > self._config.limits.row:
            # Reject oversized input before decoding it. `read_row` would keep all of it in its
            # cache, including any padding that a peer added.
            raise EntryFault("record")
        entry, record = read_row(from_delta(text, self.broadcaster.state))
        if record.incarnation > self._context.now.wall + MAX_VERSION_LEAD:
            # Incarnations start from the wall clock, so reject one that is impossibly far ahead.
            # The member must always be able to publish a higher one to refute a suspicion.
            raise EntryFault("record")
        return entry, record

    def _accept(self, row: Entry, record: PeerRecord, link: Link) -> bool:
        """Merge a membership entry (row) from a peer that supersedes our copy.

        Return False if the row is ignored, for example because it has expired.
        """
        known, ends, wall = self._members.get(row.key), row.expires_at, self._context.now.wall
        if ends is not None and ends <= wall:
            return False
        rules = self._context.rules
        if not rules.allows(row.key, record.node_key):
            if ends is None or row.key == link.peer:
                raise EntryFault("not-listed")
            # The members file excludes the node that this row describes. Reports that a former
            # member has failed or left should still replicate. However, the file may allow the same
            # ID with a different key, so ignore a report that could overwrite the row of that
            # allowed node.
            same = known is not None and known.record.node_key == record.node_key
            if not (same or rules.expels(row.key)):
                return False
        if self.reserved_ids.belongs_to_another(row.key, record.node_key):
            raise EntryFault("record")
        self.reserved_ids.remember(record)
        if known is None:
            until = self.verdicts.next_step(row, record)
            if until is not None and (until <= wall or rules.expels(row.key)):
                self.broadcaster.state.merge(row)
                self._unlist(row)
                self.unlisted.discard_surplus()
                return row.key in self.unlisted
            if not self._make_room(row):
                return False
        elif conflicts_with_live_member(record, known):
            raise EntryFault("record")
        if known is not None:
            self._trust_if_late(known, row)
        self._merge(
            row, record, loopback=link.loopback, why=f"reported by {self.called(link.peer)}"
        )
        new_record = ends is None or known is None
        if new_record and (member := self._members.get(row.key)) and not member.responsive:
            member.heard_through = link.peer or ""
        return True

    def _trust_if_late(self, member: Member, row: Entry) -> None:
        """Give an active member time to refute a late report that it is suspected or dead.

        The refutation travels the same paths as the report, so allow as much time as the report
        took to arrive, up to `_MAX_TRUST_TIME`.
        """
        now, wall = self._context.now
        age = (wall - row.timestamp) / 1000
        if age < _LATE_REPORT_AGE or member.status is not Status.ACTIVE or not member.record.native:
            member.end_trust()
        else:
            member.trust(now + min(age, _MAX_TRUST_TIME))

    def _unlist(self, row: Entry) -> None:
        self.unlisted[row.key], self.touched[row.key] = row, None

    def _make_room(self, row: Entry) -> bool:
        """Return True if there is room for a new member, evicting another member if needed.

        If the table is full, a live newcomer replaces the member that has been lost the longest.
        Raises `EntryFault` if no member is lost. If the newcomer isn't alive, evict nobody and
        return False.
        """
        if len(self._members) < self._config.limits.members:
            return True
        if row.expires_at is not None:
            return False
        if not (lost := self.with_status(Status.LOST)):
            raise EntryFault("members-full")
        self.drop(min(lost, key=lambda member: member.silent_since))
        return True

    def introduced(self, link: Link, text: bytes) -> None:
        """Merge the row that a peer sent in its `join`. Raises `EntryFault` if it is invalid."""
        entry, record = self._read(text)
        if record.node_id != link.peer:
            raise EntryFault("record")
        known = self._members.get(entry.key)
        if known is not None and not known.record.native:
            # Reset `contact`, which still describes the legacy node that used to have this ID.
            known.observe(Observation.SILENCE)
        _, new, _ = self._merge_remote(text, link)
        if new:
            self._push(entry, but=link.peer)
        held = self.broadcaster.state.get(entry.key)
        if entry.key not in self._members and held is not None:
            # Our table says that the joining peer has left, failed or been forgotten, but the peer
            # doesn't know that. List the peer again, so that it receives this report and refutes
            # it.
            self._merge(held, record_of(held), loopback=link.loopback, why="")
        member = self._members.get(entry.key)
        if member is None:
            # The peer still isn't in the member list, for example because it sent an expired
            # announcement of its own departure. That isn't valid in a `join`.
            raise EntryFault("record")
        member.loopback = member.loopback or link.loopback
        self.on_frame(member)

    # What this node observes

    def on_frame(self, member: Member) -> None:
        """Record that a frame arrived directly from a member, which shows that it is alive."""
        self._seen(member)
        if not (was_responsive := member.responsive):
            member.observe(Observation.FRAME)
            member.heard_through = ""
        member.mark_alive(self._context.now.monotonic)
        if member.unheard or not was_responsive:
            self.isolation.on_heard_again(member)
        if was_responsive:
            return
        if member.record.native:
            self.send_verdict(member)
        elif member.verdict is not Verdict.ALIVE:
            member.verdict, member.until = Verdict.ALIVE, None
        self.changed(member, "")

    def _seen(self, member: Member) -> None:
        self.heard_at = self._context.now.monotonic
        before, member.last_seen = member.last_seen, self._context.now.wall
        if before // _HOUR != member.last_seen // _HOUR and not member.record.native:
            # A legacy node has no row, so store `last_seen` every hour. After a restart, that is
            # the only way to tell how long the node has been lost.
            self._store(member)

    def beat(self, link: Link, timestamp: int | None) -> None:
        """Count a heartbeat from a peer, and record the peer's clock."""
        if (member := self._members.get(link.peer or "")) is not None:
            member.heartbeats += 1
            self.read_clock(link, timestamp)

    def read_clock(self, link: Link, timestamp: int | None, *, late: bool = False) -> None:
        """Record a peer's clock from the timestamp of a `join`, a heartbeat or a gossip round."""
        if (member := self._members.get(link.peer or "")) is not None:
            self.clocks.observe(member, timestamp, late=late)

    def unlinked(self, member: Member) -> None:
        """Handle the loss of a member's last connection. Gossip now determines its status."""
        member.observe(Observation.SILENCE)
        member.clock = None
        self.changed(member, "")

    def suspect(
        self, member: Member, why: str, *, proven: bool = False, maybe_partitioned: bool = False
    ) -> None:
        """Suspect a silent member. It is declared dead unless it refutes the suspicion in time.

        The member has `cleanup_timeout` to do so. If another node already suspects the member, keep
        the suspicion that expires first, because that node's clock may be ahead.

        If the operator set `suspicion_timeout`, we first wait until the member has been silent for
        that long.

        A member that is known to be alive but `unreachable` from here is suspected only if
        `suspicion_reason` returns a reason.

        Set `proven` if the member's process is known to be gone, to skip `suspicion_timeout`. Set
        `maybe_partitioned` if a network partition could also explain the silence.
        """
        if member.unreachable and not suspicion_reason(self._context, member):
            # Other nodes can reach this member, so our failure to connect doesn't mean that it has
            # failed. Reset its `suspicion_timeout` countdown, so that the member still gets the
            # full timeout if it really fails later.
            member.mark_alive(self._context.now.monotonic)
            return
        if not proven and self._start_or_await_timeout(member):
            member.postpone_suspicion(why)
            self.index(member.record.node_id)
            return
        member.mark_silent()
        alone = self.isolation.all_peers_silent()
        if member.unreachable or (maybe_partitioned and self._is_known_indirectly(member)):
            self._accuse(member, why, backdated=_HEARSAY_WAIT, wait=True)
        else:
            member.end_trust()
            self._accuse(member, why, backdated=_BACKDATED if maybe_partitioned or alone else 0.0)
        if alone:
            self.isolation.begin()

    def _is_known_indirectly(self, member: Member) -> bool:
        """Return True if we depend on other nodes to learn whether this member is alive.

        In a partial mesh, return False for a member with a usable URL. We may be able to reach that
        member, and simply not have tried.
        """
        if member.heard_through:
            return not (self.sparse and member.url)
        # Also return True for a former peer behind NAT whose monitoring node (its witness) is gone,
        # so that it gets extra time to refute a suspicion. That isn't needed if the operator set
        # `suspicion_timeout`, which already gives the member time to choose a new witness.
        unwitnessed = not member.url and member.unwitnessed >= MAX_UNWITNESSED_CHECKS
        return unwitnessed and not self._config.suspicion_timeout_is_set

    def _accuse(self, member: Member, why: str, *, backdated: float, wait: bool = False) -> None:
        """Suspect a member, with a timestamp that is `backdated` seconds in the past.

        If `wait` is set, keep an active member active for that many seconds, as other nodes will.
        Don't replace the verdict of a member that is already gone, or a suspicion that would expire
        first.
        """
        # If our clock is behind, calculate the expiry from the peers' time. Otherwise they could
        # discard the suspicion as expired, and the member would never learn that it has to refute
        # it. Cap that time at `MAX_VERSION_LEAD` past our clock, so that the expiry stays valid
        # whatever the peers report.
        wall = self._context.now.wall
        begin = min(max(wall, self.clocks.peer_median()), wall + MAX_VERSION_LEAD)
        ends = self.verdicts.end_of_suspicion(begin)
        over = member.record.left is not None or member.verdict > Verdict.SUSPECTED
        if over or (member.until is not None and member.until <= ends):
            self.changed(member, why)
            return
        if member.record.native:
            member.observe(Observation.ACCUSATION)
        if wait and member.status is Status.ACTIVE:
            member.trust(self._context.now.monotonic + backdated)
        since = wall - round(backdated * 1000)
        self.set_verdict(member, Verdict.SUSPECTED, since, ends, why)

    def _start_or_await_timeout(self, member: Member) -> bool:
        """Start the operator's `suspicion_timeout` if needed. Return True while it is running."""
        if not self._config.suspicion_timeout_is_set or member.status is not Status.ACTIVE:
            return False
        now = self._context.now.monotonic
        if member.silence_start is None:
            member.silence_start = now
        if member.url is None:
            # This member has no usable URL, so it has to connect to us. It can't do that while our
            # process is stalled, so use `waited`, which allows extra time after a stall.
            return self._context.waited(member.silence_start) < self._config.suspicion_timeout
        return now - member.silence_start < self._config.suspicion_timeout

    # Changing rows

    def set_verdict(
        self, member: Member, verdict: Verdict, since: int, until: int, why: str = ""
    ) -> None:
        """Write a verdict into a member's row. For a member without a row, record it locally."""
        held = self.broadcaster.state.get(member.record.node_id)
        if held is None or not member.record.native:
            member.verdict, member.until, member.silent_since = verdict, until, since
            self.changed(member, why)
            return
        row = self.verdicts.with_verdict(held, verdict, since, until)
        self._merge(row, member.record, why=why)
        if verdict is Verdict.SUSPECTED:
            self._push(row, text=to_delta(row, held))

    def forget(self, node_id: str) -> None:
        """Remove a member from the whole cluster, unless it is responding to this node.

        The member returns as soon as it publishes a newer record. A member without a row, such as a
        legacy node, is removed only on this node.
        """
        held, member = self.broadcaster.state.get(node_id), self._members.get(node_id)
        if member is None:
            self._forget_absent(node_id)
            return
        if member.responsive:
            return
        if held is None or not member.record.native:
            # Remove the member from this node's list without telling our peers. Either we have no
            # membership entry to send them, or the member is a legacy TypeScript node. Each node
            # keeps its own list of legacy nodes.
            self.drop(member)
            return
        row = self.verdicts.forgotten(held)
        if row.supersedes(held):
            self._merge(row, member.record, why="")
            self._push(row)

    def _forget_absent(self, node_id: str) -> None:
        held = self.unlisted.get(node_id)
        if held is not None and verdict_of(held) is not Verdict.FORGOTTEN:
            # Keep the existing expiry time. Extending it would make the member reappear in member
            # lists, as inactive, for `cleanup_timeout`.
            wall = self._context.now.wall
            row = self.verdicts.with_verdict(held, Verdict.FORGOTTEN, wall, held.expires_at or wall)
            self.broadcaster.state.merge(row)
            self._unlist(row)
            self._push(row)

    def _merge(self, row: Entry, record: PeerRecord, *, loopback: bool = False, why: str) -> None:
        first = self.broadcaster.state.get(row.key) is None
        self.broadcaster.state.merge(row)
        now = self._context.now
        member = self._members.get(row.key)
        over = verdict_of(row) >= Verdict.DEAD
        if member and not member.record.native and (over or (first and member.responsive)):
            # A legacy node has taken over this ID, so mark the gossipnode node that used to have it
            # as forgotten. That node can return by publishing a newer record.
            self._end_native(row.key)
            return
        self.unlisted.pop(row.key, None)
        if member is None:
            member = Member(record=record, since=now.monotonic, last_seen=now.wall)
            self._members[row.key] = member
        if record.incarnation > member.record.incarnation:
            member.mark_renewed(now.monotonic)
        changed = first or member.since == now.monotonic or verdict_of(row) is not member.verdict
        member.record = record
        member.loopback = member.loopback or loopback
        member.verdict = verdict_of(row)
        if member.verdict in (Verdict.ALIVE, Verdict.FORGOTTEN):
            member.end_trust()
        member.until = self.verdicts.next_step(row, record)
        if member.verdict is not Verdict.ALIVE:
            # Cap the time at the present, because the clock of the row's author may be ahead.
            member.silent_since = min(row.timestamp, now.wall)
        if changed:
            self._store(member, row)
        self.changed(member, why)
        if member.responsive:
            self.send_verdict(member)

    def send_verdict(self, member: Member) -> None:
        """If a member is reported as failed or gone, send it the report and probe it.

        A live member can then refute the report. We may be the only node that is connected to it.
        """
        row = self.broadcaster.state.get(member.record.node_id)
        alive = member.verdict is Verdict.ALIVE and member.record.left is None
        if row is not None and not alive:
            links = [link for link in self._context.links.native() if link.peer == row.key]
            self.broadcaster.push(row, links, 0)
            self.probe_now(row.key)

    def _push(self, row: Entry, text: bytes | None = None, but: str | None = None) -> None:
        links = [link for link in self._context.links.native() if link.peer != but]
        if len(links) >= CROWDED_DEGREE:
            links = self._context.rng.sample(links, SPARSE_DEGREE)
        # Use the maximum hop limit, even if we are connected to all members. The member that the
        # row describes may not be connected to all nodes, for example after a partition.
        self.broadcaster.push(row, links, self._most_hops(), text)

    def leave(self) -> None:
        """Send the signed row that announces this node's departure to our non-legacy peers."""
        context, row = self._context, self.own.leave()
        links = context.links.native()
        for link in links:
            self.broadcaster.unqueue(link, [row])
        self.broadcaster.flush()
        context.send(links, context.encoder.signed_leave(row, self._most_hops()))

    def drop(self, member: Member) -> None:
        """Remove a member from the list, and delete its stored address.

        Its gossiped entry (row) stays in `unlisted` until it expires or is evicted.
        """
        node_id = member.record.node_id
        del self._members[node_id]
        if (row := self.broadcaster.state.get(node_id)) is not None:
            self._unlist(row)
        self.index(node_id)
        self._context.emit(ForgetPeer(node_id))

    # Members from before a restart

    def restore(self, peers: Iterable[PeerRecord]) -> None:
        """Restore the stored members that were suspected, lost or inactive, unless they expired."""
        now = self._context.now
        # Skip stored entries that expire implausibly far in the future, or their members could stay
        # listed as lost for years. This happens if our clock was ahead when we stored them, or is
        # behind now.
        latest = now.wall + 2 * (self.verdicts.cleanup + self.verdicts.lost_for)
        for peer in peers:
            self.clocks.expect_others()
            row, record = read_stored(peer)
            if row is None or peer.node_id == self._config.node_id:
                continue
            lasts = now.wall < self.verdicts.last_step(row) <= latest
            if lasts and record.node_id not in self._members:
                loopback = addresses.names_loopback(record.gossip_endpoint or "")
                self._merge(row, record, loopback=loopback, why="")
                self._members[record.node_id].last_seen = peer.last_seen
                # `_merge` saved this member with `last_seen` set to the current time. Save it again
                # with the original value.
                self._context.emit(StorePeer(peer))

    def is_overdue(self, peer: PeerRecord) -> bool:
        """Return True if, by our clock, a stored member has been lost for at least `lost_for`.

        For a legacy node, count from `last_seen`. For a gossipnode node, use the expiry of its
        membership entry (row), because the stored `last_seen` can be old even if the node was
        healthy.
        """
        row, record = read_stored(peer)
        wall = self._context.now.wall
        if record.left is not None or self._context.rules.expels(peer.node_id):
            return False
        if row is None:
            return not record.native and peer.last_seen + self.verdicts.lost_for <= wall
        silent = verdict_of(row) in (Verdict.SUSPECTED, Verdict.DEAD)
        return silent and self.verdicts.last_step(row) <= wall

    def add_missing(self, record: PeerRecord, last_seen: int) -> None:
        """List a member that we knew before our restart as lost.

        This status isn't gossiped and has no expiry. `MissingMembers` then searches for the member.
        """
        now = self._context.now
        self._members[record.node_id] = member = Member(
            record=record,
            verdict=Verdict.DEAD,
            silent_since=now.wall,
            since=now.monotonic,
            last_seen=last_seen,
            loopback=addresses.names_loopback(record.gossip_endpoint or ""),
        )
        self.changed(member, "")

    def publish_lost(self, stored: Entry, record: PeerRecord, seconds: float) -> None:
        """Publish a stored member's row with a `DEAD` verdict that expires in `seconds`."""
        row = self._lost_row(stored, seconds)
        loopback = addresses.names_loopback(record.gossip_endpoint or "")
        self._merge(row, record, loopback=loopback, why="")
        self._push(row)

    def store_lost(self, stored: Entry, seconds: float) -> None:
        """Store a member's row with a `DEAD` verdict lasting `seconds`, without gossiping it."""
        self._store(self._members[stored.key], self._lost_row(stored, seconds))

    def _lost_row(self, stored: Entry, seconds: float) -> Entry:
        wall, member = self._context.now.wall, self._members.get(stored.key)
        since = wall if member is None else member.silent_since
        return self.verdicts.with_verdict(stored, Verdict.DEAD, since, wall + round(seconds * 1000))

    # Legacy nodes. They have no gossiped membership entry (row) that would tell the cluster whether
    # they are alive, so each node lists only the legacy nodes that it has been connected to itself.

    def admit(self, record: PeerRecord, *, loopback: bool) -> bool:
        """List a legacy node that joined on a link. Return False if there is no room to add it."""
        now = self._context.now
        member = self._members.get(record.node_id)
        if member is None:
            if len(self._members) >= self._config.limits.members:
                return False
            member = Member(record=record, since=now.monotonic, last_seen=now.wall)
            self._members[record.node_id] = member
        elif member.record.native:
            self._end_native(record.node_id)
        changed = member.record != record or member.notified_status is None
        member.record, member.verdict, member.until = record, Verdict.ALIVE, None
        member.loopback = loopback
        member.end_trust()
        member.observe(Observation.FRAME)
        self._seen(member)
        member.mark_alive(now.monotonic)
        if changed:
            self._store(member)
        self.changed(member, "")
        self.isolation.on_heard_again(member)
        return True

    def _end_native(self, node_id: str) -> None:
        """Mark a gossipnode node as forgotten, because a legacy node has taken over its ID."""
        row = self.broadcaster.state.get(node_id)
        if row is None:
            return
        if verdict_of(row) is not Verdict.FORGOTTEN:
            row = self.verdicts.forgotten(row)
            self.broadcaster.state.merge(row)
            self._push(row)
        self._unlist(row)

    def left(self, member: Member) -> None:
        """Handle a legacy node's announcement that it is leaving."""
        member.until = self._context.now.wall + self.verdicts.cleanup
        member.record = msgspec.structs.replace(member.record, left=member.until)
        # Delete the stored address, or we would list this node as lost after a restart.
        self._context.emit(ForgetPeer(member.record.node_id))
        self.changed(member, "")
