"""Partition a cluster of a thousand nodes into halves for an hour, and heal it.

python -m tests.proofs.prove_split [--seeds 1] [--jobs 1]
"""

import sys

from tests.proofs.proving import PROVED
from tests.simulation.splitting import ONE, prove
from tests.support.proofs.proof import Proof

if __name__ == "__main__":
    sys.exit(Proof("split", prove, *PROVED, holds=ONE, seeds=1).main())
