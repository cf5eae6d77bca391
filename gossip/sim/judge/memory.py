"""What one node must remember of one key, and what a fault lets it forget."""

from math import inf

from gossip.sim.judge.writes import Knowledge, TrackedWrite


class Memory:
    """What one node must know about one key, and when it learned each part."""

    def __init__(self) -> None:
        self.now = Knowledge()
        self.shown: TrackedWrite | None = None
        """The write whose value the latest read returned."""
        self.damaged = False
        """Whether the key's row was corrupted, and the node hasn't answered for the key since."""
        self.inherited = False
        """Whether the node is expected to know the key only because it claimed to have
        caught up.
        """
        self.dropped_at = self.evicted_at = -inf
        """When the node last dropped a tombstone of the key, and when it evicted the hash."""
        self._gains: list[tuple[float, bool, Knowledge]] = []

    def gain(self, at: float, knowledge: Knowledge, *, durable: bool = False) -> None:
        """Add knowledge. Pass `durable` if the node has claimed that the write is on its disk."""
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
        """Record that the node discarded a tombstone, which superseded all writes that it knew."""
        self.dropped_at = at
        self.gain(at, Knowledge(old=self.now.known | self.now.followed))

    def evict(self, at: float) -> None:
        """Record that the node evicted the tombstone's hash. Only `Knowledge.old` is kept."""
        self._gains = [(when, kept, Knowledge(old=part.old)) for when, kept, part in self._gains]
        self.now, self.shown, self.evicted_at = Knowledge(old=self.now.old), None, at

    def forget(self, since: float, *, durable: bool) -> None:
        """Forget what the node learned from `since` on. Durable parts stay unless `durable`."""
        kept = [gain for gain in self._gains if gain[0] < since or (gain[1] and not durable)]
        self._gains, self.now, self.shown = kept, Knowledge(), None
        for _, _, part in kept:
            self.now = self.now.plus(part)
