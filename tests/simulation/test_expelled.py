"""How the cluster treats an expelled member, which is one that was removed from the
members file.
"""

import msgspec
import pytest

from gossip.core.machine.events import Event, ForgetRequested, RulesChanged
from gossip.core.trust.admission_rules import Admission, Rules
from gossip.sim.cluster import Cluster
from tests.simulation.clusters import tables
from tests.support.core.frames import key_of

STAYING, NEWCOMER, EXPELLED = ("n000", "n001"), "n002", "n003"


def feed(cluster: Cluster, name: str, event: Event) -> None:
    process = cluster.hosts[name].process
    assert process is not None
    process.feed(event)


def admit(cluster: Cluster, *names: str) -> None:
    """Give these hosts a members file that lists exactly these hosts."""
    members = frozenset((name, key_of(name).public) for name in names)
    rules = Rules(mode=Admission.REQUIRE, members=members)
    for host in map(cluster.hosts.__getitem__, names):
        host.config = msgspec.structs.replace(
            host.config, admission=rules, node_key=key_of(host.name)
        )
        if host.up:
            feed(cluster, host.name, RulesChanged(rules))


def expelled() -> Cluster:
    cluster = Cluster(1, 4)
    admit(cluster, *cluster.hosts)
    cluster.start(*STAYING, EXPELLED)
    cluster.wait_for(cluster.complete, within=10)
    admit(cluster, *STAYING, NEWCOMER)
    cluster.run(1)
    cluster.kill(EXPELLED)
    return cluster


@pytest.mark.parametrize("after", [10.0, 100.0], ids=["suspected", "lost"])
def test_forgetting_expelled_member_replicates_to_other_nodes(after: float) -> None:
    cluster = expelled()
    cluster.run(after)
    feed(cluster, STAYING[0], ForgetRequested(EXPELLED))
    cluster.run(1)
    assert cluster.hosts[STAYING[1]].node.status_of(EXPELLED) == "inactive"
    cluster.run(70)
    assert [host.node.status_of(EXPELLED) for host in cluster.up] == [None, None]


def test_new_node_hides_expelled_member_and_member_tables_converge() -> None:
    cluster = expelled()
    cluster.run(100)
    cluster.start(NEWCOMER)
    cluster.run(20)
    assert cluster.hosts[NEWCOMER].node.status_of(EXPELLED) is None
    assert tables(cluster) == 1
