"""Checks that the benchmarks run their cleanup code when a signal stops them."""

import signal
import subprocess
import sys

import pytest

from tests.support.proofs.git_revision import ROOT

# The benchmarks read the revision from Git.
pytestmark = pytest.mark.full

SCRIPT = """
import signal, sys
from tests.benchmarks import __main__ as benchmarks

def measure(names):
    try:
        signal.raise_signal(signal.SIGHUP)
        print("continued")
    finally:
        print("cleaned up")
    return []

signal.signal(signal.SIGHUP, signal.Handlers[sys.argv[1]])
sys.argv[1:] = ["restart"]
benchmarks.measure = measure
benchmarks.main()
"""


def output_after_hangup(inherited: signal.Handlers) -> list[str]:
    command = [sys.executable, "-c", SCRIPT, inherited.name]
    done = subprocess.run(
        command, cwd=ROOT, check=False, capture_output=True, text=True, timeout=60
    )
    return done.stdout.splitlines()


def test_sighup_stops_benchmarks_and_runs_cleanup() -> None:
    output = output_after_hangup(signal.SIG_DFL)
    assert "cleaned up" in output
    assert "continued" not in output


def test_benchmarks_ignore_sighup_under_nohup() -> None:
    assert "continued" in output_after_hangup(signal.SIG_IGN)
