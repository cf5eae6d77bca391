"""Latency and throughput estimates of one link, and the transfers in flight on it.

A frame arrives only when its last byte does, and later frames wait behind it (head-of-line
blocking). So on a slow network a long frame looks like silence. `members.slow_links` keeps that
from causing a suspicion, and `replica.anti_entropy` requests pages that fit the throughput.
"""

from collections import deque
from math import inf

import msgspec

SLOWEST = 4_000
"""Bytes per second of the slowest link that we support: 32 kbit/s."""
PAGE_TARGET_TIME = 2.0
"""Seconds that a page should take, besides two round trips. New writes wait behind it."""
MIN_PAGE_BYTES = 4_000
"""Bytes of the smallest page that we request."""


class ClockReading(msgspec.Struct):
    """The time in a frame of the peer. Times are milliseconds."""

    sent: int
    """By the peer's wall clock."""
    offset: int
    """`sent` less our monotonic clock at the arrival."""
    followed_at: float = inf
    """When the next reading arrived, by our monotonic clock."""


class Throughput(msgspec.Struct):
    """The throughput of a link, from responses to our requests. Sizes are bytes, times seconds."""

    size: int = 0
    """Bytes of the request and response that the estimate is based on; 0 before the first."""
    took: float = 0.0
    min_time: float = inf
    """The time of the fastest response: about a round trip."""

    def note(self, size: int, took: float, *, full: bool) -> None:
        """Record a response. `full`: it is a page that reached its size limit."""
        self.min_time = min(self.min_time, took)
        # A short, fast response says little: many networks let a short burst pass at once.
        if full or size >= self.size or took >= self.took:
            self.size, self.took = size, took

    def needs(self, size: int) -> float:
        """The time that a response of this size will probably take; 0 before the first."""
        return self.took * max(1.0, size / self.size) if self.size else 0.0

    def room(self, most: int) -> int:
        """The size of the next page."""
        if not self.took:
            return most
        fits = round(self.size / self.took * (PAGE_TARGET_TIME + 2 * self.min_time))
        return min(most, max(MIN_PAGE_BYTES, fits))


class LinkTiming(msgspec.Struct, kw_only=True):
    """The timing of one link. Instants are monotonic seconds."""

    throughput: Throughput = msgspec.field(default_factory=Throughput)
    round_trip: float = 0.0
    """Seconds that the response to a probe takes on average; 0 before the first."""
    fastest: float = 0.0
    """Seconds that the fastest response took; 0 before the first."""
    resent_at: float = -inf
    """When a response last took so much longer that TCP has probably sent a packet again."""
    relayed_at: float = -inf
    """When we pinged the peer as a helper of another member's probe. Only the first such ping since
    its last frame counts."""
    announces: bool = False
    """The peer announces its long frames. Those of earlier releases do not."""
    announced: int = 0
    """Bytes of the next frame, if the peer has announced it."""
    response_deadline: dict[str, float] = {}
    """For each replicated set: until when a response that we requested may still be under way."""
    waited_at: float = -inf
    """When frames of the peer last kept us waiting."""
    busy_at: float = -inf
    """When the peer last said that long frames saturate its network."""
    told_busy_at: float = -inf
    """When we last said so to the peer."""
    arrived: int = 0
    """Bytes received since `counted_from`."""
    counted_from: float = -inf
    pinged_at: float = -inf
    """When we last pinged the peer during a stream."""
    ping_open: bool = False
    """We pinged the peer during a stream of its frames, and its ack has not come yet."""
    clear_at: float = -inf
    """When such a ping last got its ack at once, which shows that the link has room."""
    kept_alive_at: float = -inf
    """When we last pinged the peer because the link was about to close for its silence."""
    sent_at: float = -inf
    """When we last sent entries, or an exchange about a set."""
    acked_at: float = -inf
    """When we last sent an `ack` that the peer had not requested."""
    clocks: deque[ClockReading] = msgspec.field(default_factory=deque)
    """Recent readings of the peer's clock, from which `members.clock_skew` takes the least
    delayed."""
