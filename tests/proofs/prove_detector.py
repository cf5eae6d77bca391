"""Run a large cluster through an hour of loss and stalls, with many seeds.

python -m tests.proofs.prove_detector [--seeds 20] [--jobs 2]
"""

import sys

from tests.proofs.proving import PROVED
from tests.simulation.detecting import KEPT, prove
from tests.support.proofs.proof import Proof

if __name__ == "__main__":
    sys.exit(Proof("detector", prove, *PROVED, holds=KEPT, seeds=20).main())
