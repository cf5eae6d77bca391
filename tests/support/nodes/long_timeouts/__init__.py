"""Environment variables for real nodes whose timeouts must not expire on a slow machine.

A node can't tell a slow machine from a process that hangs. If a test isn't about a timeout, add
`LONG_TIMEOUTS` to the settings of its nodes. They still notice a crash immediately, because its
connections break.
"""

from pathlib import Path

from tests.support.child_process import ROOT
from tests.support.waiting import DEADLINE

LONG_TIMEOUTS = {
    "GOSSIP_LEASE_TERM": "60000",
    "GOSSIP_SUSPICION_TIMEOUT": f"{2 * DEADLINE * 1000:.0f}",
    # Python runs the `sitecustomize.py` in this directory, which extends the other timeouts.
    "PYTHONPATH": f"{Path(__file__).parent}:{ROOT}",
}
