"""Generates random fault scenarios for the consistency checker.

Each scenario has a *storm*, in which a few kinds of faults overlap at random. It also has one
*story*, which is a scripted sequence of faults that would rarely happen by chance. Clients read,
watch and write on all nodes throughout. The seed also chooses the settings of the nodes, as
`varied_settings` describes.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from random import Random
from typing import Any

from gossip.core.limits import Limits
from gossip.sim.cluster import name_of
from gossip.sim.conditions import Conditions
from gossip.sim.host import EPOCH
from gossip.sim.judge.agreement import repair_delay
from gossip.sim.scenario import (
    AskForCopies,
    BackUp,
    Batch,
    Clear,
    Damage,
    Establish,
    FailDisk,
    Fill,
    Heal,
    Kill,
    Load,
    Operation,
    Partition,
    Replace,
    Restart,
    Restore,
    Run,
    Scenario,
    SetClock,
    SetConditions,
    SetKey,
    Stall,
    Start,
    Stop,
    Write,
)
from tests.simulation.varied_settings import choose_settings

SIZES = (1, 2, 3, 5, 3, 2, 3, 5, 2, 12, 3, 1, 2, 3, 5, 3, 2, 3, 5, 2, 5, 3)
"""The cluster sizes that seeds cycle through. Twelve is rare because it takes ten times as long."""
PROFILE_TURNS = ("default", "specification", "random", "mixed", "default", "extreme", "mixed")
"""The settings profiles that seeds cycle through. `extreme` takes about three times as long."""
HOUR = 3_600_000
DAY = 24 * HOUR
STEPS = (
    *(sign * step for sign in (1, -1) for step in (15_000, 180_000, 6 * HOUR, 2 * DAY, 365 * DAY)),
    1_000 - EPOCH,
)
"""The clock errors to choose from, in milliseconds. The last one sets the clock back to 1970."""
STORM = 120.0
CALM = 60.0
"""Seconds from the last fault until all nodes must agree, if they have default settings."""
GRACE = 90.0
SHORT_GRACE = 15.0
"""A tombstone grace period, in seconds, that is shorter than many of the random faults."""
HASHES = (0, 3, 20, Limits().tombstone_hashes, Limits().tombstone_hashes)
QUOTA = 150_000
BAD_LINES = (
    Conditions(loss=0.2, resend=0.2),
    Conditions(loss=0.3, duplication=0.05, reordering=0.2),
    Conditions(latency=0.05, bandwidth=16_000),
)

Timed = Iterator[tuple[float, Operation]]
Story = Callable[[Random, list[str]], Iterator[Operation]]


def troubles(
    seed: int,
    *,
    faults: Sequence[str] = (),
    story: Story | None = None,
    profile: str | None = None,
) -> Scenario:
    """Return the scenario for this seed.

    The seed chooses the faults, the story and the settings profile, unless they are given. The
    lengths of `SIZES`, `STORIES` and `PROFILE_TURNS` have no common divisor, so every combination
    occurs.
    """
    rng = Random(f"troubles {seed}")
    names = [name_of(index) for index in range(SIZES[seed % len(SIZES)])]
    story = story or STORIES[seed % len(STORIES)]
    faults = faults or [*rng.choice([(), ("clock",), ("clocks",)]), *rng.sample(sorted(FAULTS), 3)]
    settings = dict(SETTINGS.get(story, {}))
    if rng.random() < 0.3:
        settings["found_after_is_set"] = True
    if story in FORGETFUL or (story is nothing and rng.random() < 0.7):
        settings |= _forgetful(rng, GRACE if story in FORGETFUL else SHORT_GRACE)
    if "clocks" in faults:
        faults = [fault for fault in faults if fault != "clock"]
    storm, story_part = _storm(rng, names, faults), story(rng, names)
    parts: list[Iterable[Operation]] = [storm, story_part]
    if story in FORGETFUL and rng.random() < 0.5:
        # Run the story first, so that the random faults hit nodes that have already replaced their
        # tombstones with hashes.
        parts = [story_part, [Run(10.0), Load(1.0)], storm]
    configure = choose_settings(profile or PROFILE_TURNS[seed % len(PROFILE_TURNS)], seed, names)
    delay = max((repair_delay(each.config) for each in configure), default=0.0)
    operations = (
        *configure,
        *(map(SetKey, names) if story is wrong_key else ()),
        *([AskForCopies()] if rng.random() < 0.3 else ()),
        *([Establish()] if rng.random() < 0.6 else ()),
        *(Start((name,), rng.choice([0.0, 0.05, 2.0])) for name in rng.sample(names, len(names))),
        Load(1.0),
        Run(rng.choice([5.0, 35.0])),
        *chain(*parts),
        Run(10.0),
        Load(0.0),
        Run(CALM + delay),
    )
    return Scenario(
        seed=seed,
        size=len(names),
        settings=settings,
        bootstraps=1 if story is blackout else min(len(names), 2),
        judged=True,
        operations=operations,
    )


def _forgetful(rng: Random, grace: float) -> dict[str, Any]:
    """Return settings with which nodes drop most tombstones, and may evict their hashes."""
    limits = Limits(tombstones=4, tombstone_hashes=rng.choice(HASHES))
    return {"tombstone_grace": grace, "tombstone_look": 10.0, "limits": limits}


# The storm


def _storm(rng: Random, names: list[str], faults: Sequence[str]) -> Iterator[Operation]:
    now = 0.0
    timed = [each for fault in dict.fromkeys(faults) for each in FAULTS[fault](rng, names)]
    if not {"crash", "wipe", "damage", "backup"}.isdisjoint(faults):
        timed += _ends(rng, names, faults)
    for time, operation in sorted(timed, key=lambda each: each[0]):
        yield Run(round(time - now, 3))
        yield operation
        now = time
    yield Run(round(STORM - now, 3))


def _spans(rng: Random, apart: float, longest: float) -> Iterator[tuple[float, float]]:
    """Yield the start and end of non-overlapping periods, `apart` seconds apart on average."""
    end = 0.0
    while (begin := round(end + rng.expovariate(1 / apart) + 0.01, 3)) < STORM - 10:
        end = round(min(begin + rng.uniform(7, longest), STORM), 3)
        yield begin, end


def _clock(rng: Random, names: list[str]) -> Timed:
    return _clocks(rng, [rng.choice(names)])


def _clocks(rng: Random, names: list[str]) -> Timed:
    unsteady = rng.sample(names, rng.choice([min(2, len(names)), len(names)]))
    for name in unsteady:
        for begin, end in _spans(rng, 20 * len(unsteady) ** 0.5, 100):
            yield begin, SetClock(name, rng.choice(STEPS))
            yield end, SetClock(name, 0)


def _partitions(rng: Random, names: list[str]) -> Timed:
    for begin, end in _spans(rng, 35, 100) if len(names) > 1 else ():
        side = rng.sample(names, rng.randint(1, len(names) // 2))
        yield begin, Partition(tuple(side), reset=rng.random() < 0.5)
        yield end, Heal()


def _lines(rng: Random, _names: list[str]) -> Timed:
    for begin, end in _spans(rng, 50, 60):
        yield begin, SetConditions(rng.choice(BAD_LINES))
        yield end, SetConditions(Conditions())


def _disks(rng: Random, names: list[str]) -> Timed:
    for begin, end in _spans(rng, 25, 30):
        name = rng.choice(names)
        yield begin, FailDisk(name, failing=True, in_doubt=rng.random() < 0.5)
        yield end, FailDisk(name, failing=False)


def _stalls(rng: Random, names: list[str]) -> Timed:
    for begin, end in _spans(rng, 35, 70):
        yield begin, Stall(rng.choice(names), round(end - begin, 3))


def _ends(rng: Random, names: list[str], faults: Sequence[str]) -> Timed:
    """Stop or kill nodes and restart them, with the disk faults that `faults` includes."""
    for name in names:
        started = 0.0
        for begin, end in _spans(rng, 30 * len(names), 70):
            fault = rng.choice(faults)
            if fault == "backup":
                yield round(rng.uniform(started, begin - 0.005), 3), BackUp(name)
            yield begin, rng.choice([Stop(name), Kill(name), Kill(name, dark=True)])
            if fault == "backup":
                yield end, Restore(name)
            elif fault == "damage":
                yield end, Damage(name, rows=4)
            yield end, Restart(name, keep_disk=fault != "wipe")
            started = end


def _with_ends(_rng: Random, _names: list[str]) -> Timed:
    """Yield nothing. `_ends` schedules these faults together, because all of them stop a node."""
    yield from ()


FAULTS: dict[str, Callable[[Random, list[str]], Timed]] = {
    "clock": _clock,
    "clocks": _clocks,
    "partition": _partitions,
    "line": _lines,
    "disk": _disks,
    "stall": _stalls,
    **dict.fromkeys(("crash", "wipe", "damage", "backup"), _with_ends),
}


# Stories: scripted sequences of faults


def nothing(_rng: Random, _names: list[str]) -> Iterator[Operation]:
    """Add no scripted faults, so that the scenario has only the random ones."""
    yield from ()


def replacement(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Replace each node with an empty one, as soon as the previous replacement is ready."""
    yield Fill(rng.choice(names), keys=20, size=2_000)
    yield Run(45.0)
    first, *others = rng.sample(names, len(names))
    # Only the first node has this write when it is asked to stop.
    yield from (Partition((first,)), Write(first, "last words", b"1"), Run(0.05), Heal())
    yield from (Run(0.01), Replace(first))
    for name in others:
        yield Replace(name, orderly=rng.random() < 0.7)


