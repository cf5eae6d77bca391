"""Calculates when the sender of a query stops waiting for replies, on this node's clock.

A query contains its send time on the sender's clock, and a timeout. The receiver subtracts the time
in transit from that timeout. Dropping a query that is still wanted is worse than answering one that
has expired, so every estimate errs towards a later deadline.

A sample of a peer's clock is behind by the transit time of its frame, and that time is long in
exactly the situations in which queries are late. `roster.clock_skew` therefore filters this delay
out of `Member.clock`.

A deadline can still be too early. If the sender's virtual machine is paused, its clock may fall
behind while receivers still use their earlier samples of that clock. Its queries can then expire
early, for up to a minute.
"""

from collections import deque

from gossip.core.machine.context import Context
from gossip.core.roster.member import Member
from gossip.core.wire.messages import PostItem

_OWN_READINGS = 600
"""How many samples of our own clock to keep. One is taken each second.

If our clock is set back, we use these samples to keep timestamping queries by the old clock for ten
minutes. By then, the peers should have learned our new time from a gossip round.
"""


class Deadlines:
    """Provides the send time of outgoing queries, and the deadline of incoming ones.

    All times are in milliseconds. As in `Member.clock`, a clock sample is stored as the offset
    between a wall clock and our monotonic clock.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._own: deque[int] = deque(maxlen=_OWN_READINGS)

    def tick(self) -> None:
        """Record a sample of our own wall clock. Called once a second."""
        self._own.append(self._context.now.wall - self._monotonic)

    def stamp(self) -> int:
        """Return the send time for an outgoing query, as Unix time in milliseconds.

        This is normally the current time. If our clock was set back in the last ten minutes, use
        the time that it would have shown without the change. Peers may still be using our old clock
        offset, and would otherwise think that the query has already expired.
        """
        readings = (self._monotonic + each for each in self._own)
        return max([self._context.now.wall, *readings])

    def of(self, query: PostItem, sender: Member, age: float) -> int | None:
        """Return a query's deadline on our wall clock, or None if the query has no timeout.

        `age` is a low estimate of how many seconds the query spent in transit. It is measured with
        the time that most nodes agree on.
        """
        if not query.timeout:
            return None
        wall = self._context.now.wall
        if sender.clock is not None:
            under_way = self._monotonic + sender.clock - query.sent
        else:
            # We have no sample of the sender's clock, so estimate the time in transit in two ways:
            # with the time that most nodes agree on (`age`), and with our own clock. Use the
            # smaller result, so that the query doesn't expire early if one of them is wrong.
            under_way = min(round(age * 1000), wall - query.sent)
        return wall + query.timeout - min(max(0, under_way), query.timeout)

    @property
    def _monotonic(self) -> int:
        return round(self._context.now.monotonic * 1000)
