"""What the start of a large simulated cluster costs its only bootstrap peer."""

import gc

from gossip.sim.cluster import Cluster
from tests.benchmarks.case import Case, Figure, Unit, Values

SIZES = 250, 1_000
WITHIN, COUNTED = 2, 12
"""Seconds in which all nodes start, and for which the traffic counts."""


def cold_start(size: int) -> Values:
    cluster = Cluster(1, size, keep_notices=())
    cluster.world.trace.enabled = False
    seed, values = next(iter(cluster.hosts.values())), {"bytes": 0.0, "links": 0.0}

    def arrived(end, frame: bytes) -> None:
        if seed.process in (end.owner, end.peer.owner):
            values["bytes"] += len(frame)
            values["links"] = max(values["links"], len(seed.process.ends()))

    cluster.world.network.arrived = arrived
    cluster.start(apart=WITHIN / size)
    cluster.run(COUNTED - WITHIN)
    assert all(host.node.listed == size - 1 for host in cluster.up)
    return values


def measure() -> Values:
    # Each collection would scan the tables of all nodes.
    gc.disable()
    try:
        return {f"{name} {size}": it for size in SIZES for name, it in cold_start(size).items()}
    finally:
        gc.enable()


_FIGURES = {
    "bytes": Figure("what it sends and gets", Unit.MEGABYTES, f"in {COUNTED} s"),
    "links": Figure("its connections", Unit.COUNT, "maximum"),
}
CASE = Case(
    "The bootstrap peer of a simulated cluster",
    f"All nodes start within {WITHIN} s, and know only this peer.",
    measure,
    {
        f"{name} {size}": figure._replace(what=f"{size:,} nodes: {figure.what}")
        for size in SIZES
        for name, figure in _FIGURES.items()
    },
)
