"""Checks that a large cluster reunites after an hour's partition, without its bootstrap peers.

Both halves accept writes, to their own keys and to shared ones. By the end of the hour, each half
has removed the members of the other, and none of the bootstrap peers is running.
"""

import time

from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from gossip.sim.invariants import InvariantBroken
from tests.simulation.clusters import parts
from tests.support.proofs import proof

NODES = 1_000
HOUR = 3_600.0
WITHIN = 30.0
"""Seconds after healing within which the member lists and the data must converge."""
GIVEN_UP = 600.0
_BOOTSTRAPS = 3
_BETWEEN_WRITES = 30.0
ONE = "one cluster and one state in time"


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one seed. Times are seconds of virtual time."""

    nodes: int
    apart: float
    whole: float | None = None
    """The time from healing until all member lists were complete."""
    equal: float | None = None
    """The time from healing until all nodes also had the same data."""
    keys: int = 0
    frames: int = 0


class Trial:
    """A cluster that is partitioned and healed."""

    def __init__(self, seed: int, nodes: int) -> None:
        calm = Conditions(latency=0.02, jitter=0.01)
        self.cluster = cluster = Cluster(seed, nodes, conditions=calm, bootstraps=_BOOTSTRAPS)
        cluster.start(apart=2 / nodes)
        cluster.wait_for(cluster.complete, within=300, every=1.0)
        for name in list(cluster.hosts)[:_BOOTSTRAPS]:
            cluster.stop(name)
        cluster.run(90)
        left = [host.name for host in cluster.up]
        self.halves = left[::2], left[1::2]
        self.keys = 0

    def part(self, seconds: float) -> None:
        """Partition the two halves for `seconds`, and write to both in the meantime."""
        cluster = self.cluster
        cluster.partition(self.halves[0])
        for number in range(round(seconds / _BETWEEN_WRITES)):
            for half, names in enumerate(self.halves):
                writer = names[number % len(names)]
                cluster.write(writer, f"half {half}, {number}", b"1")
                cluster.write(writer, f"both, {number}", b"%d" % half)
            cluster.run(_BETWEEN_WRITES)
            self.keys += 3
        if len(parts(cluster)) != len(self.halves):
            raise InvariantBroken(f"{len(parts(cluster))} parts before healing")

    def heal(self) -> tuple[float, float]:
        """Heal the partition, and return the seconds until the members and the data converged."""
        cluster, healed = self.cluster, self.cluster.now
        cluster.heal()
        cluster.wait_for(cluster.complete, within=GIVEN_UP, every=0.5)
        whole = cluster.now - healed
        cluster.wait_for(cluster.equal, within=GIVEN_UP, every=0.5)
        if sum(1 for _ in cluster.up[0].node.entries()) != self.keys:
            raise InvariantBroken("a write is lost")
        return whole, cluster.now - healed


def prove(seed: int, at: str, *, nodes: int = NODES, seconds: float = HOUR) -> Run:
    """Run one seed."""
    begun = time.monotonic()
    trial = Trial(seed, nodes)
    whole = equal = None
    try:
        trial.part(seconds)
        whole, equal = trial.heal()
        outcome = ONE if equal <= WITHIN else f"{equal} s"
    except InvariantBroken as broken:
        outcome = str(broken)
    return Run(
        revision=at,
        seed=seed,
        outcome=outcome,
        seconds=round(time.monotonic() - begun, 1),
        nodes=nodes,
        apart=seconds,
        whole=whole,
        equal=equal,
        keys=trial.keys,
        frames=trial.cluster.world.network.traffic.frames,
    )
