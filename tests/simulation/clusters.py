"""Clusters, and questions about them, that several test files use."""

from collections.abc import Collection

from gossip.core.limits import Limits
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions

CALM = Conditions(latency=0.02, jitter=0.01)
SPARSE = {"limits": Limits(full_mesh=30)}
"""Settings with which forty nodes are beyond the full mesh, at a third of the cost of seventy."""


def formed(size: int, *, seed: int = 1, conditions: Conditions | None = None) -> Cluster:
    """Return a cluster whose nodes all list and link each other, some seconds after its start."""
    cluster = Cluster(seed, size, conditions=conditions)
    cluster.start(apart=0.1)
    cluster.wait_for(lambda: cluster.complete() and meshed(cluster), within=15)
    cluster.run(6)
    return cluster


def crowd(
    size: int = 40, *, seed: int = 1, unreachable: Collection[str] = (), seconds: float = 20
) -> Cluster:
    """Return a cluster in which all nodes have listed each other for so many seconds."""
    cluster = Cluster(
        seed, size, conditions=CALM, bootstraps=2, unreachable=unreachable, settings=SPARSE
    )
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=20, every=0.5)
    cluster.run(seconds)
    return cluster


def meshed(cluster: Cluster) -> bool:
    """Return whether each pair of running nodes shares exactly one link."""
    links, size = cluster.links(), len(cluster.up)
    return len(links) == size * (size - 1) // 2 and set(links.values()) <= {1}


def parts(cluster: Cluster) -> list[set[str]]:
    """Return the connected components of the graph of links."""
    neighbours: dict[str, set[str]] = {host.name: set() for host in cluster.up}
    for one, other in cluster.links():
        if one in neighbours and other in neighbours:
            neighbours[one].add(other)
            neighbours[other].add(one)
    found, left = [], set(neighbours)
    while left:
        part, edge = set[str](), [next(iter(left))]
        while edge:
            if (name := edge.pop()) not in part:
                part.add(name)
                edge += neighbours[name]
        found.append(part)
        left -= part
    return found


def suspected_by_all(cluster: Cluster, name: str) -> bool:
    return all(cluster.statuses(host.name).get(name) == "suspected" for host in cluster.up)


def written(cluster: Cluster, keys: int = 10) -> Cluster:
    """Write this many keys, from `key 0` on; return the cluster once all nodes have them."""
    for number in range(keys):
        cluster.write("n000", f"key {number}", b"0")
    cluster.wait_for(cluster.equal, within=1)
    return cluster


def tables(cluster: Cluster) -> int:
    """Return the number of different member tables: one as soon as all nodes agree."""
    nodes = [host.node for host in cluster.up]
    return len({tuple(node._table.broadcaster.state.entries()) for node in nodes})  # type: ignore[attr-defined]
