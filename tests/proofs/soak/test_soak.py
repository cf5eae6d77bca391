"""Runs the soak test for one minute. `make soak` runs it for twenty minutes."""

import math
import os
from pathlib import Path

import pytest

from tests.proofs.soak.soak import Soak, interruptible

pytestmark = pytest.mark.full

SECONDS = float(os.environ.get("SOAK_SECONDS", "60"))
SEED = 11_411
"""With this seed, the first minute has every kind of fault, and one that lasts over 30 seconds."""


def test_a_cluster_survives_a_minute_of_faults_without_losing_writes(tmp_path: Path) -> None:
    # Disable the response time limit, because other tests compete for the CPU and the disk. Only
    # `make soak` checks that limit.
    soak = Soak(tmp_path, seed=SEED, seconds=SECONDS, log=print, lag_ms=math.inf)
    with interruptible():
        report = soak.run()
    assert report.failures == [], soak.tails()
