"""Acknowledged writes survive `kill -9` at any instant, and every start succeeds."""

from pathlib import Path

import pytest

from tests.proofs.crash_trial import Trial
from tests.support.marks import mostly_full


@pytest.mark.parametrize("seed", mostly_full(range(1, 6), quick=2))
def test_killed_node_keeps_every_acknowledged_write(tmp_path: Path, seed: int) -> None:
    trial = Trial(tmp_path, seed)
    assert trial.run() == [], trial.node.tail()
