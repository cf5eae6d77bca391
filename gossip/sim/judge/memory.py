"""Tracks which writes to a key a node has seen, and which of them a fault may have erased."""

from math import inf

from gossip.sim.judge.writes import Knowledge, TrackedWrite


class Memory:
    """The writes to one key that one node is expected to have seen, and when it saw them."""

    def __init__(self) -> None:
        self.now = Knowledge()
        self.shown: TrackedWrite | None = None
        """The write whose value the latest read returned."""
        self.damaged = False
        """Whether the key's row was corrupted. Reset by the next successful read or write."""
        self.inherited = False
        """Whether the node should have downloaded this key during its initial sync. This is reset
        once a response shows that the node has a write to the key.
        """
        self.dropped_at = self.evicted_at = -inf
        """When the node last replaced this key's tombstone with a hash (`dropped_at`), and when it
        last discarded such a hash as well (`evicted_at`).
        """
        self._gains: list[tuple[float, bool, Knowledge]] = []

    def gain(self, at: float, knowledge: Knowledge, *, durable: bool = False) -> None:
        """Record that the node saw the writes in `knowledge` at the time `at`.

        Pass `durable` if the node claimed that they are on its disk, so they must survive a crash.
        """
        grown = self.now.plus(knowledge)
        if durable or grown != self.now:
            self._gains.append((at, durable, knowledge))
            self.now = grown

    def as_of(self, at: float) -> Knowledge:
        """Return the writes that the node had seen by the time `at` and hasn't lost since."""
        knowledge = Knowledge()
        for gained, _, part in self._gains:
            if gained <= at:
                knowledge = knowledge.plus(part)
        return knowledge

    def drop(self, at: float) -> None:
        """Record that the node garbage collected the key's tombstone.

        All writes to the key that the node has seen so far now count as deleted (`Knowledge.old`).
        """
        self.dropped_at = at
        self.gain(at, Knowledge(old=self.now.known | self.now.followed))

    def evict(self, at: float) -> None:
        """Record that the node forgot this key's delete, by discarding the hash of its tombstone.

        The node may now accept a deleted value again, but must log a warning if it does. To check
        that, keep tracking which writes were deleted (`Knowledge.old`).
        """
        self._gains = [(when, kept, Knowledge(old=part.old)) for when, kept, part in self._gains]
        self.now, self.shown, self.evicted_at = Knowledge(old=self.now.old), None, at

    def forget(self, since: float, *, durable: bool) -> None:
        """Stop expecting the node to have the writes that it saw at or after the time `since`.

        With `durable=False`, as after a crash, writes that were confirmed to be on disk are still
        expected. With `durable=True`, as after restoring a backup, they are forgotten too.
        """
        kept = [gain for gain in self._gains if gain[0] < since or (gain[1] and not durable)]
        self._gains, self.now, self.shown = kept, Knowledge(), None
        for _, _, part in kept:
            self.now = self.now.plus(part)
