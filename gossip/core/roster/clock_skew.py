"""Clock skew: compares this node's wall clock with the peers' clocks.

Each peer's clock is stored as an offset from our monotonic clock, so that a jump of our wall clock
doesn't affect what we know about the peers. Entries are ordered by their versions, not by comparing
clocks. Clocks are used to timestamp writes, and to decide when data may be deleted permanently.
`confirmed_time` keeps one fast wall clock from deleting an expiring key too early.

Network delay makes a peer's clock appear behind, but never ahead. We therefore use the reading that
was furthest ahead in the last minute, much as NTP's clock filter uses the sample with the least
delay (RFC 5905, section 10). Frames arrive in order, so a timestamp that is earlier than the
previous one proves that the peer's clock was set back. Such a reading takes effect immediately.

A node whose clock is behind timestamps its writes with the majority's time instead. A node whose
clock is ahead hides expiring keys from its own readers too early. It doesn't delete those keys, and
it uses the majority's time to check the conditions of writes.

The *confirmed time* is the earlier of the majority's time and the node's own time. Nodes use it to
decide when to discard tombstones, and when to forget members that have failed.
"""

from collections.abc import Iterator
from math import inf

from gossip.core.health import Problem
from gossip.core.helpers.durations import describe_duration
from gossip.core.machine.context import Context
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.link_timing import ClockReading, LinkTiming
from gossip.core.roster.member import Member
from gossip.core.roster.member_list import MemberList

_TOLERANCE = 1_000
"""Clocks that differ by less than this many milliseconds are treated as equal."""
_WINDOW = 60_000
"""How many milliseconds a sample of a peer's clock stays valid after the next sample arrives.

Clock drift is negligible over this period.
"""
_MAX_READINGS = 16
"""The maximum number of samples of a peer's clock to keep per connection."""
_JOIN_DELAY = 15_000
"""How many milliseconds a peer's `join` may have waited before this node receives it.

A web process accepts connections while the worker restarts, and holds their frames until then.
"""
_CHECK_INTERVAL = 5.0
"""The seconds between two checks for a clock difference that should be logged."""
_LOG_INTERVAL = 3_600.0
"""The minimum number of seconds between two warnings about a similar clock difference."""


