"""Check the member lists and health reports of large clusters under each kind of fault.

    python -m tests.proofs.prove_members [--seeds 200] [--jobs 2]
    python -m tests.proofs.prove_members --fault half-for-minutes --nodes 1000 --no-key --seed 1

The seed chooses the fault, the size, the cluster key and the settings of the nodes, unless you
pass `--fault`, `--nodes`, `--key` or `--settings`. If a seed fails, this prints its settings.
`--seed N` runs that seed again.
"""

import argparse
import sys
from functools import partial

from tests.proofs.proving import PROVED
from tests.simulation.member_faults import FAULTS, RIGHT, prove
from tests.simulation.varied_settings import PROFILES
from tests.support.proofs.proof import Proof

if __name__ == "__main__":
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--fault", choices=list(FAULTS))
    parser.add_argument("--nodes", type=int)
    parser.add_argument("--key", action=argparse.BooleanOptionalAction)
    parser.add_argument("--settings", choices=PROFILES)
    chosen, rest = parser.parse_known_args()
    # The results of each combination of options are recorded in a separate file.
    key = {True: "key", False: "no-key"}.get(chosen.key)
    parts = "members", chosen.fault, chosen.nodes, key, chosen.settings
    name = "-".join(str(each) for each in parts if each)
    run = partial(
        prove, fault=chosen.fault, nodes=chosen.nodes, keyed=chosen.key, profile=chosen.settings
    )
    sys.exit(Proof(name, run, *PROVED, holds=RIGHT, seeds=200, short=True).main(rest))
