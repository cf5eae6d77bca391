"""The simulated clients wait like real ones, and their history reveals a lost delete."""

import pytest

from gossip.core.client_rules import SYNC_WAIT_TIMEOUT
from gossip.core.machine.events import KeyWrite
from gossip.core.replication.local_writes import LocalWrites
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from gossip.sim.history import WriteCompleted
from gossip.sim.invariants import InvariantBroken, Ledger
from gossip.sim.scenario import AskForCopies, Heal, Load, Partition, Run, Scenario, Start, Write

DELETE_BEFORE_KEY_ARRIVES = (
    Partition(("n000",)),
    Write("n000", "key", b"1"),
    Run(2.0),
    Write("n001", "key", None),
)
LOAD_DURING_PARTITION = (Partition(("n000",)), Load(2.0), Run(40.0), Load(0.0))


def scenario(operations, **settings) -> Scenario:
    return Scenario(
        seed=1,
        size=2,
        settings=settings,
        judged=True,
        operations=(Start(), Run(15.0), *operations, Run(6.0), Heal(), Run(40.0)),
    )


def responses(cluster: Cluster) -> list[WriteCompleted]:
    return [each for each in cluster.world.history.records if isinstance(each, WriteCompleted)]


@pytest.fixture
def no_tombstones_for_missing_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the nodes silently skip the tombstone of every missing key."""
    monkeypatch.setattr(LocalWrites, "_add_missing_key", lambda *args: None)


def test_delete_wins_over_earlier_write_that_has_not_reached_the_node_yet() -> None:
    cluster = scenario(DELETE_BEFORE_KEY_ARRIVES).run()
    assert [each.not_found for each in responses(cluster)] == [False, True]
    assert cluster.visible("key", None)


@pytest.mark.usefixtures("no_tombstones_for_missing_keys")
def test_simulation_fails_if_delete_of_missing_key_writes_no_tombstone() -> None:
    with pytest.raises(InvariantBroken, match="no tombstone for a missing key"):
        scenario(DELETE_BEFORE_KEY_ARRIVES).run()


@pytest.mark.usefixtures("no_tombstones_for_missing_keys")
@pytest.mark.parametrize(
    ("operations", "key"),
    [(DELETE_BEFORE_KEY_ARRIVES, "key"), (LOAD_DURING_PARTITION, r"(session|deleted)/[\d/]+")],
    ids=["one delete", "random load"],
)
def test_checker_detects_lost_delete_from_client_history_alone(
    operations, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The ledger inspects the node's disk, and would end the run before the checker sees it.
    monkeypatch.setattr(Ledger, "_check_tombstone", lambda *args, **kwargs: None)
    with pytest.raises(InvariantBroken, match=rf"back: '{key}' .* followed by the delete"):
        scenario(operations).run()


@pytest.mark.parametrize("copies", [(), (AskForCopies(),)], ids=["without copies", "with copies"])
def test_random_workload_stays_consistent_when_quota_has_no_room_for_tombstones(copies) -> None:
    # These deletes all fit, and leave room for only three more.
    fill = (Write("n000", f"never set/{number}", None) for number in range(270))
    operations = (*copies, *fill, Load(2.0), Run(40.0), *LOAD_DURING_PARTITION)
    cluster = scenario(operations, max_state_bytes=100_000, max_state_is_default=False).run()
    assert "quota" in cluster.world.ledger.refused


def test_random_load_includes_every_kind_of_delete() -> None:
    cluster = scenario((Load(5.0), Run(60.0), *LOAD_DURING_PARTITION)).run()
    deletes = [each for each in responses(cluster) if each.write.value is None]
    outcomes = {(each.write.conditional, each.refused, each.not_found) for each in deletes}
    assert outcomes >= {
        (False, None, False),
        (False, None, True),
        (True, None, False),
        (True, "condition", False),
        (True, "not found", False),
    }


def joining(latency: float) -> Cluster:
    """Return a cluster in which `n000` has a key, and `n001` has just started without any data."""
    cluster = Cluster(1, 2, conditions=Conditions(latency=latency))
    cluster.start("n000", apart=15.0)
    cluster.write("n000", "key", b"1")
    cluster.run(1.0)
    cluster.start("n001")
    return cluster


def test_delete_waits_until_new_node_has_caught_up() -> None:
    cluster = joining(latency=0.05)
    cluster.write("n001", "key", None)
    cluster.run(SYNC_WAIT_TIMEOUT)
    assert [(each.refused, each.not_found) for each in responses(cluster)] == 2 * [(None, False)]
    assert cluster.visible("key", None)


def test_delete_is_refused_if_node_does_not_catch_up_in_time() -> None:
    cluster = joining(latency=1.0)
    sent = cluster.now
    cluster.write("n001", "key", None)
    cluster.run(30.0)
    response = responses(cluster)[-1]
    assert response.refused == "behind"
    assert response.at - sent == pytest.approx(SYNC_WAIT_TIMEOUT, abs=0.05)
    assert cluster.visible("key", b"1")


def test_waiting_delete_is_refused_when_node_stops() -> None:
    cluster = joining(latency=1.0)
    cluster.wait_for(lambda: bool(cluster.statuses("n001")), within=10)
    cluster.hosts["n001"].services.batch([KeyWrite("key", None)])
    cluster.stop("n001")
    cluster.run(0.1)
    assert cluster.world.ledger.refused == {"stopping": 1}
