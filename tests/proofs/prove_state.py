"""Simulate clusters with all kinds of faults, and check the responses that their clients saw.

    python -m tests.proofs.prove_state [--seeds 1000] [--jobs 2] [--settings PROFILE]

The seed chooses the faults and the settings of the nodes. With `--settings`, every seed uses the
same profile of settings.

If a seed fails, this prints the findings, the history of the first key, the settings and the
scenario. `--seed N` runs that seed again.
"""

import argparse
import sys
from functools import partial

from tests.proofs.proving import EQUAL, PROVED, prove
from tests.simulation.troubles import troubles
from tests.simulation.varied_settings import PROFILES
from tests.support.proofs.proof import Proof

if __name__ == "__main__":
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--settings", choices=PROFILES)
    chosen, rest = parser.parse_known_args()
    # The results of each profile are recorded in a separate file.
    name = f"state-{chosen.settings}" if chosen.settings else "state"
    run = partial(prove, partial(troubles, profile=chosen.settings))
    sys.exit(Proof(name, run, *PROVED, holds=EQUAL, seeds=1_000, short=True).main(rest))
