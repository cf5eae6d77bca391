"""Connects two real node cores in memory, and delivers their frames in order without loss."""

from collections.abc import Iterable

from gossip.core.machine.effects import Effect
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject, sent
from tests.support.core.frames import Frame, pushed_in

LINK = 1


class Pair:
    """Two connected nodes that start with the same entries. `theirs` opened the connection."""

    def __init__(self, *common: Entry, **theirs: object) -> None:
        """Give both nodes the `common` entries. Keyword arguments configure the second node."""
        self.ours = Subject()
        self.theirs = Subject(node_id="0xpeer", seed=2, **theirs)
        self.frames: list[Frame] = []
        """All frames since the start or the last `differ`."""
        for node in (self.ours, self.theirs):
            node.hold(*common)
        self.ours.accept(LINK)
        self.deliver(self.theirs.reach(LINK, "ws://me.example:3001/ws"), self.theirs)

    def deliver(self, effects: Iterable[Effect], sender: Subject) -> None:
        """Deliver the frames in `effects`, and then all the replies, until none are left."""
        waiting = [(sender, frame) for frame in sent(effects, LINK)]
        while waiting:
            source, frame = waiting.pop(0)
            self.frames.append(frame)
            receiver = self.theirs if source is self.ours else self.ours
            waiting += [(receiver, answer) for answer in sent(receiver.receive(LINK, frame), LINK)]

    def differ(self, ours: Iterable[Entry], theirs: Iterable[Entry]) -> None:
        """Give each node entries that the other doesn't have, as if the pushes had been lost."""
        self.ours.hold(*ours)
        self.theirs.hold(*theirs)
        self.frames.clear()

    def round(self, *nodes: Subject) -> None:
        """Run one gossip round on each of these nodes in turn, by default on both."""
        for node in nodes or (self.ours, self.theirs):
            self.deliver(node.wait(5.0), node)

    @property
    def equal(self) -> bool:
        """Whether both nodes have the same entries."""
        return list(self.ours.node.entries()) == list(self.theirs.node.entries())

    @property
    def travelled(self) -> list[tuple[str, int]]:
        """Key and version of every entry that was sent."""
        return [
            (entry["key"], entry["version"])
            for frame in self.frames
            for entry in pushed_in(frame) or frame["data"].get("entries", [])
        ]
