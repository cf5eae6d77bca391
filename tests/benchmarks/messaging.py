"""Measures queries and bursts of messages in a five-node cluster.

Each is timed from sending the request until all five clients have received it or replied.
"""

import asyncio
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack, closing
from statistics import median

import msgspec

from tests.benchmarks import nodes
from tests.benchmarks.bursts import flood
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection
from tests.benchmarks.streams import Stream, following, opened, posting

ROUNDS = 50
PAUSE = 0.1
"""Seconds to wait before each query."""
BURST = 10_000
BURSTS = 3
MESSAGES = "/gossip/messages"


def messaging() -> Values:
    """Time single queries, and then bursts of messages."""
    with nodes.cluster(5) as cluster:
        ports = [node.port for node in cluster]
        query = asyncio.run(_queries(ports))
        burst = median(_burst(ports) for _ in range(BURSTS))
    return {"query": query, "burst": burst}


def _burst(ports: Sequence[int]) -> float:
    outcome = asyncio.run(flood(ports[0], ports, BURST, size=100))
    for heard in outcome.heard:
        assert heard.numbers == list(range(BURST)), (len(heard.numbers), heard.others)
    return outcome.seconds


async def _queries(ports: Sequence[int]) -> float:
    async with AsyncExitStack() as stack:
        listeners = [await stack.enter_async_context(following(port, MESSAGES)) for port in ports]
        connections = [stack.enter_context(closing(await Connection.open(port))) for port in ports]
        asked = (ports[number % len(ports)] for number in range(ROUNDS))
        return median([await _query(port, listeners, connections) for port in asked])


async def _query(port: int, listeners: Sequence[Stream], repliers: Sequence[Connection]) -> float:
    await asyncio.sleep(PAUSE)
    replying = asyncio.gather(*map(_reply, listeners, repliers, strict=True))
    request = posting(MESSAGES, {"topic": "question", "value": 1, "wait": 10})
    began = time.perf_counter()
    async with opened(port, request) as replies:
        count = 0
        while count < len(listeners):
            events = await replies.events()
            assert all(kind == b"reply" for kind, _ in events), events
            count += len(events)
        elapsed = time.perf_counter() - began
    await replying
    return elapsed


async def _reply(listener: Stream, connection: Connection) -> None:
    [(_, data)] = await listener.events()
    question = msgspec.json.decode(data)
    reply = {"topic": question["reply"], "value": "here", "to": question["from"]}
    assert (await connection.ask(posting(MESSAGES, reply))).status == 202


CASE = Case(
    "Messages and queries",
    "Applications can send messages through the cluster without storing"
    " them. A query is a message that asks for replies. In this benchmark, each of five nodes"
    " has one client that listens for messages. Each time is measured from sending the request.",
    messaging,
    {
        "query": Figure(
            "Collecting the replies to a query from all five clients",
            Unit.MILLISECONDS,
            f"Each client replies immediately over HTTP. Median of {ROUNDS} queries.",
        ),
        "burst": Figure(
            f"Delivering {BURST:,} messages to all five clients",
            Unit.SECONDS,
            "Each request contains 1,000 messages of 100 bytes. Every message must arrive, in"
            f" the right order. Median of {BURSTS} runs.",
        ),
    },
)
