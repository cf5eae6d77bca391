"""Measures the slowest HTTP response while one peer, or eight, flood a node with updates."""

import asyncio
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection, get
from tests.benchmarks.load import flood, masked, updates
from tests.benchmarks.nodes import TICK, settle, single
from tests.support.nodes.node_process import NodeProcess

FRAMES = 20_000
"""The total number of frames from all peers, so that both kinds of flood are the same size."""
ROUNDS = 5


def flooding() -> Values:
    """Return the slowest response time with one peer and with eight, as medians of the rounds."""
    longest: dict[int, list[float]] = {1: [], 8: []}
    with single() as node:
        for _ in range(ROUNDS):
            for links, seen in longest.items():
                version, each = time.time_ns() // 1_000_000, FRAMES // links
                streams = [masked(updates(f"{n}-of-{links}", each, version)) for n in range(links)]
                seen.append(asyncio.run(longest_answer(node, streams)))
                settle(node, 0.2)
    return {"one": statistics.median(longest[1]), "eight": statistics.median(longest[8])}


async def longest_answer(node: NodeProcess, streams: list[bytes]) -> float:
    """Flood the node from another process, and return the slowest HTTP response time meanwhile."""
    connection = await Connection.open(node.port)
    request = get("/gossip/health")
    longest = 0.0
    for _ in _while_running(partial(flood, node.port, streams)):
        asked = time.perf_counter()
        await connection.ask(request)
        longest = max(longest, time.perf_counter() - asked)
        await asyncio.sleep(TICK)
    connection.close()
    return longest


def _while_running(work: Callable[[], None]) -> Iterator[None]:
    """Run this work in another process, and yield until it ends."""
    # Spawn the process, because a fork would inherit this process's event loop and the state of its
    # threads.
    with ProcessPoolExecutor(1, get_context("spawn")) as other:
        future: Future[None] = other.submit(work)
        while not future.done():
            yield
        future.result()


CASE = Case(
    "Response time under heavy replication traffic",
    "Peers send updates to one node as fast as the node can read them. Each update is a"
    " separate WebSocket message, which is encoded in advance. Meanwhile, a client requests"
    " `/gossip/health` every few milliseconds.",
    flooding,
    {
        "one": Figure(
            "Slowest HTTP response while one peer sends updates",
            Unit.MILLISECONDS,
            f"The peer sends {FRAMES:,} updates. Median of {ROUNDS} runs.",
        ),
        "eight": Figure(
            "Slowest HTTP response while eight peers send updates",
            Unit.MILLISECONDS,
            f"Each peer sends {FRAMES // 8:,} updates, all at the same time. Median of {ROUNDS}"
            " runs.",
        ),
    },
)
