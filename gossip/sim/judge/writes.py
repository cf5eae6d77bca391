"""The writes of one key: which follow which, and when each may end or must have ended.

A set of writes is an integer with one bit for each, because a long history has a set for each write
and for each read.

With correct clocks, a write must win against every write that was acknowledged a while earlier.
Wrong clocks relax that rule in two ways:

A write from a slow clock may lose to an earlier write or delete, and its `ttl` may end early. This
is tolerated only if no majority of correct clocks was visible to the writer, which is always the
case in a cluster of two.

Once a key has been written with a fast clock, its version may be in the future. Later versions then
count up from that one, so in a partition the side that writes more often wins. A delete from a fast
clock can also win against the next write. For such a key, a write must win only against the writes
that its own node knew.
"""

from collections.abc import Iterator
from math import inf
from typing import NamedTuple

from gossip.sim.history import WriteCompleted, WriteInvoked
from gossip.sim.judge.faults import Faults


class Knowledge(NamedTuple):
    """What a node must remember of one key, as sets of writes."""

    known: int = 0
    """The writes that the node has shown or acknowledged."""
    followed: int = 0
    """The writes that are outdated for it, because it knows a write that was made after them."""
    replaced: int = 0
    """The writes that it has shown, and then stopped showing."""
    old: int = 0
    """The writes that a tombstone beat which the node has dropped. It can tell that they are
    old."""

    def plus(self, other: "Knowledge") -> "Knowledge":
        return Knowledge(*(mine | theirs for mine, theirs in zip(self, other, strict=True)))

    def shared(self, other: "Knowledge") -> "Knowledge":
        return Knowledge(*(mine & theirs for mine, theirs in zip(self, other, strict=True)))


class TrackedWrite:
    """One write with its outcome."""

    def __init__(
        self,
        invoked: WriteInvoked,
        completed: WriteCompleted | None,
        bit: int,
        faults: Faults,
        *,
        may_skip: bool,
    ) -> None:
        self.invoked = invoked
        self.bit = bit
        self.follows = 0
        not_found = completed is not None and completed.not_found
        self.refused = (completed is not None and completed.refused is not None) or (
            not_found and invoked.conditional
        )
        """Whether the response means that nothing was written. That includes a conditional delete
        that found no value."""
        self.excused = not_found and (invoked.conditional or may_skip)
        """Whether this is a delete of a missing key that doesn't have to write a tombstone."""
        self.acknowledged = inf
        """The time of the acknowledgement, if the write must have taken effect."""
        if completed is not None and not (self.refused or self.excused):
            self.acknowledged = completed.at
        self.made_by = self.acknowledged
        """The node made the entry between `invoked.at` and this time."""
        span = invoked.node, invoked.at, invoked.at if completed is None else completed.at
        own, most = faults.ahead(*span), faults.most_ahead(*span)
        self.slow = min(0.0, max(own[0], most[0]))
        """Seconds by which its timestamp may be too early, if the writer's clock was slow and no
        majority of right clocks corrected it."""
        self.fast = max(0.0, own[1], most[1])
        """Seconds by which its timestamp may be too late, if the writer's or most clocks were
        fast."""

    def __str__(self) -> str:
        invoked = self.invoked
        what = "the delete" if invoked.value is None else f"{invoked.value!r:.30}"
        ttl = "" if invoked.ttl is None else f", ttl {invoked.ttl:g}"
        return f"{what} ({invoked.node} at {invoked.at:.3f} s{ttl})"

    @property
    def knowledge(self) -> Knowledge:
        """What a node knows if it knows this write."""
        return Knowledge(self.bit, self.follows)

    def may_be_gone(self, at: float, ahead: float) -> bool:
        """Return whether this write explains an absent key, for a clock that is so far ahead."""
        invoked = self.invoked
        if invoked.ttl is None:
            return invoked.value is None
        return max(at, at + ahead - self.slow) >= invoked.at + invoked.ttl


class KeyWrites:
    """The writes of one key that clients have sent so far."""

    def __init__(self) -> None:
        self.all: list[TrackedWrite] = []
        self.by_value: dict[bytes, TrackedWrite] = {}
        self.from_the_future = False

    def add(self, write: TrackedWrite, knowledge: Knowledge, slack: float) -> None:
        """Add a write whose node had this knowledge."""
        write.follows = knowledge.known | knowledge.followed
        if not self.from_the_future and not write.slow:
            for earlier in self.all:
                if earlier.acknowledged < write.invoked.at - slack:
                    write.follows |= earlier.bit | earlier.follows
        self.from_the_future |= write.fast > 0 and not write.refused
        self.all.append(write)
        if write.invoked.value is not None:
            self.by_value[write.invoked.value] = write

    def among(self, bits: int) -> Iterator[TrackedWrite]:
        """Yield the writes of this set that were not refused."""
        return (write for write in self.all if write.bit & bits and not write.refused)

    def gone(self, followed: int, at: float, ahead: float) -> list[TrackedWrite]:
        """Return the writes outside `followed` that explain an absent key."""
        return [write for write in self.among(~followed) if write.may_be_gone(at, ahead)]
