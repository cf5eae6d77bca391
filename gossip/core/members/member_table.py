"""The member table: one row for each node, signed by that node.

Theory of operation. A row is an `Entry`: its key is the node id, its value the signed record, its
version 4 · incarnation + verdict. The greater version wins, as for every entry. So all nodes get
the same table, in whatever order the rows arrive:

    verdict    who writes it                        what follows
    ALIVE      the node itself, with each record    it is listed as active
    SUSPECTED  a member that finds it silent        dead at `expires_at`, unless it refutes that
    DEAD       each node for itself, at that time   listed as lost until `expires_at`
    FORGOTTEN  a member whose operator says so, or  listed as inactive for a minute
               that knows a legacy node of its id

A node refutes a verdict of another node with a record of a later incarnation. So verdicts need no
signature: a member may accuse any other, and the accused one refutes it. A member whose record says
that it left is listed as inactive for a minute as well. Local observation overrides the verdicts: a
member that responds on one of our links is active in our list. We send it the verdict, and forward
only its refutation.

A partition makes each side accuse healthy members of the other, and the verdicts cross when it
heals. So a *late* verdict, one that is some seconds old when it arrives, leaves an active member
time to refute it. A node that may be behind a partition dates its verdicts back, so that they are
late even if it heals in that moment.

A verdict is late if its timestamp is at least two seconds old. It is stored and forwarded
immediately, but an active member stays active for a time equal to the verdict's age, up to 15
seconds. That delay ends early if this node finds the member silent too.

    Das, Gupta, Motivala: SWIM (2002), section 4.2, for suspicion, refutation and incarnations.
"""

from collections.abc import Iterable

import msgspec

