"""SWIM failure detection: direct and indirect probes find a failed member within seconds.

Theory of operation. Each period one member gets a `ping` on its link (`ProbeSchedule` chooses it).
Any later frame from it counts as an ack. If none comes in time, the probe becomes indirect:
other peers, the *helpers*, ping the member as well. It is also dialed anew, since perhaps only the
connection was lost. If neither gets a response within another timeout, the member is suspected.

    asker ── ping {target} ──▶ helper ── ping {asker} ──▶ member
    asker ◀── ack {target} ─── helper ◀── ack {asker} ─── member

A helper forwards ping and ack. If the suspicion follows, its ping counts as a probe of its own, so
all helpers agree at once, unless their local health is bad or the network is lossy.

A slow node must not suspect healthy ones. So each node keeps a *local health* score, `self_doubt`.
It gets worse if all helpers of a failed probe are silent too, and with each late timer. It gets
better with each successful probe. The period and the timeout grow as it gets worse. After a late
timer, open probes start again. The timeout is also three times as long for a while after a late
ack, since TCP retransmits a lost packet after a fifth of a second, and then after twice as long
each time. A new connection takes a second more if its first packet is lost.

At the worst local health score, an overloaded node waits nine times as long for an ack as a healthy
node does. A member that has no connection can't be pinged. `reconnect` suspects such a member after
one connection attempt that is refused, or normally after two that get no response.

A slow link must not cause a suspicion either. An ack may take a few round trips of its link, and a
probe waits while a long frame may block it (`slow_links`).

A suspicion is published at once. Lifeguard waits for other members to confirm it, because its next
step is removal. Here a member has a minute to refute it, whoever else confirms it. Only an operator
who sets `suspicion_timeout` makes it wait (`MemberTable.suspect`).

    Das, Gupta, Motivala: SWIM (2002), sections 3.1 and 4.3.
    Dadgar, Phillips, Currey: Lifeguard (2017), section IV-A (local health).
"""

from bisect import bisect
from collections.abc import Iterator
from itertools import chain
from math import inf

import msgspec

from gossip.core.context import LOSSY_FOR, Context
from gossip.core.links import Link
from gossip.core.members.dial_scheduler import DialScheduler
from gossip.core.members.member import Member, Status, Verdict
from gossip.core.members.member_table import MemberTable
from gossip.core.members.slow_links import SlowLinks
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Ack, Ping

_JITTER = 0.05
"""Periods of random delay for a postponed probe, so that two nodes do not ping each other."""
PERIOD_TIMER = "probe"

MAX_HELPERS = 18
"""Helpers of one probe. Each costs four frames, which make further acks late in a busy cluster."""
_RESENT = 0.19
"""Seconds of delay that suggest a lost packet: just less than TCP waits before it sends again."""
LOSSY_FACTOR = 3
"""How many times as long a response may take then. It allows for repeated retransmissions, so that
packet loss makes few living members suspected."""
ISOLATION_PENALTY = 3
"""Added to the self-doubt if all helpers are silent as well."""
MAX_SELF_DOUBT = 8
"""The greatest self-doubt (Lifeguard)."""
ROUND_TRIPS = 4
"""Round trips that an ack may take: routers on a saturated link queue another two or
three."""
MAX_LATENCY_PERIODS = 3
"""Periods that a response may take at most because of the latency of its link."""
MAX_BUSY_PERIODS = 5
"""Periods that an ack may take on a saturated link: TCP may have to send a packet three
times."""


class ProbeSchedule:
    """Chooses the target and the time of the probe in each period, so that no member is left out.

    Random choices, as in SWIM, leave a third of the members unprobed in each period. Here the
    members form a ring in the order of their ids, and the wall clock numbers the periods. In each
    period all nodes use the same offset along the ring: 1, 2 and so on up to half of it, then -1,
    -2 and so on. So each member is the target of exactly one node in each period, and the two ends
    of a link probe it at even intervals.

    A target that sent a frame within the last period needs no ping yet. The probe then waits until
    the silence has lasted a period. If the target sends again meanwhile, the probe goes to the next
    silent member. So some node pings every member at most a period after its last frame.

    Only the speed of detection depends on this. Nodes whose clocks or links differ choose as if at
    random.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._links = context.links
        self._interval = context.config.probe_interval
        self.due = inf
        """Monotonic seconds when to call `advance`."""
        self._period = 0
        """The number of the period of the next probe."""
        self._silent_since: float | None = None
        """Monotonic seconds; None until that period has begun."""

    def plan(self, periods: int) -> None:
        """Schedule the next probe, so many periods after the last one."""
        now, wall = self._context.now
        present = wall / 1000 / self._interval
        if not -0.5 < present - self._period < 1 + 2 * _JITTER:
            # The node has just started or was paused, or its clock was set.
            self._period = round(present)
        self._period, self._silent_since = self._period + periods, None
        self.due = now + max(0.0, self._period - present) * self._interval

    def advance(self) -> bool:
        """Postpone `due` if the target sent within a period. Returns whether to probe now."""
        now = self._context.now.monotonic
        if now >= self.due and self._silent_since is None:
            last_frame = max(map(self._links.last_received_at, self._ring()[:1]), default=-inf)
            self._silent_since = max(last_frame, now - self._interval)
            if last_frame > now - self._interval:
                self.due = last_frame + self._interval * self._context.rng.uniform(1, 1 + _JITTER)
        return now >= self.due

    def silent(self) -> Iterator[str]:
        """The members that were silent for a period, beginning with this period's target."""
        since, received_at = self._silent_since, self._links.last_received_at
        return (each for each in self._ring() if since is None or received_at(each) <= since)

    def _ring(self) -> list[str]:
        """The ids of the native peers, beginning with this period's target."""
        peers = sorted(link.peer for link in self._links.native() if link.peer)
        if not peers:
            return []
        step, half = self._period % len(peers), (len(peers) + 1) // 2
        places = step if step < half else half - 1 - step
        first = (bisect(peers, self._context.config.node_id) + places) % len(peers)
        return peers[first:] + peers[:first]


