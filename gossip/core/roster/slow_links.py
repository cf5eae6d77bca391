"""Prevents false suspicions on slow or saturated connections, where large frames delay pings.

A ping or an ack has to wait behind everything that was sent before it. To show that it is alive, a
node therefore sends these unsolicited acks:

    ack {follows}   Sent before a large frame. The receiver then allows as much time as the
                    slowest supported connection would need for that frame.
    ack {waiting}   Sent twice per probe period by a node that is waiting for a large frame.
    ack {busy}      Sent meanwhile by both nodes to their other peers. It is sent less often
                    in a cluster that is large enough to be rate-limited.
    ack             Sent up to twice per probe period by a node that is receiving a stream of
                    frames. It has `waiting` set if the stream is delaying a ping.

A saturated network delays all of a node's connections, and drops some of their packets. So while a
node's network is busy, that node and its peers give each other a few extra seconds to respond.
"""

from math import inf

from gossip.core.machine.context import Context
from gossip.core.machine.link_timing import MIN_RATE
from gossip.core.machine.links import Link
from gossip.core.roster.member import Verdict
from gossip.core.roster.member_list import MemberList
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Ack, Ping

_STREAM = MIN_RATE / 4
"""The incoming rate, in bytes per second, at which we start checking a connection for saturation.

Such traffic is called a stream. The rate is many times the traffic of an idle node.
"""
_MAX_ACK_DELAY = 10.0
"""While a peer is streaming frames to us, an ack is due after this many seconds, even if we have
sent the peer other frames. Any frame shows that we are alive, but only an ack shows that we are
reading. This is a third of `Limits.blocked_for`."""
_LAGS_FOR = 5
"""After a frame arrives late, its connection counts as saturated for this many probe periods.

A stream of frames is checked for delays only by occasional pings, so the result must last until the
next ping.
"""
_CLEAR_FOR = 10
"""If a peer answers a ping quickly, we pause saturation checks for this many probe periods.

This applies only in clusters of 32 nodes or more. Every node there forwards writes, so the pings
and acks of these checks would otherwise be a third of all frames.
"""
_BUSY_FOR = 2
"""After a slow transfer to or from a node, its network counts as busy for this many probe periods.
"""


def send_announced(context: Context, links: list[Link], frame: bytes, periods: float) -> None:
    """Send a frame. If it is large, first announce its size to the non-legacy peers.

    A frame is large if the slowest supported connection would need more than `periods` probe
    periods to transfer it.
    """
    if len(frame) > MIN_RATE * periods * context.config.probe_interval:
        context.send([link for link in links if link.native], framed(Ack(follows=len(frame))))
    context.send(links, frame)
    for link in links:
        link.timing.sent_at = context.now.monotonic


class SlowLinks:
    """Distinguishes a failed peer from one that is busy sending a large frame.

    It also sends extra acks during such transfers, so that peers don't suspect this node.
    """

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        self._period = context.config.probe_interval
        self._busy_at = -inf
        """The monotonic time at which this node last waited for a slow transfer from a peer, or a
        peer reported waiting for one from this node.
        """
        self._polling = False

    def is_busy(self, link: Link, since: float) -> bool:
        """Return True if our network or the peer's has been saturated recently.

        This looks back to `_BUSY_FOR` probe periods before the monotonic time `since`.
        """
        return max(self._busy_at, link.timing.busy_at) >= since - _BUSY_FOR * self._period

    def lags(self, link: Link) -> bool:
        """Return True if frames from this peer were recently delayed behind its earlier frames."""
        return self._context.now.monotonic - link.timing.waited_at < _LAGS_FOR * self._period

    def explains_silence(self, link: Link) -> bool:
        """Return True if a large frame in transit may explain why this connection is silent.

        This doesn't apply while the peer is suspected.
        """
        if self._context.now.monotonic >= link.received + link.timing.announced / MIN_RATE:
            return False
        member = self._table.get(link.peer or "")
        return member is not None and member.verdict is Verdict.ALIVE

    def received(self, link: Link, size: int) -> None:
        """Count a frame towards the connection's incoming data rate, to detect heavy traffic.

        Call this before handling the frame. `size` is in bytes.
        """
        timing, now = link.timing, self._context.now.monotonic
        timing.announced = 0
        timing.arrived += size
        passed = now - timing.counted_from
        if passed >= self._period / 2:
            if timing.arrived >= _STREAM * passed and link.native and link.joined:
                self._on_stream(link)
            else:
                timing.ping_open = False
            timing.arrived, timing.counted_from = 0, now

    def _on_stream(self, link: Link) -> None:
        """Handle heavy traffic from a peer: send acks, and ping to see if frames are delayed."""
        context, timing, now = self._context, link.timing, self._context.now.monotonic
        waited = now - timing.pinged_at
        due = waited >= (context.config.suspicion_timeout if timing.ping_open else 2 * self._period)
        if due and now - timing.clear_at >= _CLEAR_FOR * self._period:
            timing.pinged_at, timing.ping_open = now, True
            context.send([link], framed(Ping()))
        elif timing.ping_open and waited >= self._period:
            self._report_waiting(link)
            self._start_polling()
        elif now - timing.sent_at >= self._period / 2 or now - timing.acked_at >= _MAX_ACK_DELAY:
            self._ack(link, Ack())

    def _report_waiting(self, link: Link) -> None:
        self._busy_at = link.timing.waited_at = self._context.now.monotonic
        self._ack(link, Ack(waiting=True))

    def on_ack(self, link: Link, ack: Ack) -> None:
        """Record what a peer's ack says about congestion and about a large frame that follows."""
        now = self._context.now.monotonic
        if ack.follows:
            link.timing.announced = min(ack.follows, self._context.config.limits.frame_sent)
            self._start_polling()
        elif link.blocked_since is not None:
            # The ack shows that the peer is still reading, so restart the timeout for a blocked
            # connection.
            link.blocked_since = now
        if ack == Ack():
            if now - link.timing.pinged_at < self._period / 2 and self._table.paced:
                link.timing.clear_at = now
            link.timing.ping_open = False
        if ack.busy:
            link.timing.busy_at = now
        if ack.waiting:
            self._busy_at = now
            self._start_polling()

    def _start_polling(self) -> None:
        if not self._polling:
            self._polling = True
            self._context.set_timer("slow", self._period / 4, self._poll)

    def _poll(self) -> None:
        self._polling = False
        now, links = self._context.now.monotonic, self._context.links.native()
        awaited = list(filter(self.explains_silence, links))
        for link in awaited:
            if now - link.received >= self._period / 2:
                self._report_waiting(link)
        busy = now - self._busy_at < _BUSY_FOR * self._period
        if busy:
            # Send `busy` acks less often in a cluster of 32 nodes or more. Otherwise, nodes that
            # are merely short of CPU time would flood each other with these acks.
            pause = (_BUSY_FOR - 0.5) * self._period if self._table.paced else 0.0
            for link in links:
                if now - link.timing.told_busy_at >= pause:
                    self._ack(link, Ack(busy=True))
        if awaited or busy:
            self._start_polling()

    def _ack(self, link: Link, ack: Ack) -> None:
        now = self._context.now.monotonic
        if now - link.timing.acked_at >= self._period / 2:
            link.timing.acked_at = now
            if ack.busy:
                link.timing.told_busy_at = now
            self._context.send([link], framed(ack))
