"""Shared helpers that build and inspect simulated clusters."""

from collections.abc import Collection

from gossip.core.limits import Limits
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions

CALM = Conditions(latency=0.02, jitter=0.01)
SPARSE = {"limits": Limits(full_mesh=30)}
"""Settings that make 40 nodes form a partial mesh, at a third of the cost of simulating 70."""


def formed(size: int, *, seed: int = 1, conditions: Conditions | None = None) -> Cluster:
    """Return a fully connected cluster that has been running for a few seconds."""
    cluster = Cluster(seed, size, conditions=conditions)
    cluster.start(apart=0.1)
    cluster.wait_for(lambda: cluster.complete() and meshed(cluster), within=15)
    cluster.run(6)
    return cluster


def crowd(
    size: int = 40, *, seed: int = 1, unreachable: Collection[str] = (), seconds: float = 20
) -> Cluster:
    """Return a cluster with `SPARSE` settings, `seconds` after its member lists were complete."""
    cluster = Cluster(
        seed, size, conditions=CALM, bootstraps=2, unreachable=unreachable, settings=SPARSE
    )
    cluster.start(apart=0.1)
    cluster.wait_for(cluster.complete, within=20, every=0.5)
    cluster.run(seconds)
    return cluster


def meshed(cluster: Cluster) -> bool:
    """Return whether each pair of running nodes shares exactly one connection."""
    links, size = cluster.links(), len(cluster.up)
    return len(links) == size * (size - 1) // 2 and set(links.values()) <= {1}


def parts(cluster: Cluster) -> list[set[str]]:
    """Return the groups of nodes that are connected to each other, directly or indirectly."""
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
    """Write `key 0`, `key 1` and so on, and return the cluster once all nodes have them."""
    for number in range(keys):
        cluster.write("n000", f"key {number}", b"0")
    cluster.wait_for(cluster.equal, within=1)
    return cluster


def tables(cluster: Cluster) -> int:
    """Return the number of distinct member tables, which is 1 if all nodes agree."""
    nodes = [host.node for host in cluster.up]
    return len({tuple(node._table.broadcaster.state.entries()) for node in nodes})  # type: ignore[attr-defined]
