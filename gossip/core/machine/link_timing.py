"""Latency and throughput estimates of one link, and the transfers in flight on it.

A frame is delivered only once its last byte has arrived, and later frames wait behind it
(head-of-line blocking). On a slow network, a peer that sends a large frame therefore appears to be
silent. `roster.slow_links` prevents that from causing a suspicion, and `spread.anti_entropy`
adapts the size of the pages that it requests to the throughput.
"""

from collections import deque
from math import inf

import msgspec

MIN_RATE = 4_000
"""Bytes per second of the slowest link that we support: 32 kbit/s."""
PAGE_TARGET_TIME = 2.0
"""The target transfer time of a page of entries in seconds, not counting two round trips. It is
short because new writes have to wait behind the page."""
MIN_PAGE_BYTES = 4_000
"""The smallest page size that we request during anti-entropy."""


class ClockReading(msgspec.Struct):
    """One sample of a peer's clock, from the timestamp in a frame. Times are in milliseconds."""

    sent: int
    """When the frame was sent, according to the peer's wall clock."""
    offset: int
    """`sent` minus the time on our monotonic clock when the frame arrived."""
    followed_at: float = inf
    """When the next sample of the peer's clock arrived, on our monotonic clock. The expiry of this
    sample is counted from that time.
    """


class Throughput(msgspec.Struct):
    """Estimates the throughput of a link by timing the responses to our requests.

    Sizes are in bytes, and times are in seconds.
    """

    size: int = 0
    """The combined size of the request and response that the estimate is based on, or 0 if nothing
    has been measured yet."""
    took: float = 0.0
    min_time: float = inf
    """The shortest response time so far, which approximates the round-trip time."""

    def note(self, size: int, took: float, *, full: bool) -> None:
        """Record a response.

        `full` means that the response is a page that reached its size limit.
        """
        self.min_time = min(self.min_time, took)
        # Ignore a response that is smaller and faster than the current sample. Many networks let
        # short bursts through at full speed, so it says little about the sustained throughput.
        if full or size >= self.size or took >= self.took:
            self.size, self.took = size, took

    def needs(self, size: int) -> float:
        """Estimate the time for a response of this size. Returns 0 before any measurement."""
        return self.took * max(1.0, size / self.size) if self.size else 0.0

    def room(self, most: int) -> int:
        """Return the page size to request next, based on the throughput and capped at `most`."""
        if not self.took:
            return most
        fits = round(self.size / self.took * (PAGE_TARGET_TIME + 2 * self.min_time))
        return min(most, max(MIN_PAGE_BYTES, fits))


class LinkTiming(msgspec.Struct, kw_only=True):
    """Timing measurements for one link. Points in time are seconds on the monotonic clock."""

    throughput: Throughput = msgspec.field(default_factory=Throughput)
    round_trip: float = 0.0
    """A moving average of the response time to a probe in seconds, or 0 before the first sample."""
    fastest: float = 0.0
    """The shortest response time to a probe in seconds, or 0 before the first sample."""
    resent_at: float = -inf
    """When we last saw a sign of a TCP retransmission: a response that took much longer than the
    fastest one on this link.
    """
    relayed_at: float = -inf
    """When we started waiting for the peer to answer a ping sent on behalf of another member.

    Further pings of this kind (indirect probes) don't change the time, unless the peer has sent a
    frame or this node has stalled in the meantime.
    """
    announced: int = 0
    """The size of the peer's next frame in bytes, if the peer has announced it."""
    waited_at: float = -inf
    """When we last had to wait for a large frame or a backlog of frames from the peer."""
    busy_at: float = -inf
    """When the peer last reported that large frames are saturating its network."""
    told_busy_at: float = -inf
    """When we last told the peer that large frames are saturating our network."""
    arrived: int = 0
    """Bytes received since `counted_from`."""
    counted_from: float = -inf
    pinged_at: float = -inf
    """When we last pinged the peer to test whether its steady stream of frames saturates the
    link."""
    ping_open: bool = False
    """Whether we are still waiting for the ack to the ping that was sent at `pinged_at`."""
    clear_at: float = -inf
    """When a prompt response to our ping last showed that this link isn't saturated.

    The checks for saturation then pause for a while. This is recorded only in a cluster of 32 nodes
    or more.
    """
    kept_alive_at: float = -inf
    """When we last sent a keep-alive ping because the link was approaching its idle timeout."""
    sent_at: float = -inf
    """When we last sent entries, application messages or an anti-entropy exchange on this link."""
    acked_at: float = -inf
    """When we last sent an unrequested `ack` to show that we are reading, waiting or busy."""
    clock_rechecked: bool = False
    """Whether the peer's clock has been sampled from a frame that can't have waited for us."""
    clocks: deque[ClockReading] = msgspec.field(default_factory=deque)
    """Recent samples of the peer's clock. `roster.clock_skew` uses the least delayed one."""