def slow_newcomer(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Replace a node with an empty one, which has to download 400 kB at 128 kbit/s."""
    yield Fill(rng.choice(names), keys=20, size=20_000)
    yield Run(35.0)
    yield SetConditions(Conditions(latency=0.05, bandwidth=16_000))
    yield Replace(rng.choice(names), orderly=False, within=120.0)
    yield SetConditions(Conditions())


def blackout(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Retire the only bootstrap peer, cut all power, and restart the nodes in a partition."""
    yield Run(45.0)
    if len(names) > 2:
        yield from (Stop(names[0]), Run(10.0))
        names = names[1:]
    yield from (Kill(name, dark=True) for name in names)
    yield from (Load(0.0), Run(rng.choice([20.0, 600.0, 7 * 86_400.0])), Load(1.0))
    yield Partition(tuple(rng.sample(names, len(names) // 2)))
    yield from map(Restart, names)
    yield from (Run(30.0), Heal())


def restart_of_all(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Stop all nodes at once. The first node to restart has lost its disk."""
    first, *others = rng.sample(names, len(names))
    yield Run(35.0)
    yield from map(rng.choice([Stop, Kill, partial(Kill, dark=True)]), names)
    yield from (Run(rng.choice([6.0, GRACE + 40])), Restart(first, keep_disk=False))
    yield Run(rng.choice([1.0, 15.0, 45.0, 80.0]))
    if rng.random() < 0.5:
        yield from (Kill(first), Restart(first), Run(5.0))
    for name in others:
        yield from (Restart(name), Run(rng.choice([0.0, 3.0])))


def wrong_key(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Replace one or two nodes with empty ones that have a wrong cluster key, then fix the key."""
    refused = rng.sample(names, min(rng.choice([1, 2]), len(names) - 1))
    yield Run(35.0)
    for name in refused:
        yield from (Stop(name), Run(6.0), SetKey(name, right=False))
        yield Restart(name, keep_disk=False)
    for right in (False, True):
        yield Run(rng.choice([5.0, 75.0]))
        for name in refused:
            yield from (Kill(name), SetKey(name, right), Restart(name))


def absence(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Make a node miss some deletes for longer than their tombstones are kept.

    The node is killed, paused, partitioned or restored from a backup. If it is partitioned, it may
    be the one that deletes the keys. When it returns, the first peer that it connects to may be an
    empty node.
    """
    away, *others = rng.sample(names, len(names))
    way = rng.choice(["off", "paused", "cut", "backup"])
    # Wait longer before deleting if the node is paused. Otherwise, it would still receive the
    # deletes that were sent before its connections closed.
    before, after = 40.0 if way == "paused" else 1.0, GRACE + 40
    yield from (Run(35.0), Fill(rng.choice(names), keys=15, size=10), Run(5.0))
    yield {
        "off": Kill(away),
        "paused": Stall(away, before + after),
        "cut": Partition((away,)),
        "backup": BackUp(away),
    }[way]
    deleting = [away] if way == "cut" and rng.random() < 0.6 else others or names
    yield from (Run(before), Clear(tuple(deleting)), Load(0.3), Run(after))
    if way == "backup":
        yield from (Kill(away), Restore(away))
    yield Heal()
    if len(others) > 1 and rng.random() < 0.5:
        empty = others[0]
        yield from (Kill(empty), Partition((away, empty)), Restart(empty, keep_disk=False))
    if way in ("off", "backup"):
        yield Restart(away)
    yield from (Run(20.0), Heal())


def lone_node(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Run one node alone for longer than the tombstone grace period, then bring the others back.

    Up to two of them return over a slow network, usually with empty disks, and may restart while
    they catch up.
    """
    lone, *others = rng.sample(names, len(names))
    yield from (Run(35.0), Fill(lone, keys=15, size=10), Run(5.0))
    yield from map(rng.choice([Stop, Kill]), others)
    yield from (Run(6.0), Clear((lone,)), Fill(lone, keys=10, size=10_000))
    yield from (Load(0.3), Run(GRACE + 40))
    yield SetConditions(Conditions(latency=0.05, bandwidth=16_000))
    for name in others[:2]:
        yield Restart(name, keep_disk=rng.random() < 0.3)
        for _ in range(rng.randrange(3)):
            yield from (Run(round(rng.uniform(0.5, 8), 3)), Kill(name), Restart(name))
    yield from (Run(20.0), SetConditions(Conditions()))
    yield from map(Restart, others[2:])


def full_disks(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Stop a node and wipe its disk. Its peers, whose disks may be failing, then lose power."""
    leaving, *others = rng.sample(names, len(names))
    failing = rng.choice([others, others, others[1:], []])
    yield Run(35.0)
    yield from (FailDisk(name, failing=True, in_doubt=rng.random() < 0.5) for name in failing)
    yield from (Fill(leaving, keys=5, size=10), Run(rng.choice([0.002, 0.1, 6.0])))
    yield from (Stop(leaving), Run(rng.choice([0.05, 2.0])))
    yield from _power_failure(others, lost=[])
    yield from (Run(6.0), Restart(leaving, keep_disk=False))


def lost_disks(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Cut the power just after a batch that asks for n copies, and wipe n - 1 of the disks."""
    for number in range(2):
        writer, *others = rng.sample(names, len(names))
        copies = rng.randint(min(2, len(names)), min(len(names), 4))
        yield Run(35.0)
        for name in others[: rng.randrange(2)]:
            yield FailDisk(name, failing=True, in_doubt=rng.random() < 0.5)
        keys = tuple(f"precious/{number}/{each}" for each in range(3))
        yield Batch(writer, keys, "all" if copies == len(names) else copies)
        yield Run(rng.choice([0.0002, 0.02, 0.02, 0.1, 6.0]))
        yield from _power_failure(names, lost=[writer, *reversed(others)][: copies - 1])


def _power_failure(names: list[str], lost: list[str]) -> Iterator[Operation]:
    yield from (Kill(name, dark=True) for name in names)
    yield from (FailDisk(name, failing=False) for name in names)
    yield Run(1.0)
    yield from (Restart(name, keep_disk=name not in lost) for name in names)


def runaway(rng: Random, names: list[str]) -> Iterator[Operation]:
    """Fill the quota on several partitioned nodes, so that the merged data fits on none."""
    filled = rng.sample(names, min(len(names), 3))
    yield Run(20.0)
    yield from (Partition((name,)) for name in filled)
    for _ in range(3):
        yield from (Fill(name, keys=10, size=8_000) for name in filled)
        yield Run(1.0)
    yield from (Heal(), Load(0.3), Run(rng.choice([20.0, 190.0])))
    for _ in range(3):
        yield from (Clear(), Run(10.0))


STORIES: tuple[Story, ...] = (
    *(nothing, replacement, absence, wrong_key, blackout, lone_node, full_disks),
    *(nothing, runaway, absence, restart_of_all, slow_newcomer, lost_disks),
)
FORGETFUL = (absence, lone_node, restart_of_all)
SETTINGS: dict[Story, dict[str, Any]] = {
    runaway: {"max_state_bytes": QUOTA, "max_state_is_default": False},
}
