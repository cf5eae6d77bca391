"""Time until a write has reached all of five nodes."""

import asyncio
import time

import msgspec

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection, get, post
from tests.benchmarks.load import percentile
from tests.benchmarks.nodes import cluster
from tests.support.cluster import Cluster

WRITES = 300
PAUSE = 0.02
"""Seconds between single writes, so that each is sent alone."""

_encode = msgspec.json.Encoder().encode


def spreading() -> Values:
    """Write at each of five nodes in turn."""
    with cluster(5) as nodes:
        times = asyncio.run(single_writes(nodes, WRITES))
    return {"median": percentile(times, 0.5), "p99": percentile(times, 0.99)}


async def single_writes(nodes: Cluster, writes: int) -> list[float]:
    """Seconds from sending a `POST` until a `GET` at each other node returns the value.

    The answer to the `POST` means that the writer shows the value. Then each other node is asked
    again after each 404. These requests slow the nodes down, and the time of the last one counts.
    """
    connections = [await Connection.open(node.port) for node in nodes]
    times = []
    for number in range(writes):
        key = f"single-{number}"
        writer, *others = connections[number % len(nodes) :] + connections[: number % len(nodes)]
        began = time.perf_counter()
        request = await write_once(writer, key, number)
        await asyncio.gather(*(seen(other, request) for other in others))
        times.append(time.perf_counter() - began)
        await asyncio.sleep(PAUSE)
    for connection in connections:
        connection.close()
    return times


async def write_once(connection: Connection, key: str, value: object) -> bytes:
    """Write a key; return the request that reads it."""
    answer = await connection.ask(post(_encode({"key": key, "value": value})))
    assert answer.status == 201, answer
    return get(f"/gossip/data/{key}")


async def seen(connection: Connection, request: bytes) -> None:
    """Repeat the request until the key exists."""
    while (await connection.ask(request)).status != 200:
        pass


CASE = Case(
    "A write in a cluster of five",
    f"{WRITES} writes, at each node in turn. Each time runs from sending the `POST` until a `GET`"
    " at every other node has returned the value.",
    spreading,
    {
        "median": Figure("a write is on all five nodes", Unit.MILLISECONDS, "median"),
        "p99": Figure("the same", Unit.MILLISECONDS, "99th percentile"),
    },
)
