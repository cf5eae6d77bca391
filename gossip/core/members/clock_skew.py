"""Clock skew: compares our wall clock with those of the peers.

Theory of operation. Each peer's clock is kept as an offset to our monotonic one, so a step of our
wall clock changes nothing that we know of the others. No clock orders entries. Clocks stamp writes,
and decide when something may be dropped for good: that needs our clock and most others to agree.

A reading of a peer's clock is behind by the time that its frame took, and never ahead. So the
reading that was furthest ahead in the last minute counts, like the sample with the least delay in
NTP's clock filter (RFC 5905, section 10). A link keeps the order of its frames, so a time that is
earlier than the one before proves a step, and counts at once.

A node whose clock is slow stamps its writes with the majority's time instead. A node whose clock is
fast hides expiring keys from its own readers too early. It doesn't delete those keys, and it uses
the majority's time to check the conditions of writes.
"""

from collections.abc import Iterator
from math import inf

from gossip.core.context import Context
from gossip.core.health import Problem
from gossip.core.link_timing import ClockReading, LinkTiming
from gossip.core.members.member import Member
from gossip.core.members.member_list import MemberList

_TOLERANCE = 1_000
"""Milliseconds within which clocks count as equal."""
_WINDOW = 60_000
"""Milliseconds for which a reading still counts after the next one has come. Clocks hardly drift in
that time."""
_MOST_READINGS = 16
"""Readings kept for a link. Those of a minute fit, unless the peer sends its time more often."""


class Clocks:
    """The clocks of the responsive members. All times are milliseconds of wall time."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._config = context.config
        self._table = table
        self._alone_from = -inf
        """Monotonic seconds from which we trust our own clock, although no peer confirms it."""

    def expect_others(self) -> None:
        """Note that this node has a cluster, so that it doubts its clock while it is alone."""
        self._alone_from = self._context.now.monotonic + self._config.lost_for

    def observe(self, member: Member, timestamp: int | None) -> None:
        """Note the time that a member has just sent."""
        self.expect_others()
        if timestamp is not None:
            now = round(self._context.now.monotonic * 1000)
            links = self._context.links.to(member.record.node_id)
            offsets = [_filtered(link.timing, timestamp, now) for link in links]
            member.clock = max(offsets, default=timestamp - now)

    def _skews(self) -> list[int]:
        """Return by how many milliseconds each responsive peer is ahead of us, sorted."""
        now, wall = self._context.now
        ours = wall - round(now * 1000)
        peers = (self._table.get(link.peer or "") for link in self._context.links.best())
        clocks = (member.clock for member in peers if member is not None and member.responsive)
        return sorted(clock - ours for clock in clocks if clock is not None)

    def majority_time(self) -> int:
        """The time that more than half of the clocks have reached, ours included."""
        skews = sorted([0, *self._skews()])
        skew = skews[(len(skews) - 1) // 2]
        return self._context.now.wall + (skew if abs(skew) > _TOLERANCE else 0)

    def confirmed_time(self) -> int:
        """The time that both our clock and the majority have reached; 0 while we are cut off."""
        now, wall = self._context.now
        # Legacy signers report no clock, but a link to one shows that we are not cut off.
        connected = self._skews() or any(member.responsive for member in self._legacy())
        return min(wall, self.majority_time()) if connected or now >= self._alone_from else 0

    def _legacy(self) -> Iterator[Member]:
        peers = (self._table.get(link.peer or "") for link in self._context.links.legacy())
        return (member for member in peers if member is not None and member.heartbeats)

    def peer_median(self) -> int:
        """The median time of the peers; ours if we know none."""
        skews = self._skews()
        return self._context.now.wall + (skews[len(skews) // 2] if skews else 0)

    def is_skewed(self) -> bool:
        """Whether our clock is off by more than the allowed skew from most others.

        A single member proves nothing: its own clock may be wrong.
        """
        skews = self._skews()
        off = sum(abs(skew) > self._config.max_clock_skew * 1000 for skew in skews)
        return len(skews) >= 2 and 2 * off > len(skews)

    def reasons(self) -> list[str]:
        """The health reason about our clock, if any."""
        skew = self.peer_median() - self._context.now.wall
        if self.is_skewed():
            return [
                Problem.CLOCK.reason(
                    f"{-skew / 1000:+.1f} s off from most peers, local writes are refused"
                )
            ]
        if abs(skew) >= _TOLERANCE:
            return [Problem.CLOCK.reason(f"peers are {skew / 1000:+.1f} s from ours in the median")]
        return []


def _filtered(timing: LinkTiming, sent: int, now: int) -> int:
    """Add a reading to those of a link, and return the offset that counts. `now` is monotonic."""
    kept, new = timing.clocks, ClockReading(sent, sent - now)
    if kept:
        kept[-1].followed_at = now
        if sent < kept[-1].sent:
            kept.clear()
    while kept and (kept[-1].offset <= new.offset or len(kept) >= _MOST_READINGS):
        kept.pop()
    kept.append(new)
    # On a line that stays full all readings are late, so the one from before goes on counting.
    while now - max(kept[0].followed_at, timing.waited_at * 1000) >= _WINDOW:
        kept.popleft()
    return kept[0].offset
