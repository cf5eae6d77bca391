"""SWIM failure detection: direct and indirect probes find a failed member within seconds.

About once per probe period, the node sends a `ping` to a quiet peer (see `ProbeSchedule`). Any
later frame from that peer counts as an ack. If none arrives in time, the probe becomes *indirect*:
the node asks other peers, called *helpers*, to ping the member. If the member has a usable URL, the
node also opens a new connection, in case only the old connection is broken. If there is still no
response after a second timeout, the node suspects the member.

    asker ── ping {target} ──▶ helper ── ping {asker} ──▶ member
    asker ◀── ack {target} ─── helper ◀── ack {asker} ─── member

A helper forwards the ping and the ack. If it then receives a suspicion about the member, it treats
its unanswered ping as a failed probe of its own. Helpers therefore confirm the suspicion without a
second wait, unless they are slow themselves or the network is losing packets.

A slow node must not suspect healthy nodes, so each node keeps a *local health score*, `self_doubt`.
The score rises when a timer fires late, or when none of the helpers of a failed probe responds. It
falls with each successful probe. A higher score lengthens both the probe period and the timeout. At
the highest score, a node waits nine times as long for an ack as a healthy node does. After a late
timer, pending probes also restart.

A late ack suggests packet loss, and triples the timeout for a while. TCP retransmits a lost packet
after 0.2 seconds, and doubles that delay for each further attempt. A new connection takes an extra
second if its first packet is lost.

A slow connection must not cause a suspicion either. The timeout allows for several round trips, and
a probe is extended while a large frame may be delaying the ack (see `slow_links`).

A member that has no connection can't be pinged. `reconnect` normally suspects such a member after
one connection attempt that is refused, or after two that get no response.

A suspicion is published immediately. Lifeguard waits for other members to confirm a suspicion,
because its next step is to remove the member. Here, the member has `cleanup_timeout` (a minute by
default) to refute the suspicion. Publishing is delayed only if the operator sets
`suspicion_timeout` (see `MemberTable.suspect`).

    Das, Gupta, Motivala: SWIM (2002), sections 3.1 and 4.3.
    Dadgar, Phillips, Currey: Lifeguard (2017), section IV-A (local health).
"""

from bisect import bisect
from collections.abc import Iterator
from itertools import chain
from math import inf

import msgspec

from gossip.core.machine.context import LOSSY_FOR, Context
from gossip.core.machine.links import Link
from gossip.core.peering.dial_scheduler import DialScheduler
from gossip.core.roster.member import Member, Status, Verdict
from gossip.core.roster.slow_links import SlowLinks
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Ack, Ping

_JITTER = 0.05
"""The maximum random delay added to a postponed probe, as a fraction of the probe period. It stops
two nodes from pinging each other at the same moment."""
PERIOD_TIMER = "probe"

MAX_HELPERS = 18
"""The maximum number of peers to ask for help with an indirect probe. Each helper costs about five
frames, and too many would delay other acks in a busy cluster."""
_RESEND_DELAY = 0.19
"""An extra delay, in seconds, that suggests a lost packet. It is just below TCP's minimum
retransmission timeout."""
LOSSY_FACTOR = 3
"""The factor by which the probe timeout grows while the network is losing packets. It allows for
repeated retransmissions, so that packet loss causes few false suspicions."""
ISOLATION_PENALTY = 3
"""The amount added to the local health score (`self_doubt`) if no helper of a probe responds."""
MAX_SELF_DOUBT = 8
"""The worst possible local health score, as in Lifeguard."""
ROUND_TRIPS = 4
"""How many round-trip times to allow for an ack. Router queues on a saturated connection can add
two or three."""
MAX_LATENCY_PERIODS = 3
"""The upper limit, in probe periods, on the time allowed for a connection's latency."""
MAX_BUSY_PERIODS = 5
"""How many probe periods to wait for an ack on a saturated connection.

This allows time for TCP to retransmit a lost packet twice.
"""


