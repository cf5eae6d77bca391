"""A share of the seeds of `make prove-state`, and proof that the judge fails for a faulty node."""

import pytest
from msgspec.structs import replace

from gossip.core.effects import Reply
from gossip.core.events import WriteRequested
from gossip.core.node import Node
from gossip.sim import scenario
from gossip.sim.cluster import Cluster
from gossip.sim.invariants import InvariantBroken
from tests.simulation.troubles import SIZES, STORIES, troubles
from tests.support.marks import mostly_full

SEEDS = range(1, 31)


@pytest.mark.parametrize("seed", mostly_full(SEEDS, quick=4))
def test_the_clients_of_a_troubled_cluster_see_no_broken_promise(seed: int) -> None:
    ledger = troubles(seed).run().world.ledger
    # A cluster that refuses everything would pass, too.
    assert ledger.answers - ledger.refused.total() > 20


def test_these_seeds_have_every_size_story_and_operation() -> None:
    scenarios = [troubles(seed) for seed in SEEDS]
    assert {each.size for each in scenarios} == set(SIZES) == {1, 2, 3, 5, 12}
    assert len(SEEDS) >= len(STORIES)
    used = {type(operation) for each in scenarios for operation in each.operations}
    assert set(scenario.Operation.__subclasses__()) - used == {scenario.Converge, scenario.Settle}


def test_the_same_seed_takes_the_same_course() -> None:
    assert troubles(1).run().world.trace.digest == troubles(1).run().world.trace.digest


class Hasty(Node):
    """A node that takes itself for complete."""

    def unsure(self, key: str | None = None) -> str | None:
        return None

    @property
    def stale(self) -> str | None:
        return None


class Boastful(Node):
    """A node that says that a peer has stored its writes, and asks none."""

    def handle(self, event, now):
        if isinstance(event, WriteRequested):
            event = replace(event, copies=1)
        effects = super().handle(event, now)
        return [replace(each, copies=2) if isinstance(each, Reply) else each for each in effects]


def test_the_judge_fails_if_a_copy_is_only_in_memory() -> None:
    cluster = Cluster(1, 2, bootstraps=2, make_node=Boastful)
    cluster.clients.begin()
    cluster.start()
    cluster.run(15)
    cluster.clients.batch("n000", ["key"], 2)
    cluster.run(0.1)
    for name in cluster.hosts:
        cluster.kill(name, dark=True)
    cluster.restart("n000", keep_disk=False)
    cluster.restart("n001")
    cluster.run(15)
    with pytest.raises(InvariantBroken, match=r"copies: 'key' at n000"):
        cluster.judge()


def test_the_judge_fails_if_a_new_node_says_what_is_absent() -> None:
    cluster = Cluster(1, 2, make_node=Hasty)
    cluster.clients.begin()
    cluster.start()
    cluster.run(15)
    cluster.write("n000", "key", b"1")
    cluster.run(5)
    scenario.Replace("n001").apply(cluster)
    with pytest.raises(InvariantBroken, match=r"denied: 'key' at n001"):
        cluster.judge()
