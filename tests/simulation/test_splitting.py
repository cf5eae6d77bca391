"""The scenario of `make prove-split` for a few minutes, with fewer nodes."""

import pytest

from tests.simulation.splitting import WITHIN, Trial

pytestmark = pytest.mark.full


def test_partitioned_halves_reunite_without_bootstrap_peers_after_removing_each_other() -> None:
    trial = Trial(1, 36)
    trial.part(120)
    one, other = trial.halves
    assert not set(trial.cluster.statuses(one[0])) & set(other)
    _, equal = trial.heal()
    assert equal <= WITHIN
