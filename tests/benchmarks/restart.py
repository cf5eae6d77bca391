"""Measures the time that an empty node needs to restart."""

from statistics import median

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.nodes import single, start

STARTS = 5


def restart() -> Values:
    """Time the restarts of a single node that has no peers."""
    starts = []
    with single() as node:
        for _ in range(STARTS):
            node.stop()
            starts.append(start(node))
    return {"start": median(starts)}


CASE = Case(
    "An empty node",
    "This node has no keys and no clients.",
    restart,
    {
        "start": Figure(
            "Restarting a node that has no peers",
            Unit.SECONDS,
            f"Time from starting the process until the node is ready. Median of {STARTS} restarts.",
        ),
    },
)
