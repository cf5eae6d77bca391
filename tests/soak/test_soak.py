"""A minute of the soak test; `make soak` runs twenty."""

import math
import os
from pathlib import Path

import pytest

from tests.soak.soak import Soak, interruptible

pytestmark = pytest.mark.full

SECONDS = float(os.environ.get("SOAK_SECONDS", "60"))
SEED = 11_411
"""Its first minute has every kind of fault, and one that outlasts the suspicion time-out."""


def test_a_cluster_survives_a_minute_of_faults_without_losing_writes(tmp_path: Path) -> None:
    # Other tests share the processors and the disk, so only `make soak` judges the lag.
    soak = Soak(tmp_path, seed=SEED, seconds=SECONDS, log=print, lag_ms=math.inf)
    with interruptible():
        report = soak.run()
    assert report.failures == [], soak.tails()
