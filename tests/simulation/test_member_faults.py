"""Tests of the reports that `Trial` passes to the membership checker."""

import pytest
from msgspec.structs import replace

from tests.simulation.member_faults import Trial

pytestmark = pytest.mark.quick


def test_replaced_member_may_stay_lost_while_its_successor_runs_at_its_address():
    trial = Trial(1, 3)
    cluster = trial.cluster
    observer, host = cluster.hosts["n000"], cluster.hosts["n002"]
    trial.form()
    cluster.kill("n002")
    host.lose_disk()
    host.config = replace(host.config, node_id="successor")
    trial.start("n002")
    cluster.run(trial.deadlines.detection + host.config.cleanup_timeout)
    statuses = {each.record.node_id: each.status for each in observer.node.members()}
    assert (statuses["n002"], statuses["successor"]) == ("lost", "active")
    [reason] = observer.node.overview(observer.clock()).reasons
    assert reason.startswith("lost: n002.example:3000 since ")
    trial.ask()
    assert trial.judge.findings == {}


def test_running_member_that_is_lost_without_a_known_fault_is_a_finding():
    trial = Trial(1, 3)
    cluster = trial.cluster
    trial.form()
    # This partition isn't recorded in the history, so the checker has no excuse for it.
    cluster.world.network.partition(["n000", "n001"], ["n002"], reset=True)
    cluster.run(trial.deadlines.detection + cluster.hosts["n000"].config.cleanup_timeout)
    trial.ask()
    assert "lost: n002" in str(trial.judge.findings["named"])
