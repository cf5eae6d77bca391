"""Measures how writes replicate in a large simulated cluster.

It counts how often each node receives a write, and how many nodes no push reaches.
"""

import gc
from statistics import median

from gossip.sim.cluster import Cluster
from tests.benchmarks.case import Case, Figure, Unit, Values

SIZES = 66, 250, 1_000
WRITES = 20
PAUSE = 0.3


def settled(size: int, **options) -> Cluster:
    """Return a simulated cluster in which every node has known all the others for 20 seconds."""
    cluster = Cluster(1, size, keep_notices=(), **options)
    cluster.world.trace.enabled = False
    cluster.start(apart=0.02)
    cluster.wait_for(
        lambda: all(host.node.listed == size - 1 for host in cluster.up), within=120, every=1.0
    )
    cluster.run(20)
    return cluster


def spread(cluster: Cluster) -> Values:
    """Write to one node after another, and count the pushed frames that the others receive."""
    receivers: list[str] = []

    def arrived(end, frame: bytes) -> None:
        if frame.startswith((b'{"type":"sync","from"', b'{"type":"gossip"')):
            receivers.append(end.owner.name)

    cluster.world.network.arrived = arrived
    names, frames, missed, times = list(cluster.hosts), 0, 0, []
    for number in range(WRITES):
        writer, key = names[number * len(names) // WRITES], f"{cluster.now}"
        cluster.write(writer, key, b"1")
        visible = lambda key=key: cluster.visible(key, b"1")  # noqa: E731
        times.append(cluster.wait_for(visible, within=30, every=0.001))
        cluster.run(PAUSE)
        frames += len(receivers)
        missed += len({*names} - {writer, *receivers})
        receivers.clear()
    return {"frames": frames / WRITES / (len(names) - 1), "time": median(times), "missed": missed}


def measure() -> Values:
    # Turn off garbage collection, because each pass would scan the data of every simulated node.
    gc.disable()
    try:
        results = {size: spread(settled(size)) for size in SIZES}
    finally:
        gc.enable()
    return {f"{name} {size}": it for size in SIZES for name, it in results[size].items()}


_FIGURES = {
    "frames": Figure(
        "Times that each node receives a write", Unit.COUNT, f"Mean of {WRITES} writes."
    ),
    "time": Figure(
        "Replicating a write to all nodes", Unit.MILLISECONDS, "Median, in simulated time."
    ),
}
CASE = Case(
    "Replication in large simulated clusters",
    "These nodes run in gossipnode's [simulator](simulator.md), which runs the real"
    " protocol code with a simulated network and clock. The network loses no packets. Each"
    f" cluster is simulated once, with a fixed random seed. {WRITES} different nodes each write"
    " one key, one after another. A node can receive the same write from several peers.",
    measure,
    {
        f"{name} {size}": figure._replace(what=f"{figure.what}, with {size:,} nodes")
        for name, figure in _FIGURES.items()
        for size in SIZES
    },
)
