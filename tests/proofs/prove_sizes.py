"""Run clusters of several sizes in virtual time.

python -m tests.proofs.prove_sizes [--seeds 9] [--jobs 2]

Each seed selects one of `sizes.CASES`. `--seeds 13` runs the largest clusters as well.
"""

import sys

from tests.proofs.proving import PROVED
from tests.simulation.sizes import KEPT, USUAL, prove
from tests.support.proofs.proof import Proof

if __name__ == "__main__":
    sys.exit(Proof("sizes", prove, *PROVED, holds=KEPT, seeds=USUAL).main())
