"""Run the soak test and print the result.

    python -m tests.proofs.soak [--seconds 1200] [--seed N] [--keep DIRECTORY]

The seed determines the faults and their times, but real processes never run exactly the same way
twice. After a failure, the command prints the seed and the end of each log, and exits with status
1.

To understand the soak test, start with `Soak.run` in soak.py.
"""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from tests.benchmarks.machine import describe
from tests.proofs.soak.soak import Soak, interruptible
from tests.support.proofs.git_revision import revision

SOAKED = "gossip", "gossipnode", "tests/proofs/soak"


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description="Break real nodes on purpose.")
    parser.add_argument("--seconds", type=float, default=1_200, help="of faults (default: 1200)")
    parser.add_argument("--seed", type=int, help="chooses the faults (default: by the clock)")
    parser.add_argument("--keep", type=Path, help="directory for data and logs, kept afterwards")
    options = parser.parse_args(arguments)
    seed = int(time.time()) if options.seed is None else options.seed
    print(f"{describe()}; revision {revision(*SOAKED)}", flush=True)
    print(f"seed {seed}, {options.seconds:g} s", flush=True)
    with ExitStack() as stack:
        stack.enter_context(interruptible())
        directory = options.keep or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        directory.mkdir(parents=True, exist_ok=True)
        soak = Soak(directory, seed=seed, seconds=options.seconds, log=_log)
        try:
            report = soak.run()
        except KeyboardInterrupt:
            print("interrupted: all nodes are ended", flush=True)
            return 130
        except Exception:
            print(f"seed {seed}\n{soak.tails()}", flush=True)
            raise
        if report.failures:
            print(f"seed {seed}\n{soak.tails()}", flush=True)
    print(msgspec.json.format(msgspec.json.encode(report)).decode(), flush=True)
    return 1 if report.failures else 0


def _log(line: str) -> None:
    print(f"{datetime.now(UTC):%H:%M:%S} {line}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