from gossip.core.context import Context
from gossip.core.effects import ForgetPeer, StorePeer
from gossip.core.errors import EntryFault
from gossip.core.links import Link
from gossip.core.members.clock_skew import Clocks
from gossip.core.members.isolation import Isolation
from gossip.core.members.member import (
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
from gossip.core.members.member_list import MemberList
from gossip.core.members.own_record import OwnRecord
from gossip.core.members.record import NodeKey, PeerRecord
from gossip.core.members.reserved_ids import ReservedIds, conflicts_with_live_member
from gossip.core.members.row_delta import from_delta, to_delta
from gossip.core.members.sizes import CROWDED_DEGREE, SPARSE_DEGREE
from gossip.core.members.tags import OwnTags
from gossip.core.members.unlisted import UnlistedRows
from gossip.core.members.witnesses import MOST_UNWITNESSED, doubt_about
from gossip.core.replica.broadcast import Broadcaster
from gossip.core.replica.entries import MOST_AHEAD, Entry
from gossip.core.wire import addresses

_SLICE_ROWS = 50
"""Rows merged before the node yields to other work: each may need a signature check."""
_LATE = 2.0
"""Seconds of age from which a verdict is late. A push reaches all nodes much sooner."""
_BACKDATED = 3.0
"""Seconds by which we date back a verdict that a partition could explain. It then counts as late
even at a node whose clock is a second behind."""
_HEARSAY_WAIT = 10.0
"""The same for a member that we know only through others, so that its silence says little. Its
refutation may have to wait for a link that is dialed anew, or for a round of anti-entropy."""
_MOST_TRUST = 15.0
"""The most seconds that a member has to refute a late verdict: three rounds of anti-entropy."""
_HOUR = 3_600_000
"""Milliseconds between two stores of the time when a legacy node was last seen."""


class MemberTable(MemberList):
    """The rows of all members. Only its methods add, suspect and remove members."""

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
        """The ids of the members and unlisted rows that `MemberTimeouts` must schedule anew."""
        self.verdicts = Verdicts(context)
        self.clocks = Clocks(context, self)

    # Rows from peers

    def _merge_remote(self, text: bytes, link: Link) -> tuple[Entry, bool, bytes | None]:
        entry, record = self._read(text)
        if entry.key == self._config.node_id:
            # It is never merged: `own` refutes it, if necessary, with a later record.
            self.own.on_remote_row(entry, record)
            return entry, False, None
        held = self.broadcaster.state.get(entry.key)
        if not (entry.supersedes(held) and self._accept(entry, record, link)):
            return entry, False, None
        # If a member is responsive, we forward only its refutation.
        member = self._members.get(entry.key)
        locally_alive = (
            member is not None and member.responsive and verdict_of(entry) is not Verdict.ALIVE
        )
        return entry, not locally_alive, to_delta(entry, held)

    def _read(self, text: bytes) -> tuple[Entry, PeerRecord]:
        """Read a row, whole or without its record. Raises `EntryFault`."""
        if len(text) > self._config.limits.row:
            # `read_row` would cache the whole text, including any padding that a peer added.
            raise EntryFault("record")
        entry, record = read_row(from_delta(text, self.broadcaster.state))
        if record.incarnation > self._context.now.wall + MOST_AHEAD:
            # A refutation needs a greater incarnation, so none may come near the maximum.
            raise EntryFault("record")
        return entry, record

    def _accept(self, row: Entry, record: PeerRecord, link: Link) -> bool:
        """Put a later row into the table. Returns False if it has expired or there is no room."""
        known, ends, wall = self._members.get(row.key), row.expires_at, self._context.now.wall
        if ends is not None and ends <= wall:
            return False
        rules = self._context.rules
        if not rules.allows(row.key, record.node_key):
            if ends is None or row.key == link.peer:
                raise EntryFault("not-listed")
            # It was a member once, so verdicts about it still spread. But they must not replace the
            # row of a node that has its id and another key.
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
        sender = self._members.get(link.peer or "")
        who = link.peer if sender is None else sender.record.called
        if known is not None:
            self._trust_if_late(known, row)
        self._merge(row, record, loopback=link.loopback, why=f"as {who} says")
        new_record = ends is None or known is None
        if new_record and (member := self._members.get(row.key)) and not member.responsive:
            member.heard_through = link.peer or ""
        return True

    def _trust_if_late(self, member: Member, row: Entry) -> None:
        """Keep a member active for a while if a peer's verdict on it is late.

        The refutation takes the same paths as the verdict, so it gets as much time as that took.
        """
        now, wall = self._context.now
        age = (wall - row.timestamp) / 1000
        if age < _LATE or member.status is not Status.ACTIVE or not member.record.native:
            member.end_trust()
        else:
            member.trust(now + min(age, _MOST_TRUST))

    def _unlist(self, row: Entry) -> None:
        self.unlisted[row.key], self.touched[row.key] = row, None

    def _make_room(self, row: Entry) -> bool:
        """If the table is full, drop the member lost longest ago. Returns whether the row fits.

        Only a member that is alive gets the place of another.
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
        """Take the row that a node sends on its own link. Raises `EntryFault`."""
        entry, record = self._read(text)
        if record.node_id != link.peer:
            raise EntryFault("record")
        known = self._members.get(entry.key)
        if known is not None and not known.record.native:
            # The contact described the legacy node that had this id until now.
            known.observe(Observation.SILENCE)
        _, new, _ = self._merge_remote(text, link)
        if new:
            self._push(entry, but=link.peer)
        held = self.broadcaster.state.get(entry.key)
        if entry.key not in self._members and held is not None:
            # It left or was forgotten, and does not know that. List it again, so that it gets the
            # verdict and refutes it.
            self._merge(held, record_of(held), loopback=link.loopback, why="")
        member = self._members.get(entry.key)
        if member is None:
            # Its row says that it left, and has expired; yet the node is here.
            raise EntryFault("record")
        member.loopback = member.loopback or link.loopback
        self.on_frame(member)

    # What this node observes

    def on_frame(self, member: Member) -> None:
        """Note a frame from a member itself: it has not failed."""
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
            # It has no row, so only this time tells the next start how long it has been lost.
            self._store(member)

    def beat(self, link: Link, timestamp: int | None) -> None:
        """Count a heartbeat from a peer, and record the peer's clock."""
        if (member := self._members.get(link.peer or "")) is not None:
            member.heartbeats += 1
            self.clocks.observe(member, timestamp)

    def read_clock(self, link: Link, timestamp: int | None) -> None:
        """Record a peer's clock from the timestamp of its `join` or its gossip round."""
        if (member := self._members.get(link.peer or "")) is not None:
            self.clocks.observe(member, timestamp)

    def heartbeat_interval_of(self, link: Link) -> int:
        """Return the heartbeat interval that a peer announces in milliseconds, or 0 if none."""
        member = self._members.get(link.peer or "")
        return 0 if member is None else member.record.heartbeat

    def unlinked(self, member: Member) -> None:
        """Note that the last link to a member is gone: from now on its row decides its status."""
        member.observe(Observation.SILENCE)
        member.clock = None
        self.changed(member, "")

    def suspect(
        self, member: Member, why: str, *, proven: bool = False, maybe_partitioned: bool = False
    ) -> None:
        """Suspect a silent member. It is dead after `cleanup_timeout`, unless it refutes that.

        If the operator set `suspicion_timeout`, the suspicion waits until the silence has lasted
        that long. `proven`: its process is gone, so there is nothing to wait for.
        `maybe_partitioned`: a partition would explain the silence as well.

        Of two suspicions the one that ends first counts: the clock of the other node may be ahead.
        """
        if member.unreachable and not doubt_about(self._context, member):
            # Other nodes can reach this member, so our failure to connect says nothing about it.
            # Don't let `suspicion_timeout` run, or it would have expired before a real outage.
            member.mark_alive(self._context.now.monotonic)
            return
        if not proven and self._start_or_await_timeout(member):
            member.postpone_suspicion(why)
            self.index(member.record.node_id)
            return
        member.mark_silent()
        alone = self.isolation.hears_nobody()
        if member.unreachable or (maybe_partitioned and self._is_hearsay(member)):
            self._accuse(member, why, backdated=_HEARSAY_WAIT, wait=True)
        else:
            member.end_trust()
            self._accuse(member, why, backdated=_BACKDATED if maybe_partitioned or alone else 0.0)
        if alone:
            self.isolation.begin()

    def _is_hearsay(self, member: Member) -> bool:
        """Whether we may never get a link to it. In a sparse cluster we may just not have tried."""
        if member.heard_through:
            return not (self.sparse and member.url)
        # A former peer behind NAT sent its record itself, but only its witness hears it now. If the
        # operator has set a timeout, it has had that time to name another, and gets no more.
        unwitnessed = not member.url and member.unwitnessed >= MOST_UNWITNESSED
        return unwitnessed and not self._config.suspicion_timeout_is_set

    def _accuse(self, member: Member, why: str, *, backdated: float, wait: bool = False) -> None:
        """`wait`: give it as much time to refute the verdict as the other nodes will."""
        # Use the peers' time if our clock is behind. Otherwise they could discard the suspicion as
        # expired, and the member would never learn that it has to refute it. The upper limit keeps
        # the row's expiry valid, whatever time the peers report.
        wall = self._context.now.wall
        begin = min(max(wall, self.clocks.peer_median()), wall + MOST_AHEAD)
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
        """Start `suspicion_timeout`, if the operator set it. Returns whether it still runs."""
        if not self._config.suspicion_timeout_is_set or member.status is not Status.ACTIVE:
            return False
        now = self._context.now.monotonic
        if member.silence_start is None:
            member.silence_start = now
        if member.url is None:
            # This member has to connect to us, which it can't do while this node is stalled.
            return self._context.waited(member.silence_start) < self._config.suspicion_timeout
        return now - member.silence_start < self._config.suspicion_timeout

    # Changes of rows

    def set_verdict(
        self, member: Member, verdict: Verdict, since: int, until: int, why: str = ""
    ) -> None:
        """Write a verdict into the row of a member, or only into our table if it has no row."""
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
        """Remove a member from all tables. It comes back as soon as it sends a later record."""
        held, member = self.broadcaster.state.get(node_id), self._members.get(node_id)
        if member is None:
            self._forget_absent(node_id)
            return
        if member.responsive:
            return
        if held is None or not member.record.native:
            # A legacy node has no row: each node has its own list of them.
            self.drop(member)
            return
        row = self.verdicts.forgotten(held)
        if row.supersedes(held):
            self._merge(row, member.record, why="")
            self._push(row)

    def _forget_absent(self, node_id: str) -> None:
        held = self.unlisted.get(node_id)
        if held is not None and verdict_of(held) is not Verdict.FORGOTTEN:
            # Keep the row's expiry. A new one would make nodes list the member for another minute.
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
            # A legacy node has this id now, unless a later record says otherwise.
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
            # The writer's clock may be ahead.
            member.silent_since = min(row.timestamp, now.wall)
        if changed:
            self._store(member, row)
        self.changed(member, why)
        if member.responsive:
            self.send_verdict(member)

    def send_verdict(self, member: Member) -> None:
        """Send a member the verdict about it, so that it can refute; others may have no link."""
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
        # Peers always forward a row: its member may not be linked to all, as after a partition.
        self.broadcaster.push(row, links, self._most_hops(), text)

    def leave(self) -> None:
        """Send the signed row that announces this node's departure to all native peers.

        The row travels in a `leave` message. Release 0.8 and earlier would treat that message as
        coming from a legacy node, and forget our address. Those peers, which announce no heartbeat
        interval, receive the row in an ordinary `sync` message instead.
        """
        context, row = self._context, self.own.leave()
        links = [link for link in context.links.native() if self.heartbeat_interval_of(link)]
        for link in links:
            self.broadcaster.unqueue(link, [row])
        self.broadcaster.flush()
        context.send(links, context.encoder.signed_leave(row, self._most_hops()))

    def drop(self, member: Member) -> None:
        """Remove a member from the list. Its row stays until it expires."""
        node_id = member.record.node_id
        del self._members[node_id]
        if (row := self.broadcaster.state.get(node_id)) is not None:
            self._unlist(row)
        self.index(node_id)
        self._context.emit(ForgetPeer(node_id))

    # Members of the last run

    def restore(self, peers: Iterable[PeerRecord]) -> None:
        """List the members again that were silent or gone when the last run ended."""
        now = self._context.now
        # Skip rows that expire after this time: the clock was ahead then, or is behind now. Their
        # members could stay listed as lost for years.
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
                # `_merge` stored it as seen now.
                self._context.emit(StorePeer(peer))

    def is_overdue(self, peer: PeerRecord) -> bool:
        """Whether a stored member has been lost for `lost_for`, if our clock is right.

        The `last_seen` of a native node proves nothing: it may be as old as the node's record.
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
        """List a member of an earlier run as lost, without a row or an expiry (see `missing`)."""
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
        """Publish the stored row of a member with the verdict that it is lost for `seconds`."""
        row = self._lost_row(stored, seconds)
        loopback = addresses.names_loopback(record.gossip_endpoint or "")
        self._merge(row, record, loopback=loopback, why="")
        self._push(row)

    def store_lost(self, stored: Entry, seconds: float) -> None:
        """Store a listed member as lost for `seconds`, for the next start. Notify no peer."""
        self._store(self._members[stored.key], self._lost_row(stored, seconds))

    def _lost_row(self, stored: Entry, seconds: float) -> Entry:
        wall, member = self._context.now.wall, self._members.get(stored.key)
        since = wall if member is None else member.silent_since
        return self.verdicts.with_verdict(stored, Verdict.DEAD, since, wall + round(seconds * 1000))

    # Legacy nodes have no row: each node lists those that it sees itself

    def admit(self, record: PeerRecord, *, loopback: bool) -> bool:
        """List a legacy node that joined on a link. Returns False if the table is full."""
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
        """End the row of a native node whose id now belongs to a legacy node."""
        row = self.broadcaster.state.get(node_id)
        if row is None:
            return
        if verdict_of(row) is not Verdict.FORGOTTEN:
            row = self.verdicts.forgotten(row)
            self.broadcaster.state.merge(row)
            self._push(row)
        self._unlist(row)

    def left(self, member: Member) -> None:
        """Note that a legacy node leaves."""
        member.until = self._context.now.wall + self.verdicts.cleanup
        member.record = msgspec.structs.replace(member.record, left=member.until)
        # Otherwise the next start would list it as a missing member.
        self._context.emit(ForgetPeer(member.record.node_id))
        self.changed(member, "")
