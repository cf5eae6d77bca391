"""The plan of a soak test: all faults and their times, determined by the seed.

Two runs of the same plan still differ, because real processes have their own timing.
"""

from collections.abc import Iterator
from enum import Enum
from random import Random
from typing import NamedTuple

from tests.support.network.network_fault_proxy import Trouble

SPARED = (0, 1)
"""Indexes of the nodes that are never restarted, so that a memory leak has time to show."""
UNSTEADY = 5
"""Index of the node whose clock jumps forwards and backwards."""
STEPS = (-2 * 86_400, -180, 180, 2 * 86_400)
"""Possible offsets, in seconds, for the clock of the `UNSTEADY` node."""
LONGEST = 40.0
"""Maximum duration of a fault, in seconds.

This is more than the 30 seconds after which a silent connection is closed, and less than the 60
after which a suspected member becomes `lost`.
"""


class Wrong(Enum):
    """The kinds of fault that can affect a node's process."""

    KILL = "kill"
    """SIGKILL, then a restart with the same data directory."""
    WIPE = "wipe"
    """SIGKILL, then a restart with an empty data directory."""
    FLIP = "flipped bit"
    """SIGKILL, then a restart with one corrupted database row."""
    STOP = "stop"
    """SIGTERM, then a restart."""
    FREEZE = "freeze"
    """SIGSTOP, then SIGCONT."""
    FULL = "full disk"
    CLOCK = "wrong clock"


class Mishap(NamedTuple):
    """A planned fault of one process."""

    at: float
    """When the fault starts, in seconds from the start of the run."""
    wrong: Wrong
    seconds: float
    """How long the node stays down or frozen, or has a full disk or a wrong clock."""
    seed: int
    """Random seed for choosing the row to corrupt or the clock offset."""


class Disorder(NamedTuple):
    """A planned network fault, which affects some of the connections between nodes."""

    at: float
    trouble: Trouble
    seconds: float
    delay: float
    """Seconds by which the proxy delays each chunk of data, if the fault is `Trouble.DELAY`."""
    node: int | None
    """The node whose inbound connections are all affected; None for random connections."""
    share: float
    """The share of all open connections that is affected, if `node` is None."""
    seed: int
    """Determines which connections are affected."""


_MISHAPS = {
    Wrong.KILL: 3,
    Wrong.WIPE: 2,
    Wrong.FLIP: 2,
    Wrong.STOP: 2,
    Wrong.FREEZE: 4,
    Wrong.FULL: 2,
}
_SPARED_MISHAPS = {Wrong.FREEZE: 2, Wrong.FULL: 1}
_BETWEEN_MISHAPS = 35.0
"""Mean seconds between two faults of one node.

With eight nodes, one or two are faulty at any given time.
"""
_BETWEEN_DISORDERS = 5.0


def mishaps(seed: int, node: int, seconds: float) -> list[Mishap]:
    """Return the planned process faults for one node, in order. They never overlap."""
    rng = Random(f"mishaps {seed} {node}")
    weights = _SPARED_MISHAPS if node in SPARED else _MISHAPS
    if node == UNSTEADY:
        weights = weights | {Wrong.CLOCK: 20}
    return list(_mishaps(rng, weights, seconds))


def _mishaps(rng: Random, weights: dict[Wrong, int], end: float) -> Iterator[Mishap]:
    at = _BETWEEN_MISHAPS * rng.uniform(0.2, 1.8)
    while at < end:
        [wrong] = rng.choices(list(weights), list(weights.values()))
        lasts = min(_duration(rng), end - at)
        yield Mishap(at, wrong, lasts, rng.getrandbits(32))
        at += lasts + _BETWEEN_MISHAPS * rng.uniform(0.2, 1.8)


def disorders(seed: int, nodes: int, seconds: float) -> Iterator[Disorder]:
    """Yield the planned network faults in order of their start times. They may overlap."""
    rng = Random(f"disorders {seed}")
    at = _BETWEEN_DISORDERS * rng.uniform(0.2, 1.8)
    while at < seconds:
        yield Disorder(
            at,
            trouble=rng.choice(list(Trouble)),
            seconds=min(_duration(rng), seconds - at),
            delay=rng.uniform(0.01, 0.3),
            node=rng.randrange(nodes) if rng.random() < 0.3 else None,
            share=rng.choice([0.0, 0.1, 0.3, 1.0]),
            seed=rng.getrandbits(32),
        )
        at += _BETWEEN_DISORDERS * rng.uniform(0.2, 1.8)


def _duration(rng: Random) -> float:
    """Return a random fault duration: usually up to ten seconds, sometimes up to `LONGEST`."""
    return rng.uniform(0.2, 10.0) if rng.random() < 0.85 else rng.uniform(10.0, LONGEST)