class Clocks:
    """Tracks the clocks of responsive peers. Returned times are Unix time in milliseconds."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._config = context.config
        self._table = table
        self._alone_from = -inf
        """The monotonic time from which we trust our own clock even if no peer confirms it."""
        self._checked_at = -inf
        self._differed = False
        """Whether the clocks differed at the previous check."""
        self._logged_at: dict[tuple[bool, int], float] = {}
        """The monotonic time of the last warning of each severity (see `tick`)."""

    def expect_others(self) -> None:
        """Record that other members exist, so `confirmed_time` must not rely on our clock alone.

        This lasts for `lost_for` seconds after the latest call.
        """
        self._alone_from = self._context.now.monotonic + self._config.lost_for

    def observe(self, member: Member, timestamp: int | None, *, late: bool) -> None:
        """Update our estimate of a member's clock from a timestamp that it has just sent.

        Pass `late=True` for the `join` of an incoming connection (see `_JOIN_DELAY`).
        """
        self.expect_others()
        if timestamp is not None:
            now = round(self._context.now.monotonic * 1000)
            links = self._context.links.to(member.record.node_id)
            # This `join` may be older than frames that have arrived on another connection. It
            # would then look as if the peer's clock had been set back.
            if late and any(link.timing.clock_rechecked for link in links):
                return
            offsets = [_filtered(link.timing, timestamp, now) for link in links]
            member.clock = max(offsets, default=timestamp - now)
            for link in links:
                link.timing.clock_rechecked |= not late

    def _skews(self) -> list[int]:
        """Return by how many milliseconds each responsive peer is ahead of us, sorted."""
        return sorted(skew for skew, _ in self._peer_skews())

    def _peer_skews(self) -> Iterator[tuple[int, Member]]:
        now, wall = self._context.now
        ours = wall - round(now * 1000)
        for link in self._context.links.best():
            member = self._table.get(link.peer or "")
            if member is not None and member.responsive and member.clock is not None:
                yield member.clock - ours, member

    def _certain_skews(self) -> Iterator[tuple[int, Member]]:
        """Yield the differences from peers' clocks, except those that a late `join` can explain."""
        for skew, member in self._peer_skews():
            if not -_JOIN_DELAY < skew <= -_TOLERANCE or any(
                link.timing.clock_rechecked
                for link in self._context.links.to(member.record.node_id)
            ):
                yield skew, member

    def majority_time(self) -> int:
        """Return the median time of our clock and the responsive peers' clocks.

        With an even number of clocks, use the earlier of the middle two. Return our own time if it
        is within `_TOLERANCE` of the median.
        """
        skews = sorted([0, *self._skews()])
        skew = skews[(len(skews) - 1) // 2]
        return self._context.now.wall + (skew if abs(skew) > _TOLERANCE else 0)

    def confirmed_time(self) -> int:
        """Return the latest time that both our clock and the majority of clocks have reached.

        Returns 0 while this node is cut off from its cluster, for at most `lost_for` (see
        `expect_others`).
        """
        now, wall = self._context.now
        # We ignore the timestamps of legacy nodes that sign their heartbeats, because signing can
        # take seconds. A connection to such a node still shows that we aren't cut off.
        connected = self._skews() or any(member.responsive for member in self._legacy())
        return min(wall, self.majority_time()) if connected or now >= self._alone_from else 0

    def _legacy(self) -> Iterator[Member]:
        peers = (self._table.get(link.peer or "") for link in self._context.links.legacy())
        return (member for member in peers if member is not None and member.heartbeats)

    def peer_median(self) -> int:
        """Return the median of the peers' clocks, or our own time if we know none of them."""
        skews = self._skews()
        return self._context.now.wall + (skews[len(skews) // 2] if skews else 0)

    def is_skewed(self) -> bool:
        """Return True if our clock differs from most peers by more than `max_clock_skew`.

        This requires at least two peers, because a single peer's own clock may be the wrong one.
        """
        skews = [skew for skew, _ in self._certain_skews()]
        off = sum(abs(skew) > self._config.max_clock_skew * 1000 for skew in skews)
        return len(skews) >= 2 and 2 * off > len(skews)

    def tick(self) -> None:
        """Log a warning if our clock differs from the peers' clocks. Called once a second.

        The difference must appear in two consecutive checks, because a delayed frame looks like a
        slow clock. The warning is repeated once an hour. It is repeated sooner if this node starts
        to reject writes, or if the difference reaches another order of magnitude.
        """
        now = self._context.now.monotonic
        if now - self._checked_at < _CHECK_INTERVAL:
            return
        self._checked_at = now
        detail, differed = self._explain(), self._differed
        self._differed = bool(detail)
        if not (detail and differed):
            return
        severity = self.is_skewed(), len(str(abs(self.peer_median() - self._context.now.wall)))
        if now - self._logged_at.get(severity, -inf) >= _LOG_INTERVAL:
            self._logged_at[severity] = now
            self._context.notice(NoticeKind.CLOCK_DIFFERS, self._config.node_id, detail)

    def reasons(self) -> Iterator[str]:
        """Yield a health warning if our clock differs from the peers' clocks."""
        if detail := self._explain():
            yield Problem.CLOCK.reason(detail)

    def _explain(self) -> str:
        """Return the warning about our clock, or "" if it agrees with the peers' clocks."""
        sentences = [self._describe_difference()]
        if self.is_skewed():
            limit = describe_duration(self._config.max_clock_skew)
            sentences.append(
                "This node rejects writes while its clock differs from most peers' clocks by more"
                f" than {limit} (GOSSIP_MAX_CLOCK_SKEW)."
            )
        return " ".join(filter(None, sentences))

    def _describe_difference(self) -> str:
        peers = sorted(self._certain_skews(), key=lambda peer: peer[0])
        if not peers:
            return ""
        skew, member = peers[len(peers) // 2]
        if abs(skew) < _TOLERANCE:
            return ""
        direction = "behind" if skew > 0 else "ahead of"
        start = f"This node's clock is {describe_duration(abs(skew) / 1000)} {direction}"
        # Blame our own clock only if several peers contradict it, and none confirms it.
        if len(peers) > 1 and (peers[0][0] >= _TOLERANCE or peers[-1][0] <= -_TOLERANCE):
            return f"{start} its peers' clocks. Check NTP on this machine."
        return f"{start} the clock of its peer {member.record.called}. Check NTP on both machines."


def _filtered(timing: LinkTiming, sent: int, now: int) -> int:
    """Record a clock reading, and return the best estimate of the peer's clock offset.

    `sent` is the peer's wall time, and `now` is our monotonic time, both in milliseconds.
    """
    kept, new = timing.clocks, ClockReading(sent, sent - now)
    if kept:
        kept[-1].followed_at = now
        if sent < kept[-1].sent:
            kept.clear()
    while kept and (kept[-1].offset <= new.offset or len(kept) >= _MAX_READINGS):
        kept.pop()
    kept.append(new)
    # Discard expired samples of the peer's clock. Samples don't expire while the connection is
    # saturated, because the new ones arrive late and are less accurate.
    while now - max(kept[0].followed_at, timing.waited_at * 1000) >= _WINDOW:
        kept.popleft()
    return kept[0].offset
