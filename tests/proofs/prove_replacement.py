"""Replace five real nodes with 100,000 keys one by one, under writes.

python -m tests.proofs.prove_replacement [--seeds 3]
"""

import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.proofs.replacement_trial import Replacement
from tests.support.proofs import proof

PROVED = ("gossip", "gossipnode", "tests/proofs/*replacement*.py")
WHOLE = "whole"


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one seed. The outcome is `whole`, or what went wrong."""

    written: int
    reads: int
    longest_start: float


def prove(seed: int, at: str) -> Run:
    """Run one seed."""
    began = time.monotonic()
    with TemporaryDirectory() as directory:
        trial = Replacement(Path(directory), seed, size=5, keys=100_000)
        outcome = "; ".join(trial.run()) or WHOLE
    return Run(
        revision=at,
        seed=seed,
        outcome=outcome,
        written=trial.written,
        reads=trial.reads,
        longest_start=round(trial.longest, 1),
        seconds=round(time.monotonic() - began, 1),
    )


if __name__ == "__main__":
    sys.exit(proof.Proof("replacement", prove, *PROVED, holds=WHOLE, seeds=3).main())
