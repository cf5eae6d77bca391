"""Two real cores, and all frames between them in order and without loss."""

from collections.abc import Iterable

from gossip.core.effects import Effect
from gossip.core.replica.entries import Entry
from tests.support.core import Subject, sent
from tests.support.frames import Frame, pushed_in

LINK = 1


class Pair:
    """Two linked nodes with the same entries; `theirs` dialed `ours`."""

    def __init__(self, *common: Entry, **theirs: object) -> None:
        """`common` are the entries of both; `theirs` configures the second node."""
        self.ours = Subject()
        self.theirs = Subject(node_id="0xpeer", seed=2, **theirs)
        self.frames: list[Frame] = []
        """All frames since the start or the last `differ`."""
        for node in (self.ours, self.theirs):
            node.hold(*common)
        self.ours.accept(LINK)
        self.deliver(self.theirs.reach(LINK, "ws://me.example:3001/ws"), self.theirs)

    def deliver(self, effects: Iterable[Effect], sender: Subject) -> None:
        """Deliver these frames, and all frames that follow from them."""
        waiting = [(sender, frame) for frame in sent(effects, LINK)]
        while waiting:
            source, frame = waiting.pop(0)
            self.frames.append(frame)
            receiver = self.theirs if source is self.ours else self.ours
            waiting += [(receiver, answer) for answer in sent(receiver.receive(LINK, frame), LINK)]

    def differ(self, ours: Iterable[Entry], theirs: Iterable[Entry]) -> None:
        """Add entries to one node each, as if their pushes had been lost."""
        self.ours.hold(*ours)
        self.theirs.hold(*theirs)
        self.frames.clear()

    def round(self, *nodes: Subject) -> None:
        """Advance the clocks until these nodes begin a round; by default both, in turn."""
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
