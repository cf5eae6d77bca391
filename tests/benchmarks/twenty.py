"""Writes and a frozen node in a cluster of twenty."""

import asyncio
import time
from functools import partial
from pathlib import Path
from statistics import median

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.failures import freeze
from tests.benchmarks.http import Connection
from tests.benchmarks.nodes import cluster, key_count
from tests.benchmarks.spreading import seen, single_writes, write_once
from tests.support.cluster import Cluster
from tests.support.process import NodeProcess
from tests.support.waiting import eventually

WRITES = 60
IN_A_ROW = 500
ROWS = 3
FREEZES = 5


def twenty(size: int = 20, checkout: Path | None = None) -> Values:
    """Write single keys, then many in a row; then freeze some nodes in turn."""
    with cluster(size, checkout=checkout) as nodes:
        return {
            "write": median(asyncio.run(single_writes(nodes, WRITES))),
            "row": median(asyncio.run(_in_a_row(nodes, turn)) for turn in range(ROWS)),
            "frozen": median(freeze(nodes, victim) for victim in nodes.nodes[:FREEZES]),
        }


async def _in_a_row(nodes: Cluster, turn: int) -> float:
    """Seconds from the first write until every node has all; each write awaits its answer."""
    writer, *others = [await Connection.open(node.port) for node in nodes]
    wanted = key_count(nodes.nodes[0]) + IN_A_ROW
    began = time.perf_counter()
    for number in range(IN_A_ROW):
        last = await write_once(writer, f"row-{turn}-{number}", number)
    await asyncio.gather(*(seen(other, last) for other in others))
    seconds = time.perf_counter() - began
    for node in nodes:
        # The last write can overtake others. Only then does the time of counting belong to it.
        if not _has(node, wanted):
            eventually(partial(_has, node, wanted))
            seconds = time.perf_counter() - began
    for connection in (writer, *others):
        connection.close()
    return seconds


def _has(node: NodeProcess, keys: int) -> bool:
    return key_count(node) == keys


CASE = Case(
    "Twenty nodes",
    "They share the cores. The writes begin as soon as all are linked.",
    twenty,
    {
        "write": Figure(
            "a write is on all twenty", Unit.MILLISECONDS, f"as with five; median of {WRITES}"
        ),
        "row": Figure(
            f"{IN_A_ROW} writes in a row are on all twenty",
            Unit.SECONDS,
            f"from the first request; one client awaits each response; median of {ROWS}",
        ),
        "frozen": Figure(
            "all suspect a frozen node", Unit.SECONDS, f"as with five; median of {FREEZES} nodes"
        ),
    },
)
