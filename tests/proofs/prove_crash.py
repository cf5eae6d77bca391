"""Kill nodes at random instants, with many seeds.

python -m tests.proofs.prove_crash [--seeds 100] [--jobs 2]
"""

import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.proofs.crash_trial import KILLS, Trial
from tests.support.proofs import proof

PROVED = (
    "gossip",
    "gossipnode",
    "tests/proofs/*crash*.py",
    "tests/support/clients/acknowledged_writes.py",
)
SURVIVED = "survived"


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one seed. The outcome is `survived` or a description of the failure."""

    kills: int = KILLS
    acknowledged: int
    """The number of writes that were acknowledged before the last kill."""


def prove(seed: int, at: str) -> Run:
    """Run one seed."""
    began = time.monotonic()
    with TemporaryDirectory() as directory:
        trial = Trial(Path(directory), seed)
        try:
            outcome = "; ".join(trial.run()) or SURVIVED
        except Exception as error:  # noqa: BLE001  # every exception is an outcome
            outcome = repr(error)
    return Run(
        revision=at,
        seed=seed,
        acknowledged=trial.acknowledged,
        outcome=outcome[-2_000:],
        seconds=round(time.monotonic() - began, 1),
    )


if __name__ == "__main__":
    sys.exit(proof.Proof("crash", prove, *PROVED, holds=SURVIVED, seeds=100).main())
