"""The same seed gives the same trace, even in another process with other string hashes."""

import sys

import pytest

from tests.simulation.acceptance import acceptance
from tests.support.child_process import run_python

pytestmark = pytest.mark.quick


def digest(seed: int) -> str:
    """Return the digest of a small run of the acceptance scenario."""
    return acceptance(seed, size=5, minutes=0.5).run().world.trace.digest


def digest_elsewhere(seed: int, hash_seed: str) -> str:
    program = f"from {__name__} import digest; print(digest({seed}))"
    child = run_python(
        "-c", program, env={"PYTHONHASHSEED": hash_seed, "PYTHONPATH": ":".join(sys.path)}
    )
    return child.stdout.strip()


def test_the_trace_depends_on_the_seed_and_not_on_string_hashes() -> None:
    here = digest(1)
    assert digest_elsewhere(1, hash_seed="1") == digest_elsewhere(1, hash_seed="2") == here
    assert digest(2) != here