class ProbeSchedule:
    """Chooses which peer to probe in each period, and when, so that every member is probed.

    With random targets, as in SWIM, a third of the members go unprobed in each period. Instead, we
    arrange the members in a ring by ID, and number the periods by the wall clock. In each period,
    all nodes probe the member at the same offset along the ring: 1, 2 and so on up to half the
    ring, and then -1, -2 and so on. In a full mesh, each member is therefore the target of exactly
    one node in each period, and the two ends of a connection probe each other at even intervals.

    If the target has sent a frame within the last period, the probe is postponed until the target
    has been silent for a whole period. If the target sends again in the meantime, the next silent
    member is probed instead. A member is therefore normally pinged by some node about a period
    after its last frame.

    This schedule affects only the speed of detection. If nodes have different clocks or peers,
    their choices are effectively random.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._links = context.links
        self._interval = context.config.probe_interval
        self.due = inf
        """The monotonic time at which to call `advance` next."""
        self._period = 0
        """The number of the period in which the next probe is due, counted by the wall clock."""
        self._silent_since: float | None = None
        """Only peers that have sent nothing since this monotonic time need a ping. It is None until
        the period of the next probe begins."""

    def plan(self, periods: int) -> None:
        """Schedule the next probe for `periods` probe periods after the previous one."""
        now, wall = self._context.now
        present = wall / 1000 / self._interval
        if not -0.5 < present - self._period < 1 + 2 * _JITTER:
            # The node has just started or was paused, or its clock was set.
            self._period = round(present)
        self._period, self._silent_since = self._period + periods, None
        self.due = now + max(0.0, self._period - present) * self._interval

    def advance(self) -> bool:
        """Return True if it is time to probe.

        If the peer whose turn it is has recently sent a frame, postpone the probe by moving `due`.
        """
        now = self._context.now.monotonic
        if now >= self.due and self._silent_since is None:
            last_frame = max(map(self._links.last_received_at, self._ring()[:1]), default=-inf)
            self._silent_since = max(last_frame, now - self._interval)
            if last_frame > now - self._interval:
                self.due = last_frame + self._interval * self._context.rng.uniform(1, 1 + _JITTER)
        return now >= self.due

    def silent(self) -> Iterator[str]:
        """Yield the IDs of peers that have sent nothing for a probe period, in probing order."""
        since, received_at = self._silent_since, self._links.last_received_at
        return (each for each in self._ring() if since is None or received_at(each) <= since)

    def _ring(self) -> list[str]:
        """Return the IDs of the non-legacy peers, starting with the one to probe in this period."""
        peers = sorted(link.peer for link in self._links.native() if link.peer)
        if not peers:
            return []
        step, half = self._period % len(peers), (len(peers) + 1) // 2
        places = step if step < half else half - 1 - step
        first = (bisect(peers, self._context.config.node_id) + places) % len(peers)
        return peers[first:] + peers[:first]


class _Probe(msgspec.Struct):
    """A probe that is awaiting a response."""

    sent_at: float
    """When the ping was sent, in monotonic seconds."""
    deadline: float
    links: list[Link]
    """The links to the member when it was pinged."""
    helpers: tuple[str, ...] | None = None
    """The peers that we asked to ping the member, or None if that step is still to come."""
    indirect_at: float = 0.0
    acked: set[str | None] = set()
    """The helpers that have acknowledged our request."""
    excused: bool = False
    """Whether a late response has a known cause other than packet loss: other traffic may be
    delaying it, the connection was replaced, or the member was already unresponsive."""


class FailureDetector:
    """Probes members, and suspects those that do not respond."""

    def __init__(
        self, context: Context, table: MemberTable, dials: DialScheduler, slow_links: SlowLinks
    ) -> None:
        self._context = context
        self._interval = context.config.probe_interval
        self._links = context.links
        self._table = table
        self._dials = dials
        self._slow_links = slow_links
        self._probes: dict[str, _Probe] = {}
        """The pending probes, by the node ID of their target."""
        self._schedule = ProbeSchedule(context)
        self._lagged_at = -inf
        """The monotonic time when the probe timer last fired more than about 50 ms late.

        For a while afterwards, a slow ack may be this node's own fault rather than packet loss.
        """
        self._due = 0.0
        """When the timer should fire next, either for a new probe or for a pending probe's
        deadline."""
        self.self_doubt = 0
        """Lifeguard's local health score, from 0 (healthy) to 8 (worst)."""

    def start(self) -> None:
        """Schedule the first probe for the next period."""
        self._schedule.plan(1)
        self._set_timer()

    @property
    def timeout(self) -> float:
        """The current probe timeout in seconds, which is at least half a probe period."""
        # Use a longer timeout if a late ack recently suggested packet loss. Do so even if this node
        # may have caused the delay itself, because waiting longer adds no load.
        lately = self._context.now.monotonic < self._context.lossy_until
        factor = LOSSY_FACTOR if lately else 1
        return self._interval / 2 * (self.self_doubt + 1) * factor

    def _timeout_of(self, node_id: str) -> float:
        """Return the probe timeout for this member in seconds, allowing for its latency."""
        return max(self.timeout, self._allowance(node_id))

    def _allowance(self, node_id: str) -> float:
        """Return the seconds to allow for a response, based on this member's round-trip time."""
        trip = max((link.timing.round_trip for link in self._links.to(node_id)), default=0.0)
        return min(ROUND_TRIPS * trip, MAX_LATENCY_PERIODS * self._interval)

    # Timers

    def _set_timer(self) -> None:
        """Set the timer for the next deadline or period."""
        deadlines = [probe.deadline for probe in self._probes.values()]
        self._due = min([*deadlines, self._schedule.due])
        self._context.set_timer(
            PERIOD_TIMER, self._due - self._context.now.monotonic, self._on_timer
        )

    def _on_timer(self) -> None:
        """Begin the next probe if a period has passed, and handle the expired ones."""
        now = self._context.now.monotonic
        if now - self._due > _RESEND_DELAY / 4:
            self._lagged_at = now
        late = now - self._due > self.timeout / 2
        if late:
            # This node was paused, so acks may be waiting unread. Restart the pending probes
            # instead of failing them.
            self._context.stalled_at = now
            self._adjust_self_doubt(+1)
            for node_id in self._probes:
                self._begin(node_id)
        if self._schedule.advance():
            candidates = chain(self._missed_keep_alive(), self._schedule.silent())
            silent = next((each for each in candidates if each not in self._probes), None)
            if silent is not None:
                self._begin(silent)
            elif not late:
                # No member needed a ping. Improve our local health score, as after a successful
                # probe.
                self._adjust_self_doubt(-1)
            self._schedule.plan(self.self_doubt + 1)
        for node_id, probe in list(self._probes.items()):
            if now >= probe.deadline:
                self._on_deadline(node_id, probe)
        self._set_timer()

    def _missed_keep_alive(self) -> Iterator[str]:
        """Yield the responsive members that haven't answered a keep-alive ping in time.

        These members are probed first, because the regular schedule can skip peers while
        connections open and close. After a partition, we may be the only node on our side that
        monitors one of them.
        """
        before = self._context.now.monotonic - self.timeout
        for link in self._links.native():
            if link.received < link.timing.kept_alive_at < before and not link.silent:
                member = self._table.get(link.peer or "")
                if member is not None and member.responsive:
                    yield member.record.node_id

    # Probes

    def probe_now(self, node_id: str) -> None:
        """Probe a connected member immediately, because it may have failed."""
        if node_id not in self._probes:
            self._begin(node_id)
            # Skip the indirect probe. Usually, we are checking another node's suspicion, so that
            # node has already failed to reach the member.
            self._probes[node_id].helpers = ()
            self._probes[node_id].deadline += self.timeout
        relayed = max((link.timing.relayed_at for link in self._links.to(node_id)), default=-inf)
        calm = self.timeout <= self._interval / 2
        awake = relayed > self._context.stalled_at
        if calm and awake and not self._received_since(node_id, relayed):
            # We already pinged this member as a helper of another node's probe, and received no
            # ack. Count the timeout from that ping.
            probe, ends = self._probes[node_id], relayed + self._timeout_of(node_id)
            probe.helpers = probe.helpers or ()
            probe.deadline = max(self._context.now.monotonic, ends)
        self._set_timer()

    def _begin(self, node_id: str) -> None:
        now = self._context.now.monotonic
        member = self._table.get(node_id)
        silent = member is not None and (not member.responsive or bool(member.pending_suspicion))
        deadline = now + self._timeout_of(node_id)
        self._probes[node_id] = _Probe(now, deadline, self._links.to(node_id), excused=silent)
        self._send(node_id, Ping())

    def _send(self, node_id: str, exchange: Ping | Ack) -> None:
        """Send a ping or an ack, but not on a blocked connection, where they would pile up."""
        links = [link for link in self._links.native() if link.peer == node_id]
        writable = [link for link in links if link.blocked_since is None]
        self._context.send(writable, framed(exchange))

    def _received_since(self, node_id: str, since: float) -> bool:
        """Return True if the member has sent any frame since `since`, which counts as an ack."""
        return self._links.last_received_at(node_id) > since

    # Messages

    def on_ping(self, link: Link, ping: Ping) -> None:
        """Ack a ping. If it asks us to probe a member that responds to us, ping that member too."""
        self._send(link.peer or "", Ack(asker=ping.asker))
        target = self._table.get(ping.target)
        # Don't ping a target that is unresponsive to us too. That would only add to its backlog.
        if target is None or not target.responsive:
            return
        self._send(ping.target, Ping(asker=link.peer or ""))
        for each in self._links.to(ping.target):
            if each.timing.relayed_at < max(each.received, self._context.stalled_at):
                each.timing.relayed_at = self._context.now.monotonic
        # The requester has already waited about `waited` seconds for the target. If the target sent
        # us a frame in that time, tell the requester now that the target is alive. Don't wait for
        # an ack, because our own ping may be queued behind other frames.
        waited = max(self._interval / 2, self._allowance(ping.target))
        if self._received_since(ping.target, self._context.now.monotonic - waited):
            self._send(link.peer or "", Ack(target=ping.target))

    def on_ack(self, link: Link, ack: Ack) -> None:
        """Forward an ack to the member that requested the indirect probe, or end our own probe."""
        self._slow_links.on_ack(link, ack)
        if ack.asker:
            self._send(ack.asker, Ack(target=link.peer or ""))
        elif not ack.target:
            for each in self._probes.values():
                if link.peer in (each.helpers or ()):
                    each.acked.add(link.peer)
        node_id = ack.target or link.peer or ""
        probe = self._probes.get(node_id)
        if probe is not None and (not ack.target or link.peer in (probe.helpers or ())):
            self._on_success(node_id, probe)
            if ack == Ack() and not probe.excused:
                self._measure(link, self._context.now.monotonic - probe.sent_at)
            self._set_timer()

    def _measure(self, link: Link, took: float) -> None:
        """Update a connection's round-trip time, and detect packet loss.

        The new sample has a weight of one eighth in the moving average, as in RFC 6298.
        """
        timing, now = link.timing, self._context.now.monotonic
        timing.round_trip += (took - timing.round_trip) / 8 if timing.round_trip else took
        # Treat an ack as a sign of packet loss if it took much longer than the fastest one so far.
        # `fastest` starts at 0, so on a high-latency connection the first ack looks like packet
        # loss too. We accept that false alarm: if we waited for a second ack, a new full mesh would
        # need a minute to notice real loss.
        if took > timing.fastest + _RESEND_DELAY and now - self._lagged_at > LOSSY_FOR:
            timing.resent_at = now
        timing.fastest = min(timing.fastest or took, took)

    # Probe results

    def _on_deadline(self, node_id: str, probe: _Probe) -> None:
        """Handle a probe's deadline: end the probe, extend it, or make it indirect."""
        member = self._table.get(node_id)
        if member is None or not self._links.linked(node_id):
            # The connection broke during the probe. `Reconnector` handles that case.
            del self._probes[node_id]
        elif self._received_since(node_id, probe.sent_at):
            if not probe.helpers and any(link.closing for link in probe.links):
                # The connection was replaced, and the ack may have been lost with the old one. The
                # delay therefore doesn't indicate packet loss.
                probe.excused = True
            self._on_success(node_id, probe)
        elif self._ack_may_be_delayed(node_id, probe):
            probe.excused, probe.deadline = True, self._context.now.monotonic + self.timeout
        elif probe.helpers is None:
            self._probe_indirectly(node_id, probe)
            for link in self._links.to(node_id):
                link.probe_failed_at = probe.indirect_at
            if member.url is not None:
                # Open a new connection too, in case only the old one is broken.
                self._dials.dial(member.url, loopback=member.loopback, anew=True)
        else:
            del self._probes[node_id]
            self._on_failure(member, probe)

    def _on_failure(self, member: Member, probe: _Probe) -> None:
        helpers = probe.helpers or ()
        if helpers and not any(self._received_since(each, probe.indirect_at) for each in helpers):
            # No helper responded either, so this node may be the one that is cut off.
            self._adjust_self_doubt(ISOLATION_PENALTY)
            # None of the peers that we asked for help responded. Assume that the same is true of
            # the rest, and treat all peers as unresponsive.
            for link in self._links.native():
                link.probe_failed_at = probe.indirect_at
        if member.status is Status.ACTIVE and not member.pending_suspicion:
            self._context.stats.probes_failed += 1
            # A network partition could explain the failed probe if other peers were silent too.
            # Count a peer as silent unless it acknowledged our request for an indirect probe.
            # Ignore its other frames, which may have arrived after the partition healed.
            peers = {link.peer for link in self._links.native() if link.opened < probe.sent_at}
            silent = peers - probe.acked - {member.record.node_id}
            # Members without a link to us may be on the other side of a partition as well.
            maybe_partitioned = bool(silent) or not self._table.linked_to_all()
            self._table.suspect(
                member, "it doesn't respond to pings", maybe_partitioned=maybe_partitioned
            )

    def _ack_may_be_delayed(self, node_id: str, probe: _Probe) -> bool:
        """Return True if a large frame or a congested connection may be delaying the ack."""
        links, waited = self._links.to(node_id), self._context.now.monotonic - probe.sent_at
        busy = any(self._slow_links.is_busy(link, probe.sent_at) for link in links)
        if any(map(self._slow_links.explains_silence, links)) or (
            busy and waited < MAX_BUSY_PERIODS * self._interval
        ):
            return True
        # Keep waiting if the connections to all helpers are congested. If the member has really
        # failed, the helpers will detect that themselves and gossip it.
        helping = [link for helper in probe.helpers or () for link in self._links.to(helper)]
        member = self._table.get(node_id)
        alive = member is not None and member.verdict is Verdict.ALIVE
        return alive and bool(helping) and all(map(self._slow_links.lags, helping))

    def _probe_indirectly(self, node_id: str, probe: _Probe) -> None:
        # SWIM asks only a few helpers. We ask more, because in a cluster of hundreds only a few of
        # our peers are connected to this member.
        helpers = [
            member.record.node_id
            for link in self._links.native()
            if (member := self._table.get(link.peer or "")) is not None
            and member.responsive
            and link.peer != node_id
        ]
        if len(helpers) > MAX_HELPERS:
            helpers = self._context.rng.sample(helpers, MAX_HELPERS)
        probe.helpers = tuple(helpers)
        probe.indirect_at = self._context.now.monotonic
        probe.deadline = probe.indirect_at + self._timeout_of(node_id)
        for helper in probe.helpers:
            self._send(helper, Ping(target=node_id))

    def _on_success(self, node_id: str, probe: _Probe) -> None:
        del self._probes[node_id]
        self._adjust_self_doubt(-1)
        now = self._context.now.monotonic
        if (member := self._table.get(node_id)) is not None:
            # Mark the member as alive here. If another peer relayed the ack, nothing else records
            # this sign of life, because the frame didn't come from the member itself.
            member.mark_alive(now)
        late = now - probe.sent_at > max(self._interval / 2, self._allowance(node_id))
        if late and not probe.excused:
            self._context.lossy_until = now + LOSSY_FOR

    # Local health

    def _adjust_self_doubt(self, change: int) -> None:
        self.self_doubt = max(0, min(MAX_SELF_DOUBT, self.self_doubt + change))
