"""What one node must remember of one key, and what a fault lets it forget."""

from math import inf

from gossip.sim.judge.writes import Knowledge, TrackedWrite


class Memory:
    """The knowledge of a node about a key, with the time at which it gained each part."""

    def __init__(self) -> None:
        self.now = Knowledge()
        self.shown: TrackedWrite | None = None
        """The value that the latest read gave."""
        self.damaged = False
        """Its row was damaged, and the node has not answered for the key since."""
        self.inherited = False
        """The node knows the key only because it said that it had caught up."""
        self.dropped_at = self.evicted_at = -inf
        """When the node last dropped a tombstone of the key, and when it evicted the hash."""
        self._gains: list[tuple[float, bool, Knowledge]] = []

    def gain(self, at: float, knowledge: Knowledge, *, durable: bool = False) -> None:
        """Add knowledge. `durable`: the node has promised that it is on its disk."""
        grown = self.now.plus(knowledge)
        if durable or grown != self.now:
            self._gains.append((at, durable, knowledge))
            self.now = grown

    def as_of(self, at: float) -> Knowledge:
        """Return what the node knew at this time and has not forgotten since."""
        knowledge = Knowledge()
        for gained, _, part in self._gains:
            if gained <= at:
                knowledge = knowledge.plus(part)
        return knowledge

    def drop(self, at: float) -> None:
        """Note that the node has dropped a tombstone, which had beaten all that it knows."""
        self.dropped_at = at
        self.gain(at, Knowledge(old=self.now.known | self.now.followed))

    def evict(self, at: float) -> None:
        """Note that the node has evicted the key's hash. We only remember which writes were old."""
        self._gains = [(when, kept, Knowledge(old=part.old)) for when, kept, part in self._gains]
        self.now, self.shown, self.evicted_at = Knowledge(old=self.now.old), None, at

    def forget(self, since: float, *, durable: bool) -> None:
        """Drop what the node has gained since this time; the durable parts only if `durable`."""
        kept = [gain for gain in self._gains if gain[0] < since or (gain[1] and not durable)]
        self._gains, self.now, self.shown = kept, Knowledge(), None
        for _, _, part in kept:
            self.now = self.now.plus(part)
