"""Runs a scenario with many seeds and records the result of each."""

import time
from collections.abc import Callable

from gossip.core.machine.effects import NoticeKind
from gossip.sim.history import Dropped, Evicted
from gossip.sim.invariants import InvariantBroken
from gossip.sim.scenario import Scenario
from tests.simulation.varied_settings import Configure, describe
from tests.support.proofs import proof

PROVED = (
    "gossip/conf",
    "gossip/core",
    "gossip/sim",
    ":(exclude)gossip/sim/report.py",
    "tests/proofs/prov*.py",
    "tests/simulation",
    ":(exclude)tests/simulation/test_*.py",
)
EQUAL = "equal"


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one seed. The outcome is `equal`, or the first line of the failure."""

    virtual_seconds: float = 0.0
    frames: int = 0
    acknowledged: int = 0
    """The number of acknowledged writes."""
    keys: int = 0
    dropped: int = 0
    """The number of tombstones that nodes discarded and replaced with hashes."""
    evicted: int = 0
    warnings: int = 0
    """The number of logged warnings about old keys that may have been deleted."""
    trace: str = ""


def prove(make: Callable[[int], Scenario], seed: int, at: str) -> Run:
    """Run the scenario of one seed. Print it if it fails, so that it can be pasted into a test."""
    begun, scenario = time.monotonic(), make(seed)
    try:
        cluster = scenario.run()
    except InvariantBroken as broken:
        settings = describe([each for each in scenario.operations if isinstance(each, Configure)])
        comment = f"seed {seed}: {broken}\nsettings: {settings}".replace("\n", "\n# ")
        print(f"# {comment}", scenario, sep="\n", flush=True)
        return Run(
            revision=at,
            seed=seed,
            outcome=str(broken).partition("\n")[0],
            seconds=_since(begun),
        )
    world = cluster.world
    return Run(
        revision=at,
        seed=seed,
        outcome=EQUAL,
        virtual_seconds=round(cluster.now, 3),
        frames=world.network.traffic.frames,
        acknowledged=world.ledger.answers - world.ledger.refused.total(),
        keys=len(world.ledger.acknowledged),
        dropped=sum(isinstance(record, Dropped) for record in world.history.records),
        evicted=sum(isinstance(record, Evicted) for record in world.history.records),
        warnings=len(cluster.notices(NoticeKind.OLD_KEYS_SPREAD)),
        trace=world.trace.digest,
        seconds=_since(begun),
    )


def _since(begun: float) -> float:
    return round(time.monotonic() - begun, 1)
