"""When an operator tells one node to forget a member, the whole cluster forgets it."""

import pytest

from gossip.core.machine.events import ForgetRequested
from gossip.core.node import Node
from gossip.core.stats import MemberView
from gossip.sim.cluster import Cluster
from tests.simulation.clusters import formed


def forget(cluster: Cluster, at: str, name: str) -> None:
    process = cluster.hosts[at].process
    assert process is not None
    process.feed(ForgetRequested(name))


def reasons(cluster: Cluster) -> list[str]:
    return [reason for host in cluster.up for reason in host.node.overview(host.clock()).reasons]


def absent_ones(cluster: Cluster) -> list[list[MemberView]]:
    return [host.node.absent() for host in cluster.up if isinstance(host.node, Node)]


@pytest.mark.parametrize("after", [5, 100], ids=["suspected", "lost"])
def test_forgotten_member_stays_forgotten_after_restarts_but_can_rejoin(after: float) -> None:
    cluster = formed(5)
    cluster.kill("n004", dark=True)
    cluster.run(after)
    cluster.kill("n003")
    forget(cluster, "n001", "n004")
    cluster.run(100)
    # n003 was down when n004 was forgotten, so its disk still lists n004 as a failed member.
    cluster.restart("n003")
    cluster.run(15)
    assert reasons(cluster) == []
    for name in "n000", "n001", "n002", "n003":
        cluster.kill(name)
        cluster.restart(name)
        cluster.run(15)
    cluster.run(100)
    assert reasons(cluster) == []
    assert cluster.complete()
    cluster.restart("n004")
    cluster.wait_for(cluster.complete, within=5)


def test_departed_member_is_listed_as_absent_until_forgotten() -> None:
    cluster = formed(3)
    cluster.stop("n002")
    cluster.run(70)
    assert [len(absent) for absent in absent_ones(cluster)] == [1, 1]
    forget(cluster, "n001", "n002")
    cluster.run(1)
    assert absent_ones(cluster) == [[], []]
    assert cluster.complete()
