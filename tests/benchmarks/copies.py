"""Compares the response time of an ordinary write with one that waits for three copies."""

import asyncio
import time

import msgspec

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection, post
from tests.benchmarks.load import percentile
from tests.benchmarks.nodes import cluster

WRITES = 300
PAUSE = 0.02
"""Seconds between writes, so that the node replicates each one separately."""
OPTIONS = {"plain": {}, "three": {"copies": 3}}


def copies() -> Values:
    """Send both kinds of write to one node of a three-node cluster, and return the medians."""
    with cluster(3) as nodes:
        return asyncio.run(_medians(nodes.nodes[0].port))


async def _medians(port: int) -> Values:
    connection = await Connection.open(port)
    times: dict[str, list[float]] = {name: [] for name in OPTIONS}
    for number in range(WRITES):
        for name, options in OPTIONS.items():
            request = post(msgspec.json.encode({"key": f"{name}-{number}", "value": 1, **options}))
            began = time.perf_counter()
            answer = await connection.ask(request)
            times[name].append(time.perf_counter() - began)
            assert answer.status == 201, answer
            await asyncio.sleep(PAUSE)
    connection.close()
    return {name: percentile(each, 0.5) for name, each in times.items()}


CASE = Case(
    "Writes that wait for replication",
    "A write with the `copies` option waits until that many nodes have stored it. In this"
    " benchmark, three nodes share one disk. A client alternates between ordinary writes and"
    " writes with `copies`, and sends one request at a time.",
    copies,
    {
        "plain": Figure(
            "Response time of an ordinary write",
            Unit.MILLISECONDS,
            f"Median of {WRITES} `POST` requests.",
        ),
        "three": Figure(
            "Response time of a write with `copies` set to 3",
            Unit.MILLISECONDS,
            f"Median of {WRITES} `POST` requests.",
        ),
    },
)
