"""Tracks the order of the writes to one key, and when each of them may expire.

A set of writes is stored as an integer with one bit per write, because a long history needs a set
for every write and every read.

With correct clocks, a write must win against every write that was acknowledged more than about a
second earlier. Wrong clocks relax that rule in two ways.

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
    """The writes to one key that a node has seen, and which of them are outdated.

    Each field is a set of writes, stored as an integer with one bit per write.
    """

    known: int = 0
    """The writes that the node has returned or acknowledged, or must have received from peers."""
    followed: int = 0
    """The writes that the node must treat as outdated, because it knows a later write."""
    replaced: int = 0
    """The writes whose values the node returned earlier, and has since overwritten or removed."""
    old: int = 0
    """The writes that were deleted by a tombstone that the node has since garbage collected.

    If the node accepts one of these values again, the checker expects a warning in the log.
    """

    def plus(self, other: Knowledge) -> Knowledge:
        return Knowledge(*(mine | theirs for mine, theirs in zip(self, other, strict=True)))

    def shared(self, other: Knowledge) -> Knowledge:
        return Knowledge(*(mine & theirs for mine, theirs in zip(self, other, strict=True)))


class TrackedWrite:
    """One write with its outcome."""

    def __init__(
        self, invoked: WriteInvoked, completed: WriteCompleted | None, bit: int, faults: Faults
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
        self.acknowledged = inf
        """When the node acknowledged the write, or infinity if the write may have had no effect."""
        if completed is not None and not self.refused:
            self.acknowledged = completed.at
        self.made_by = self.acknowledged
        """An upper bound on when the write was stored, used to work out when its TTL must end."""
        span = invoked.node, invoked.at, invoked.at if completed is None else completed.at
        own, most = faults.ahead(*span), faults.most_ahead(*span)
        self.slow = min(0.0, max(own[0], most[0]))
        """How far a slow clock may have backdated this write, in seconds (zero or negative).

        For example, -30 means that the timestamp may be 30 seconds too early. The value is 0 if the
        writer could correct its slow clock from the majority of the cluster's clocks.
        """
        self.fast = max(0.0, own[1], most[1])
        """How many seconds the write's timestamp may be in the future, because the writer's clock
        or the majority of clocks was fast.
        """

    def __str__(self) -> str:
        invoked = self.invoked
        what = "the delete" if invoked.value is None else f"{invoked.value!r:.30}"
        ttl = "" if invoked.ttl is None else f", ttl {invoked.ttl:g}"
        return f"{what} ({invoked.node} at {invoked.at:.3f} s{ttl})"

    @property
    def knowledge(self) -> Knowledge:
        """The `Knowledge` that a node gains by seeing this write.

        It consists of the write itself and the earlier writes that it makes outdated.
        """
        return Knowledge(self.bit, self.follows)

    def may_be_gone(self, at: float, ahead: float) -> bool:
        """Return whether this write is a delete, or may have expired by the time `at`.

        `ahead` is the number of seconds by which the reader's clock is fast.
        """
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
        """Add a write, and store the earlier writes that it must supersede in `write.follows`.

        `knowledge` contains the writes that the writing node had already seen. With correct clocks,
        the write also supersedes those that any node acknowledged over `slack` seconds earlier.
        """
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
        """Yield the writes in the bit set `bits`, except those that were rejected."""
        return (write for write in self.all if write.bit & bits and not write.refused)

    def gone(self, followed: int, at: float, ahead: float) -> list[TrackedWrite]:
        """Return the writes that could explain why the key is missing at the time `at`.

        These are deletes, and writes whose TTL may have ended. `followed` is a bit set of writes to
        skip, usually because a later write has superseded them.
        """
        return [write for write in self.among(~followed) if write.may_be_gone(at, ahead)]
