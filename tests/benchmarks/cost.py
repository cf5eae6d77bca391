"""Measures the memory and CPU time of an idle node, and the time that a restart takes."""

import time
from statistics import median

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.nodes import cluster, cpu, settle, single, start

IDLE_SECONDS = 20
STARTS = 5


def cost() -> Values:
    """Measure five idle nodes, and then time the restarts of a single node that has no peers."""
    with cluster(5) as nodes:
        for node in nodes:
            settle(node)
        used = [cpu(node) for node in nodes]
        time.sleep(IDLE_SECONDS)
        spent = median(cpu(node) - before for node, before in zip(nodes, used, strict=True))
        memory = median(node.resident() for node in nodes)
    starts = []
    with single() as node:
        for _ in range(STARTS):
            node.stop()
            starts.append(start(node))
    return {"memory": memory, "cpu": spent * 60 / IDLE_SECONDS, "start": median(starts)}


CASE = Case(
    "An idle node",
    "These nodes have no keys and no clients.",
    cost,
    {
        "memory": Figure(
            "Memory per node",
            Unit.MEGABYTES,
            "Resident memory. Median of the nodes in a five-node cluster.",
        ),
        "cpu": Figure(
            "CPU time per node per minute",
            Unit.SECONDS,
            f"Measured for {IDLE_SECONDS} s and scaled to a minute. Median of the nodes in a"
            " five-node cluster.",
        ),
        "start": Figure(
            "Restarting a node that has no peers",
            Unit.SECONDS,
            f"Time from starting the process until the node is ready. Median of {STARTS} restarts.",
        ),
    },
)
