"""Query deadlines: when the sender of a query stops waiting, by the clock of this node.

Theory of operation. A query says when it was sent, by the sender's clock, and how long the sender
waits. The receiver subtracts the time that it was under way. To drop a query that is still wanted
is worse than to start on one that is not, so every estimate errs towards a later deadline.

A reading of a peer's clock is behind by the time that its frame took, which is long exactly when a
query is late. `members.clock_skew` filters that delay out of `Member.clock`.

There is one exception. If the sender's virtual machine is paused, its clock may fall behind while
the receivers still use their earlier readings of it. Its queries can then expire early, for up to a
minute.
"""

from collections import deque

from gossip.core.context import Context
from gossip.core.members.member import Member
from gossip.core.wire.messages import PostItem

_OWN_READINGS = 600
"""After our clock is set back, we go on stamping queries by its old time for so many ticks. By then
every peer has read our new time from a round, and has forgotten the old one."""


class Deadlines:
    """Stamps our queries, and reads those of others. Times are milliseconds.

    A reading is the offset of a wall clock to our monotonic one, as in `Member.clock`.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._own: deque[int] = deque(maxlen=_OWN_READINGS)

    def tick(self) -> None:
        """Keep a reading of our clock. Called once a second."""
        self._own.append(self._context.now.wall - self._monotonic)

    def stamp(self) -> int:
        """Return `PostItem.sent` for a query of ours."""
        readings = (self._monotonic + each for each in self._own)
        return max([self._context.now.wall, *readings])

    def of(self, query: PostItem, sender: Member, age: float) -> int | None:
        """Return the deadline by our wall clock; None if the sender named none.

        `age`: seconds that its frame was under way at least, by the clocks of most members.
        """
        if not query.timeout:
            return None
        wall = self._context.now.wall
        if sender.clock is not None:
            under_way = self._monotonic + sender.clock - query.sent
        else:
            # We have no reading of its clock, so two other estimates must agree.
            under_way = min(round(age * 1000), wall - query.sent)
        return wall + query.timeout - min(max(0, under_way), query.timeout)

    @property
    def _monotonic(self) -> int:
        return round(self._context.now.monotonic * 1000)
