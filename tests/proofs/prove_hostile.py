"""Runs the frame and handshake fuzzers against the core, with many seeds.

    python -m tests.proofs.prove_hostile [--seeds 40] [--jobs 2]

To reproduce a failure, call `prove(SEED, "")` with the seed that failed.
"""

import sys
import time
import traceback

from tests.support.fuzzing.attack import Attack
from tests.support.fuzzing.handshakes import attack_first_joins, attack_handshakes
from tests.support.proofs import proof

PROVED = (
    *(
        "gossip/core",
        "tests/support/fuzzing/attack.py",
        "tests/support/fuzzing/mutating.py",
    ),
    *("tests/support/core/core_harness.py", "tests/support/core/frames.py"),
    *("tests/support/fuzzing/handshakes.py", "tests/support/core/core_handshake.py"),
)
STEPS = 50_000
"""The number of steps per seed, which takes about ten seconds. Nine in ten steps send a frame."""
STEPS_A_HANDSHAKE = 100
SURVIVED = "survived"


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of a seed. The outcome is `survived`, or the end of the traceback."""

    frames: int
    """The number of frames that were sent."""


def prove(seed: int, at: str, steps: int = STEPS) -> Run:
    """Run one seed."""
    began = time.monotonic()
    attack = Attack(seed)
    outcome = SURVIVED
    try:
        attack.run(steps)
        attack_handshakes(seed, steps // STEPS_A_HANDSHAKE)
        attack_first_joins(seed, steps // STEPS_A_HANDSHAKE)
    except Exception:  # noqa: BLE001  # any exception is reported as the outcome
        outcome = traceback.format_exc()[-2_000:]
    return Run(
        revision=at,
        seed=seed,
        frames=attack.frames,
        outcome=outcome,
        seconds=round(time.monotonic() - began, 1),
    )


if __name__ == "__main__":
    sys.exit(proof.Proof("hostile", prove, *PROVED, holds=SURVIVED, seeds=40).main())
