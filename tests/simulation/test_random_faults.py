"""Runs some seeds of `make prove-state`, and shows that the checker catches faulty nodes."""

import pytest
from msgspec.structs import replace

from gossip.core.limits import Limits
from gossip.core.machine.effects import Notice, NoticeKind, Reply
from gossip.core.machine.events import Restored, WriteRequested
from gossip.core.node import Node
from gossip.sim import scenario
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from gossip.sim.host import MakeNode
from gossip.sim.invariants import InvariantBroken
from tests.simulation.troubles import HASHES, SIZES, STORIES, troubles
from tests.support.marks import mostly_full

pytestmark = pytest.mark.quick

SEEDS = range(1, 31)


@pytest.mark.parametrize("seed", mostly_full(SEEDS, quick=2))
def test_random_fault_scenario_passes_consistency_checker(seed: int) -> None:
    ledger = troubles(seed).run().world.ledger
    # Require some acknowledged writes, because a cluster that rejects them all would also pass.
    assert ledger.answers - ledger.refused.total() > 20


def test_tested_random_seeds_cover_every_cluster_size_and_kind_of_operation() -> None:
    scenarios = [troubles(seed) for seed in SEEDS]
    assert {each.size for each in scenarios} == set(SIZES) == {1, 2, 3, 5, 12}
    assert len(SEEDS) >= len(STORIES)
    used = {type(operation) for each in scenarios for operation in each.operations}
    assert set(scenario.Operation.__subclasses__()) - used == {scenario.Converge, scenario.Settle}


def test_tested_seeds_cover_every_tombstone_hash_limit() -> None:
    limits = filter(None, (troubles(seed).settings.get("limits") for seed in SEEDS))
    assert {each.tombstone_hashes for each in limits} == set(HASHES)


def test_same_seed_produces_same_trace() -> None:
    assert troubles(1).run().world.trace.digest == troubles(1).run().world.trace.digest


class Hasty(Node):
    """A faulty node that always claims to have all the data."""

    def why_key_may_exist(self, key: str | None = None) -> str | None:
        return None

    @property
    def stale(self) -> str | None:
        return None


class Boastful(Node):
    """A faulty node that claims two copies of each write, without asking a peer to store it."""

    def handle(self, event, now):
        if isinstance(event, WriteRequested):
            event = replace(event, copies=1)
        effects = super().handle(event, now)
        return [replace(each, copies=2) if isinstance(each, Reply) else each for each in effects]


class Amnesic(Node):
    """A faulty node that doesn't load its tombstone hashes at startup."""

    def handle(self, event, now):
        if isinstance(event, Restored):
            event = replace(event, hashes=b"")
        return super().handle(event, now)


class Silent(Node):
    """A faulty node that never logs the warning about old keys."""

    def handle(self, event, now):
        return [
            each
            for each in super().handle(event, now)
            if not (isinstance(each, Notice) and each.kind is NoticeKind.OLD_KEYS_SPREAD)
        ]


class Impatient(Node):
    """A faulty node that reports ready after a restart before it has synced with a peer."""

    @property
    def ready(self) -> bool:
        return self.caught_up and not self.starting


def return_after_a_delete(make_node: MakeNode, hashes: int) -> Cluster:
    """Restart a node that missed a delete, after its peer discarded the tombstone and restarted."""
    limits = Limits(tombstones=0, tombstone_hashes=hashes)
    settings = {"tombstone_grace": 10.0, "tombstone_look": 5.0, "limits": limits}
    cluster = Cluster(1, 2, bootstraps=2, settings=settings, make_node=make_node)
    scenario.Establish().apply(cluster)
    cluster.clients.begin()
    cluster.start()
    cluster.write("n000", "key", b"1")
    cluster.run(5)
    cluster.kill("n001")
    cluster.write("n000", "key", None)
    cluster.run(30)
    cluster.kill("n000")
    for name in cluster.hosts:
        cluster.restart(name)
        cluster.run(15)
    return cluster


@pytest.mark.parametrize(
    ("faulty", "hashes", "kind"), [(Amnesic, 1, "back"), (Silent, 0, "silent")]
)
def test_checker_detects_wrongly_resurrected_key(faulty: MakeNode, hashes: int, kind: str) -> None:
    """One faulty node ignores tombstone hashes. The other resurrects the key without a warning."""
    return_after_a_delete(Node, hashes).judge()
    with pytest.raises(InvariantBroken, match=rf"{kind}: 'key' at n000"):
        return_after_a_delete(faulty, hashes).judge()


def return_after_writes(make_node: MakeNode) -> Cluster:
    """Restart a node that needs several round trips to download the writes that it missed."""
    cluster = Cluster(1, 2, bootstraps=2, conditions=Conditions(latency=0.4), make_node=make_node)
    scenario.Establish().apply(cluster)
    cluster.clients.begin()
    cluster.start()
    cluster.run(5)
    cluster.kill("n001")
    cluster.clients.fill("n000", 50, 10)
    cluster.run(40)
    cluster.restart("n001")
    for _ in range(50):
        cluster.run(0.2)
        cluster.clients.poll_all()
    return cluster


def test_checker_detects_restarted_node_that_is_ready_before_syncing() -> None:
    return_after_writes(Node).judge()
    with pytest.raises(InvariantBroken, match=r"lost: 'ballast/\d+' at n001"):
        return_after_writes(Impatient).judge()


def test_checker_detects_copy_that_was_confirmed_but_not_stored() -> None:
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


def test_checker_detects_new_node_reporting_existing_key_as_missing() -> None:
    cluster = Cluster(1, 2, make_node=Hasty)
    cluster.clients.begin()
    cluster.start()
    cluster.run(15)
    cluster.write("n000", "key", b"1")
    cluster.run(5)
    scenario.Replace("n001").apply(cluster)
    with pytest.raises(InvariantBroken, match=r"denied: 'key' at n001"):
        cluster.judge()
