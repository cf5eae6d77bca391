"""Every member is probed often enough for a stall to be detected quickly."""

from functools import partial

import pytest

from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from tests.simulation.clusters import formed

pytestmark = pytest.mark.full


def suspected_by_the_others(cluster: Cluster, name: str) -> bool:
    others = (host for host in cluster.up if host.name != name)
    return all(cluster.statuses(host.name)[name] == "suspected" for host in others)


@pytest.mark.parametrize("size", [2, 5, 20])
def test_stalled_node_is_suspected_by_all_within_two_probe_intervals(size: int) -> None:
    cluster = formed(size, conditions=Conditions(latency=0.001, jitter=0.001))
    for name in list(cluster.hosts)[:5]:
        cluster.stall(name, 4)
        cluster.wait_for(partial(suspected_by_the_others, cluster, name), within=2.1)
        cluster.run(8.2)