class _Probe(msgspec.Struct):
    """An open probe of a member."""

    sent_at: float
    """Monotonic seconds."""
    deadline: float
    links: list[Link]
    """The links to the member when it was pinged."""
    helpers: tuple[str, ...] | None = None
    """The members that probe it indirectly; None while the probe is direct."""
    indirect_at: float = 0.0
    acked: set[str | None] = set()
    """The helpers that have acknowledged our request."""
    excused: bool = False
    """Whether a late response has a known cause other than lost packets. A long frame may be in its
    way, its link may have closed, or the member was already found silent."""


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
        """By node id."""
        self._schedule = ProbeSchedule(context)
        self._lagged_at = -inf
        """When our timer last fired so late that delays of `_RESENT` may be our own."""
        self._due = 0.0
        """When the timer fires: for the next probe, or for a deadline before it."""
        self.self_doubt = 0
        """Our local health: 0 is good, 8 is worst."""

    def start(self) -> None:
        """Start with the next period."""
        self._schedule.plan(1)
        self._set_timer()

    @property
    def timeout(self) -> float:
        """Seconds that a response may take now: at least half a period."""
        # Any late ack extends the timeout, even if this node caused the delay: waiting is free.
        lately = self._context.now.monotonic < self._context.lossy_until
        factor = LOSSY_FACTOR if lately else 1
        return self._interval / 2 * (self.self_doubt + 1) * factor

    def _timeout_of(self, node_id: str) -> float:
        """Seconds that a response of this member may take now."""
        return max(self.timeout, self._allowance(node_id))

    def _allowance(self, node_id: str) -> float:
        """Seconds that a response may take because of the round-trip time to this member."""
        trip = max((link.timing.round_trip for link in self._links.to(node_id)), default=0.0)
        return min(ROUND_TRIPS * trip, MAX_LATENCY_PERIODS * self._interval)

    # Time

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
        if now - self._due > _RESENT / 4:
            self._lagged_at = now
        late = now - self._due > self.timeout / 2
        if late:
            # This node was paused, and acks may still be unread.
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
                # No member needed a ping: that counts as a successful probe.
                self._adjust_self_doubt(-1)
            self._schedule.plan(self.self_doubt + 1)
        for node_id, probe in list(self._probes.items()):
            if now >= probe.deadline:
                self._on_deadline(node_id, probe)
        self._set_timer()

    def _missed_keep_alive(self) -> Iterator[str]:
        """The responsive members that have left a keep-alive ping unanswered.

        They go first, because the schedule skips peers while links come and go. After a split, we
        may be the only node on our side that watches one of them.
        """
        before = self._context.now.monotonic - self.timeout
        for link in self._links.native():
            if link.received < link.timing.kept_alive_at < before and not link.silent:
                member = self._table.get(link.peer or "")
                if member is not None and member.responsive:
                    yield member.record.node_id

    # Probes

    def probe_now(self, node_id: str) -> None:
        """Probe a member with a link to us now, since others find it silent."""
        if node_id not in self._probes:
            self._begin(node_id)
            # The node that found it silent has already probed it indirectly.
            self._probes[node_id].helpers = ()
            self._probes[node_id].deadline += self.timeout
        relayed = max((link.timing.relayed_at for link in self._links.to(node_id)), default=-inf)
        calm = self.timeout <= self._interval / 2
        awake = relayed > self._context.stalled_at
        if calm and awake and not self._received_since(node_id, relayed):
            # We were one of its helpers, and our ping got no ack either.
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
        """Send this to a member, unless its link is blocked: probes would pile up."""
        links = [link for link in self._links.native() if link.peer == node_id]
        writable = [link for link in links if link.blocked_since is None]
        self._context.send(writable, framed(exchange))

    def _received_since(self, node_id: str, since: float) -> bool:
        """Whether a link to it has carried a frame since then: any frame counts as an ack."""
        return self._links.last_received_at(node_id) > since

    # Messages

    def on_ping(self, link: Link, ping: Ping) -> None:
        """Ack a ping. If it requests an indirect probe, ping its target too."""
        self._send(link.peer or "", Ack(asker=ping.asker))
        target = self._table.get(ping.target)
        # If we have found it silent too, one more ping would only add to its backlog.
        if target is None or not target.responsive:
            return
        self._send(ping.target, Ping(asker=link.peer or ""))
        for each in self._links.to(ping.target):
            if each.timing.relayed_at < max(each.received, self._context.stalled_at):
                each.timing.relayed_at = self._context.now.monotonic
        # Our ping may be queued behind other frames. A frame that the target sent while the asker
        # was waiting proves just as well that it is alive.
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
        """Note a round trip. It counts for an eighth of the average, as in RFC 6298."""
        timing, now = link.timing, self._context.now.monotonic
        timing.round_trip += (took - timing.round_trip) / 8 if timing.round_trip else took
        # `fastest` starts at 0, so the first ack of a distant peer counts as a loss too. If we
        # waited for a second ack, a new full mesh would need a minute to notice real loss.
        if took > timing.fastest + _RESENT and now - self._lagged_at > LOSSY_FOR:
            timing.resent_at = now
        timing.fastest = min(timing.fastest or took, took)

    # Results

    def _on_deadline(self, node_id: str, probe: _Probe) -> None:
        """Handle a probe at its deadline: it succeeded, becomes indirect, or has failed."""
        member = self._table.get(node_id)
        if member is None or not self._links.linked(node_id):
            # Its link broke meanwhile; `Reconnector` handles that.
            del self._probes[node_id]
        elif self._received_since(node_id, probe.sent_at):
            if not probe.helpers and any(link.closing for link in probe.links):
                # The ack was lost with a link that the member replaced.
                probe.excused = True
            self._on_success(node_id, probe)
        elif self._is_excused(node_id, probe):
            probe.excused, probe.deadline = True, self._context.now.monotonic + self.timeout
        elif probe.helpers is None:
            self._probe_indirectly(node_id, probe)
            for link in self._links.to(node_id):
                link.probe_failed_at = probe.indirect_at
            if member.url is not None:
                # Perhaps only the link is dead.
                self._dials.dial(member.url, loopback=member.loopback, anew=True)
        else:
            del self._probes[node_id]
            self._on_failure(member, probe)

    def _on_failure(self, member: Member, probe: _Probe) -> None:
        helpers = probe.helpers or ()
        if helpers and not any(self._received_since(each, probe.indirect_at) for each in helpers):
            # This node may be the one that is cut off.
            self._adjust_self_doubt(ISOLATION_PENALTY)
            # The helpers are a sample of all peers, and stand for them.
            for link in self._links.native():
                link.probe_failed_at = probe.indirect_at
        if member.status is Status.ACTIVE and not member.pending_suspicion:
            self._context.stats.probes_failed += 1
            # Only acks count: other frames may have come after a partition healed. So a peer that
            # we did not ask for help may be behind a partition too.
            peers = {link.peer for link in self._links.native() if link.opened < probe.sent_at}
            silent = peers - probe.acked - {member.record.node_id}
            # Members without a link to us may be on the other side of a partition as well.
            maybe_partitioned = bool(silent) or not self._table.linked_to_all()
            self._table.suspect(member, "it does not answer", maybe_partitioned=maybe_partitioned)

    def _is_excused(self, node_id: str, probe: _Probe) -> bool:
        """Whether a long frame may be in the way of the response, on this link or beside it."""
        links, waited = self._links.to(node_id), self._context.now.monotonic - probe.sent_at
        busy = any(self._slow_links.is_busy(link, probe.sent_at) for link in links)
        if any(map(self._slow_links.explains_silence, links)) or (
            busy and waited < MAX_BUSY_PERIODS * self._interval
        ):
            return True
        # Helpers whose acks are delayed detect a failure themselves, and gossip it.
        helping = [link for helper in probe.helpers or () for link in self._links.to(helper)]
        member = self._table.get(node_id)
        alive = member is not None and member.verdict is Verdict.ALIVE
        return alive and bool(helping) and all(map(self._slow_links.lags, helping))

    def _probe_indirectly(self, node_id: str, probe: _Probe) -> None:
        # SWIM asks only a few helpers. We ask more: in a cluster of hundreds, only a few of our
        # peers have a link to this member.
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
            # The ack may have come through a helper.
            member.mark_alive(now)
        late = now - probe.sent_at > max(self._interval / 2, self._allowance(node_id))
        if late and not probe.excused:
            self._context.lossy_until = now + LOSSY_FOR

    # Local health

    def _adjust_self_doubt(self, change: int) -> None:
        self.self_doubt = max(0, min(MAX_SELF_DOUBT, self.self_doubt + change))
