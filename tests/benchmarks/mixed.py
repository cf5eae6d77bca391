"""Measures replication between three gossipnode nodes and three fake legacy nodes.

All have their default settings. The fakes come from `tests.compatibility.interop`, and run in
this process.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import AsyncExitStack
from statistics import median

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection, write_once
from tests.benchmarks.nodes import PATIENCE, TICK, cluster, key_count
from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings
from tests.support.nodes.cluster import Cluster

WRITES = 50
PAUSE = 0.02
"""Seconds between writes, so that the node replicates each one separately."""
KEYS = 1_000
ROUNDS = 3


def mixed() -> Values:
    """Time writes from a gossipnode node to the fakes, and then from a fake to the real nodes."""
    with cluster(3) as ours:
        return asyncio.run(_with_doubles(ours))


async def _with_doubles(ours: Cluster) -> Values:
    async with AsyncExitStack() as stack:
        settings = [Settings(f"legacy-{n}", bootstrap=(ours.nodes[0].url,)) for n in range(3)]
        doubles = [await stack.enter_async_context(Double(each)) for each in settings]
        await _until(lambda: all(len(double.node.peers.active()) == 5 for double in doubles))
        writer = await Connection.open(ours.nodes[0].port)
        stack.callback(writer.close)
        return {
            "to": median([await _to_doubles(writer, doubles, n) for n in range(WRITES)]),
            "from": median([await _from_double(doubles[1], ours, n) for n in range(ROUNDS)]),
        }


async def _to_doubles(writer: Connection, doubles: list[Double], number: int) -> float:
    await asyncio.sleep(PAUSE)
    key = f"ours-{number}"
    began = time.perf_counter()
    await write_once(writer, key, number)
    await _until(lambda: all(key in double.node.state.entries for double in doubles))
    return time.perf_counter() - began


async def _from_double(double: Double, ours: Cluster, turn: int) -> float:
    for number in range(KEYS):
        double.set(f"legacy-{turn}-{number}", number)
    wanted = len(double.node.state.entries)
    began = time.perf_counter()
    async with asyncio.timeout(PATIENCE):
        for node in ours:
            # Make the blocking request in a thread, because the fakes run on this event loop.
            while await asyncio.to_thread(key_count, node) < wanted:
                await asyncio.sleep(0.05)
    return time.perf_counter() - began


async def _until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(PATIENCE):
        while not condition():
            await asyncio.sleep(TICK)


CASE = Case(
    "A cluster that includes legacy nodes",
    "Legacy nodes run the earlier TypeScript implementation, and can share a cluster with"
    " gossipnode during a migration. This benchmark uses three"
    " gossipnode nodes and three fake legacy nodes. The fakes are written in Python, and have"
    " the same protocol and timers as real legacy nodes.",
    mixed,
    {
        "to": Figure(
            "Replicating a write from a gossipnode node to all three fakes",
            Unit.MILLISECONDS,
            f"Measured from sending the write. Median of {WRITES} writes.",
        ),
        "from": Figure(
            f"Replicating {KEYS:,} keys from a fake to all three gossipnode nodes",
            Unit.SECONDS,
            f"Measured from the last write. Median of {ROUNDS} consecutive runs.",
        ),
    },
)
