"""Prevents false suspicions on slow or saturated links, where long frames block the pings.

Theory of operation. A ping or its ack waits behind all that was sent before. So a node sends
unsolicited acks, on the direction of the link that is free:

    ack {follows}   before a long frame: the receiver waits as long as the slowest link needs
    ack {waiting}   twice a period, while such a frame keeps the receiver waiting
    ack {busy}      likewise to all other peers of either end; less often in a paced cluster
    ack             twice a period, while frames stream in; `waiting` if they hold up a ping

Nodes of earlier releases announce nothing, so we wait for their responses as for announced frames.
They take every ack as a sign of life.

A saturated network that delays one link delays the others too, and drops some of their packets. So
a node whose network is busy and its peers give each other a few seconds to respond.
"""

from math import inf

from gossip.core.context import Context
from gossip.core.link_timing import SLOWEST
from gossip.core.links import Link
from gossip.core.members.member import Verdict
from gossip.core.members.member_list import MemberList
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Ack, Ping

_STREAM = SLOWEST / 4
"""Bytes a second from which frames count as a stream: many times what idle nodes send."""
_ACK_WITHIN = 10.0
"""Seconds between two acks while a peer streams frames to us. Our other frames show that we are
alive, but only an ack shows that we read. It is a third of `Limits.blocked_for`."""
_LAGS_FOR = 5
"""Periods for which a link counts as saturated after it kept us waiting. Pings show a saturation
only now and then."""
_CLEAR_FOR = 10
"""Periods without a further ping after a prompt ack in a paced cluster. All its nodes forward a
stream of writes, so their pings and acks would be a third of its frames."""
_BUSY_FOR = 2
"""Periods for which the network counts as busy after a frame kept an end waiting."""


def send_announced(context: Context, links: list[Link], frame: bytes, periods: float) -> None:
    """Send a frame. Announce it first if a slow link would need over `periods` probe periods."""
    if len(frame) > SLOWEST * periods * context.config.probe_interval:
        context.send([link for link in links if link.native], framed(Ack(follows=len(frame))))
    context.send(links, frame)
    for link in links:
        link.timing.sent_at = context.now.monotonic


class SlowLinks:
    """Distinguishes silence from a long frame in flight, and shows our peers that we are alive."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        self._period = context.config.probe_interval
        self._busy_at = -inf
        """Monotonic seconds when a long frame from or to this node last kept an end waiting."""
        self._polling = False

    def is_busy(self, link: Link, since: float) -> bool:
        """Whether long frames have saturated the network at either end since then."""
        return max(self._busy_at, link.timing.busy_at) >= since - _BUSY_FOR * self._period

    def lags(self, link: Link) -> bool:
        """Whether what the peer sends now has to wait behind what it sent before."""
        return self._context.now.monotonic - link.timing.waited_at < _LAGS_FOR * self._period

    def explains_silence(self, link: Link) -> bool:
        """Whether a long frame may explain why this link is silent.

        It does not once other members find the peer silent too.
        """
        timing, now = link.timing, self._context.now.monotonic
        if now >= max(
            [link.received + timing.announced / SLOWEST, *timing.response_deadline.values()]
        ):
            return False
        member = self._table.get(link.peer or "")
        return member is not None and member.verdict is Verdict.ALIVE

    def received(self, link: Link, size: int) -> None:
        """Note a frame of so many bytes, before it is handled."""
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
        """Ack a stream of frames, and find out by a ping whether it saturates the link."""
        context, timing, now = self._context, link.timing, self._context.now.monotonic
        waited = now - timing.pinged_at
        due = waited >= (context.config.suspicion_timeout if timing.ping_open else 2 * self._period)
        if due and now - timing.clear_at >= _CLEAR_FOR * self._period:
            timing.pinged_at, timing.ping_open = now, True
            context.send([link], framed(Ping()))
        elif timing.ping_open and waited >= self._period:
            self._report_waiting(link)
            self._start_polling()
        elif now - timing.sent_at >= self._period / 2 or now - timing.acked_at >= _ACK_WITHIN:
            self._ack(link, Ack())

    def _report_waiting(self, link: Link) -> None:
        self._busy_at = link.timing.waited_at = self._context.now.monotonic
        self._ack(link, Ack(waiting=True))

    def on_ack(self, link: Link, ack: Ack) -> None:
        """Update the timing of a link from an ack."""
        now = self._context.now.monotonic
        if ack.follows:
            link.timing.announces = True
            link.timing.announced = min(ack.follows, self._context.config.limits.frame_sent)
            self._start_polling()
        elif link.blocked_since is not None:
            # The peer reads, as fast as the network allows.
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

    def expect(self, link: Link, name: str, size: int) -> None:
        """Note that we requested a response of so many bytes about the set of this name."""
        if not link.timing.announces:
            by, held = self._context.now.monotonic + size / SLOWEST, link.timing.response_deadline
            # The response to a request that we gave up may still be under way.
            held[name] = max(by, held.get(name, by))
            self._start_polling()

    def on_response(self, link: Link, name: str) -> None:
        """Note that a response about the set of this name has come."""
        link.timing.response_deadline.pop(name, None)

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
            # Many nodes that are merely short of processor time would flood each other.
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
