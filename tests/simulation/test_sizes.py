"""Two of the small clusters of `make prove-sizes`, and a network that loses all frames."""

import msgspec
import pytest

from gossip.sim.conditions import Conditions
from gossip.sim.study import StudyPlan
from tests.simulation.sizes import CASES, KEPT, measure, plan

pytestmark = pytest.mark.full


@pytest.mark.parametrize("seed", [1, 3])
def test_ten_nodes_lose_no_write_and_notice_every_failure(seed: int) -> None:
    run = measure(msgspec.structs.replace(plan(seed), quiet=10.0, writes=3, kills=2), "here")
    assert (run.outcome, run.nodes, run.loss) == (KEPT, *CASES[seed - 1])
    # A node reconnects if a connection seems dead, so two nodes may briefly have two connections.
    assert 9 <= run.links_most <= 12
    assert run.write_p50 is not None
    assert run.dark_most is not None
    assert run.killed_p99 is not None
    assert run.killed_p99 < 1 < run.dark_most
    assert run.peak_mb is not None
    assert run.peak_mb > 10


def test_run_outcome_lists_failed_checks() -> None:
    nothing = Conditions(loss=1.0)
    run = measure(StudyPlan(nodes=3, conditions=nothing, quiet=1.0, writes=2, kills=0), "here")
    assert run.outcome == "not formed, 2 writes not everywhere"
    assert (run.formed, run.write_p50, run.dark_p50) == (None, None, None)
