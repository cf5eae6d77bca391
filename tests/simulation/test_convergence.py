"""The acceptance scenario with a few seeds. `prove_convergence` runs many more."""

import pytest

from tests.simulation.acceptance import acceptance
from tests.support.marks import mostly_full

pytestmark = pytest.mark.quick


@pytest.mark.full
def test_large_cluster_converges_after_loss_partition_and_crashes() -> None:
    cluster = acceptance(1, size=34).run()
    assert len(cluster.up) == 34
    assert len(cluster.world.ledger.acknowledged) > 30


@pytest.mark.parametrize("seed", mostly_full(range(4)))
def test_seven_nodes_converge_after_loss_partition_and_crashes(seed: int) -> None:
    assert len(acceptance(seed, size=7, minutes=3).run().up) == 7
