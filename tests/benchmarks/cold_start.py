"""Measures the load on the only bootstrap peer while a large simulated cluster starts."""

import gc

from gossip.sim.cluster import Cluster
from tests.benchmarks.case import Case, Figure, Unit, Values

SIZES = 250, 1_000
WITHIN, COUNTED = 2, 12
"""All nodes start within `WITHIN` seconds. Traffic is counted for the first `COUNTED` seconds."""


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
    # Turn off garbage collection, because each pass would scan the data of every simulated node.
    gc.disable()
    try:
        return {f"{name} {size}": it for size in SIZES for name, it in cold_start(size).items()}
    finally:
        gc.enable()


_FIGURES = {
    "bytes": Figure("Network traffic", Unit.MEGABYTES, "Total sent and received."),
    "links": Figure("Open connections", Unit.COUNT, "Highest number at any one time."),
}
CASE = Case(
    "Load on the bootstrap peer of a simulated cluster",
    f"All the simulated nodes start within {WITHIN} s and join through the same bootstrap peer."
    f" The figures describe that peer during the first {COUNTED} s.",
    measure,
    {
        f"{name} {size}": figure._replace(what=f"{figure.what}, with {size:,} nodes")
        for name, figure in _FIGURES.items()
        for size in SIZES
    },
)
