"""Heartbeats: a node normally sends each peer one `heartbeat` per `GOSSIP_HEARTBEAT_INTERVAL`.

A heartbeat shows that its sender is alive, and carries the sender's current time. Legacy nodes
detect failures only by missing heartbeats. Native nodes also probe each other, which is much faster
(see `peering.failure_detector`).

Sending all heartbeats together would fill a slow uplink for seconds. Our acks would wait behind
them, and peers would suspect this node. So the interval is divided into time slots, and each native
peer is assigned to one slot for as long as its link is open.

A peer's descriptor may show that the peer sends heartbeats less often than this node. The node then
sends a `ping` along with each heartbeat, and counts the peer's `ack` as a heartbeat.
"""

from collections import Counter
from collections.abc import Callable

from gossip.core.machine.context import Context, next_due
from gossip.core.machine.links import Link
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Ping

_MAX_SLOTS = 10
"""The maximum number of time slots into which the heartbeat interval is divided.

With the default interval, each slot then starts together with a health sweep, so an idle process
needs no extra wake-up to send heartbeats.
"""
_MIN_SLOT_TIME = 0.1
"""The minimum length in seconds of the time slots that divide the heartbeat interval. A very short
interval therefore has fewer slots.
"""


class Heartbeats:
    """Sends heartbeats to all peers, and pings the peers that send theirs less often."""

    def __init__(
        self, context: Context, table: MemberTable, send_to_legacy: Callable[[], None]
    ) -> None:
        self._context = context
        self._table = table
        self._send_to_legacy = send_to_legacy
        interval = context.config.heartbeat_interval
        self._slots = max(1, min(_MAX_SLOTS, int(interval / _MIN_SLOT_TIME)))
        self._slot_length = interval / self._slots
        self._slot = 0
        self._due = 0.0
        self.sent = 0
        """The number of intervals in which this node had a peer to send a heartbeat to."""

    def start(self, first_sweep: float) -> None:
        """Start the timer that sends heartbeats to one group of peers in each time slot.

        Args:
            first_sweep: The delay until the first health sweep, in seconds. The slots are aligned
                with the sweeps.
        """
        context, delay = self._context, first_sweep % self._slot_length
        # Begin at a random time slot, so that nodes that start together don't all send their
        # heartbeats at the same moment.
        self._slot = context.rng.randrange(self._slots)
        self._due = context.now.monotonic + delay
        context.set_timer("heartbeat", delay, self._begin_slot)

    def _begin_slot(self) -> None:
        context, now = self._context, self._context.now.monotonic
        self._due = next_due(self._due, self._slot_length, now)
        context.set_timer("heartbeat", self._due - now, self._begin_slot)
        self._slot = (self._slot + 1) % self._slots
        if self._slot == 0 and context.links.best():
            self.sent += 1
            self._send_to_legacy()
        links = context.links.native()
        self._assign_slots(links)
        due = [link for link in links if link.heartbeat_slot == self._slot]
        if writable := [link for link in due if link.blocked_since is None]:
            self._send(writable)

    def _assign_slots(self, links: list[Link]) -> None:
        """Assign each new link to the heartbeat time slot that has the fewest links."""
        if new := [link for link in links if link.heartbeat_slot is None]:
            used = Counter(link.heartbeat_slot for link in links)
            for link in new:
                link.heartbeat_slot = min(range(self._slots), key=used.__getitem__)
                used[link.heartbeat_slot] += 1

    def _send(self, links: list[Link]) -> None:
        """Send a heartbeat on these links, and ping peers that send heartbeats less often.

        The ack counts as a heartbeat, so that such a peer's `lastSeen` and `heartbeatCount` still
        advance at our interval.
        """
        context = self._context
        context.send(links, context.encoder.heartbeat(ttl=0))
        for link in links:
            member = self._table.get(link.peer or "")
            if member is not None and member.record.heartbeat > context.me.heartbeat:
                link.heartbeat_pending = True
                context.send([link], framed(Ping()))

    def on_ack(self, link: Link) -> None:
        """Count an ack as the peer's heartbeat, if we sent a ping along with our own heartbeat."""
        if link.heartbeat_pending:
            link.heartbeat_pending = False
            self._table.beat(link, None)
