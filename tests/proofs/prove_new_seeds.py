"""Run `prove-state` and `prove-members` on random seeds, and print how to repeat each failure.

    python -m tests.proofs.prove_new_seeds [--state 1000] [--members 200] [--jobs 2]

On their own, those two proofs always start at seed 1, so they simulate the same faults every time.
"""

import argparse
import random
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.support.proofs.git_revision import ROOT, revision

TIME_LIMIT = 1_800
"""The number of seconds after which a seed is stopped and counts as failed."""


def passes(proof: str, seed: int) -> bool:
    """Run one seed in its own process, so that a crash or a hang is also traced to its seed."""
    command = [sys.executable, "-m", f"tests.proofs.prove_{proof}", "--seed", str(seed)]
    try:
        done = subprocess.run(
            command, cwd=ROOT, check=False, capture_output=True, text=True, timeout=TIME_LIMIT
        )
    except subprocess.TimeoutExpired:
        output, passed = f"seed {seed} didn't finish within {TIME_LIMIT} seconds\n", False
    else:
        output, passed = done.stdout + done.stderr, done.returncode == 0
    if not passed:
        output += f"To repeat this failure, run: {repeat_command(proof, seed)}\n"
    print(output, end="", flush=True)
    return passed


def repeat_command(proof: str, seed: int) -> str:
    return f'make prove-{proof} ARGS="--seed {seed}"'


def main(arguments: Sequence[str] | None = None) -> int:
    """Return the exit status, which is 1 if any seed failed."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--state", type=int, default=1_000, help="number of seeds for prove-state")
    parser.add_argument("--members", type=int, default=200, help="the same for prove-members")
    parser.add_argument("--jobs", type=int, default=1, help="runs at a time (default: 1)")
    options = parser.parse_args(arguments)
    at = revision(".")
    failures = []
    for proof, count in ("state", options.state), ("members", options.members):
        seeds = random.sample(range(1_000_000, 1_000_000_000), count)
        print(f"prove-{proof} at revision {at}: {count} random seeds to run", flush=True)
        with ThreadPoolExecutor(options.jobs) as pool:
            results = zip(seeds, pool.map(partial(passes, proof), seeds), strict=True)
            failures += [repeat_command(proof, seed) for seed, passed in results if not passed]
    print(f"{len(failures)} of {options.state + options.members} seeds failed")
    if failures:
        python = sys.version.split()[0]
        print(f"To repeat the failures, check out revision {at}, and run with Python {python}:")
        print(*failures, sep="\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
