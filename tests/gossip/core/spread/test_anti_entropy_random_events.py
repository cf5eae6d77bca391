"""Anti-entropy makes two nodes converge, whatever events interrupt its long-running tasks.

The time slices are so small that each task needs many of them. Between slices, frames are lost or
duplicated, links block, unsolicited responses arrive, and new entries appear.
"""

from collections import deque
from random import Random
from typing import Any

import msgspec
import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect, ScheduleResume, Send
from gossip.core.machine.events import (
    FrameReceived,
    LinkBlocked,
    LinkId,
    LinkOpened,
    LinkWritable,
    Restored,
    Resumed,
    TimerFired,
)
from gossip.core.replica import state
from gossip.core.replica.digests import PARTS
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject
from tests.support.core.frames import (
    WALL,
    Frame,
    exchange,
    packed,
    parts,
    record,
    root,
    row,
    rows,
    wire,
)

pytestmark = pytest.mark.slow

LINK = LinkId(1)
STEPS = 1_500
NAMES = "0xone", "0xtwo"


class Side:
    """One of the two nodes, with its incoming frames. `owed` is true if it awaits `Resumed`."""

    def __init__(self, name: str, seed: int) -> None:
        limits = Limits(slice_entries=3)
        self.name = name
        self.subject = Subject(node_id=name, seed=seed, limits=limits, pull_timeout=3.0)
        self.incoming: deque[bytes] = deque()
        self.owed = False
        self.other: Side

    def step(self, event: Any) -> None:
        """Pass an event to the node, and queue the frames that it sends for the other node."""
        if isinstance(event, Resumed):
            self.owed = False
        self.carry_out(self.subject.step(event))

    def carry_out(self, effects: list[Effect]) -> None:
        for effect in effects:
            if isinstance(effect, Send):
                self.other.incoming.append(effect.frame)
            elif isinstance(effect, ScheduleResume):
                self.owed = True

    def fire(self) -> None:
        """Let time pass until the next timer, and fire it."""
        timer = min(self.subject.timers.values(), key=lambda timer: timer.at)
        del self.subject.timers[timer.timer]
        self.subject.monotonic = max(self.subject.monotonic, timer.at)
        self.step(TimerFired(timer.timer, timer.generation))


class Chaos:
    """Subjects two connected nodes to random events."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.sides = one, two = Side(NAMES[0], 1), Side(NAMES[1], 2)
        one.other, two.other = two, one
        self.version = 0
        for side in self.sides:
            self.appear(side, 30)
        one.step(LinkOpened(LINK))
        two.step(LinkOpened(LINK, "ws://0xone.example:3001/ws"))
        self.deliver()

    def appear(self, side: Side, most: int) -> None:
        """Add random entries to one node without pushing them, as if the pushes had been lost."""
        rng = self.rng
        entries = []
        for _ in range(rng.randint(1, most)):
            self.version += 1
            value = None if rng.random() < 0.2 else b"%d" % self.version
            entries.append(Entry(f"key {rng.randrange(60)}", self.version, value))
        side.step(Restored(tuple(entries)))

    def disturb(self) -> None:
        """Apply one random event to one of the nodes."""
        rng = self.rng
        side = rng.choice(self.sides)
        match rng.randrange(12):
            case 0 | 1 | 2 | 3 | 4 if side.incoming and not side.owed:
                frame = side.incoming.popleft()
                if rng.random() < 0.1:
                    side.incoming.append(frame)
                if rng.random() < 0.95:
                    side.step(FrameReceived(LINK, frame))
            case 5 | 6 | 7 | 8 if side.owed:
                side.step(Resumed())
            case 9 if not side.owed or rng.random() < 0.2:
                side.fire()
            case 10:
                side.step(rng.choice([LinkBlocked, LinkWritable])(LINK))
            case 11 if rng.random() < 0.3:
                self.appear(side, 3)
            case 11 if not side.owed:
                side.step(FrameReceived(LINK, self.made_up(side.other.name)))

    def made_up(self, sender: str) -> bytes:
        """Return a random exchange that is unrelated to anything that the node has requested."""
        rng = self.rng
        noise = [rng.choice([0, rng.getrandbits(64)]) for _ in range(rng.choice([1, PARTS, PARTS]))]
        some = parts(*rng.choices(range(PARTS), k=9))
        held = packed(rng.getrandbits(64) for _ in range(3))
        place = packed([rng.getrandbits(64)])
        said = root(rng.choice([0, 5, 40, 10_000]), rng.getrandbits(60))
        entry = wire(Entry(f"key {rng.randrange(60)}", rng.randint(1, 9), b"0"))
        frames: list[Frame] = [
            exchange(sender, "root", root=said, answer=rng.random() < 0.5),
            exchange(sender, "sketch-req"),
            exchange(sender, "sketch", cells=packed(noise), root=said),
            exchange(sender, "page-req", ranges=some, held=held, start=place),
            exchange(sender, "page", entries=[entry], next=place),
            exchange(sender, "page", entries=[entry]),
            self.news(),
            self.news(),
        ]
        for frame in frames:
            if rng.random() < 0.3:
                frame["data"]["set"] = "members"
        return msgspec.json.encode(rng.choice(frames))

    def news(self) -> Frame:
        """Return a frame with a random membership entry, which the other node may not have."""
        rng = self.rng
        said = record(f"member {rng.randrange(20)}", incarnation=WALL + rng.randrange(4))
        said = msgspec.structs.replace(said, gossip_endpoint=None, api_endpoint=None)
        verdict = rng.randrange(3)
        return rows(row(said, verdict, WALL + 10**9 + rng.randrange(3) if verdict else None))

    def calm_down(self) -> None:
        """Stop the disturbances, and run enough gossip rounds for the nodes to converge."""
        for side in self.sides:
            side.step(LinkWritable(LINK))
        for _ in range(400):
            self.deliver()
            for side in self.sides:
                side.fire()
        self.deliver()

    def deliver(self) -> None:
        """Deliver frames and let the nodes work until neither has anything left to send."""
        while any(side.owed or side.incoming for side in self.sides):
            for side in self.sides:
                if side.owed:
                    side.step(Resumed())
                elif side.incoming:
                    side.step(FrameReceived(LINK, side.incoming.popleft()))

    @property
    def equal(self) -> bool:
        nodes = [side.subject.node for side in self.sides]
        one, two = ([*node.entries(), *node._table.broadcaster.state.entries()] for node in nodes)
        return one == two


@pytest.mark.parametrize("seed", range(4))
def test_nodes_converge_despite_random_events_during_anti_entropy(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(state, "_MAX_UNHASHED_BYTES", 600)
    chaos = Chaos(seed)
    for _ in range(STEPS):
        chaos.disturb()
    chaos.calm_down()
    assert chaos.equal
