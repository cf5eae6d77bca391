"""Judge what the nodes of large clusters say of members and health, under each kind of fault.

    python -m tests.simulation.prove_members [--seeds 200] [--jobs 2]
    python -m tests.simulation.prove_members --fault half-for-minutes --nodes 1000 --seed 1

The seed chooses the fault and the size, unless the options do. `--seed N` runs one seed again.
"""

import argparse
import sys
from functools import partial

from tests.simulation.member_faults import FAULTS, RIGHT, prove
from tests.simulation.proving import PROVED
from tests.support.proof import Proof

if __name__ == "__main__":
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--fault", choices=list(FAULTS))
    parser.add_argument("--nodes", type=int)
    chosen, rest = parser.parse_known_args()
    # Each choice has a record of its own.
    name = "-".join(str(each) for each in ("members", chosen.fault, chosen.nodes) if each)
    run = partial(prove, fault=chosen.fault, nodes=chosen.nodes)
    sys.exit(Proof(name, run, *PROVED, holds=RIGHT, seeds=200, short=True).main(rest))
