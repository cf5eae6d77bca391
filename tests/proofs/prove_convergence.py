"""Run the acceptance scenario with many seeds.

    python -m tests.proofs.prove_convergence [--seeds 50] [--jobs 2]

If a seed fails, this prints its scenario. To print it again, run
`python -c "from tests.simulation.acceptance import acceptance; print(acceptance(SEED))"`.
"""

import sys
from functools import partial

from tests.proofs.proving import EQUAL, PROVED, prove
from tests.simulation.acceptance import acceptance
from tests.support.proofs.proof import Proof

if __name__ == "__main__":
    proof = Proof("convergence", partial(prove, acceptance), *PROVED, holds=EQUAL, seeds=50)
    sys.exit(proof.main())
