"""The time of a write that waits for three copies, beside that of a plain one."""

import asyncio
import time

import msgspec

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection, post
from tests.benchmarks.load import percentile
from tests.benchmarks.nodes import cluster
from tests.benchmarks.spreading import PAUSE, WRITES

OPTIONS = {"plain": {}, "three": {"copies": 3}}


def copies() -> Values:
    """Write at one of three nodes."""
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
    "A write with copies",
    f"Three nodes that share a disk; {WRITES} writes of each kind in turn, one at a time. Each time"
    " runs from sending the `POST` until its answer.",
    copies,
    {
        "plain": Figure("a plain write is acknowledged", Unit.MILLISECONDS, "median"),
        "three": Figure("a write with `copies` 3 is acknowledged", Unit.MILLISECONDS, "median"),
    },
)
