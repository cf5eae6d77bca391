"""Measures three nodes as a key-value store: reads, writes, watchers, restarts and joins.

Each workload is a separate function, so that `compare` can run it on several clusters in turn.
"""

import asyncio
import resource
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, closing, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from gossipnode.client import Client, Write, in_batches
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.documents import document
from tests.benchmarks.http import Connection, get, post
from tests.benchmarks.load import CONNECTIONS, SECONDS, requests, write
from tests.benchmarks.nodes import PATIENCE, cluster, cpu, key_count, settle, start
from tests.benchmarks.streams import following
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import ROOT, NodeProcess, clean_environment
from tests.support.waiting import eventually

KEYS = 200_000
VALUE = document(100)
SINGLE_KEYS = 300
WATCHERS = 1_000
CHANGES = 10
ROUNDS = 3

_FIRST_KEY = "batch/0"
_POLL = 0.05
"""Seconds between polls of a busy node. Polling more often would slow the node down."""
_PAUSE = 0.05
"""Seconds between two changes, so that the watchers receive each change separately."""


class Cost(NamedTuple):
    """The elapsed time and the CPU time of one operation, in seconds."""

    elapsed: float
    processor: float
    """The total CPU time of the measured processes, excluding the client that generates load."""


def three_nodes(keys: int = KEYS) -> Values:
    """Fill one cluster, and use it for all figures."""
    with cluster(3) as nodes:
        values = {
            "batches": 1 / batches(nodes, range(keys)).elapsed,
            "memory": memory(nodes),
            "restart": restart(nodes).elapsed,
            "join": join(nodes).elapsed,
        }

        def seconds(load: Callable[[Cluster], Cost]) -> float:
            return median(load(nodes).elapsed for _ in range(ROUNDS))

        values |= {load.__name__: 1 / seconds(load) for load in (reads, writes, single_writes)}
        return values | {"command": seconds(command)}


def batches(nodes: Cluster, numbers: range) -> Cost:
    """Write the numbered keys, wait until all nodes have them, and return the cost per key."""
    wanted = key_count(nodes.nodes[0]) + len(numbers)
    with _client(nodes) as client, _processor_time(nodes) as used:
        began = time.perf_counter()
        for batch in in_batches(Write(f"batch/{number}", VALUE) for number in numbers):
            client.batch(batch)
        for node in nodes:
            _wait_for_keys(node, wanted)
        elapsed = time.perf_counter() - began
    return Cost(elapsed / len(numbers), sum(used) / len(numbers))


def memory(nodes: Cluster) -> float:
    """Return the median resident memory of the nodes, in bytes."""
    return median(node.resident() for node in nodes)


def restart(nodes: Cluster) -> Cost:
    """Restart the last node."""
    node = nodes.nodes[-1]
    node.stop(PATIENCE)
    cost = Cost(start(node, _POLL), cpu(node))
    nodes.wait_whole()
    settle(node, 0.2)
    return cost


def join(nodes: Cluster) -> Cost:
    """Replace the last node by an empty one."""
    *others, node = nodes
    wanted = key_count(node)
    node.stop(PATIENCE)
    node.forget()
    with _processor_time(Cluster.of(others)) as used:
        began = time.perf_counter()
        node.start()
        node.wait_ready(PATIENCE)
        _wait_for_keys(node, wanted)
        elapsed = time.perf_counter() - began
        settle(node, 0.2)
    return Cost(elapsed, sum(used) + cpu(node))


def reads(nodes: Cluster) -> Cost:
    """Read one key on many connections."""
    request = get(f"/gossip/data/{_FIRST_KEY.replace('/', '%2F')}")
    return _requests(nodes, lambda _: request, 200)


def writes(nodes: Cluster) -> Cost:
    """Write different keys on many connections."""
    return _requests(nodes, write, 201)


def single_writes(nodes: Cluster) -> Cost:
    """Write keys one after another, with the Python client."""
    with _client(nodes) as client, _processor_time(nodes) as used:
        began = time.perf_counter()
        for number in range(SINGLE_KEYS):
            client.set(f"single/{number}", VALUE)
        elapsed = time.perf_counter() - began
    return Cost(elapsed / SINGLE_KEYS, sum(used) / SINGLE_KEYS)


def watchers(nodes: Cluster) -> Cost:
    """Change a key that many clients are watching, and return the cost per change."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    cost = asyncio.run(_changes(nodes))
    # Wait until the node has closed these streams, before the next run opens another thousand.
    settle(nodes.nodes[0], 0.2)
    return cost


def command(nodes: Cluster, checkout: Path = ROOT) -> Cost:
    """Time the `gossipnode get` command, using the code in `checkout`."""
    line = [NodeProcess.python, "-m", "gossipnode", "get", _FIRST_KEY, "--url", _url(nodes)]
    used, began = _children_seconds(), time.perf_counter()
    printed = subprocess.check_output(line, cwd=checkout, env=clean_environment(), text=True)
    assert VALUE["id"] in printed, printed
    return Cost(time.perf_counter() - began, _children_seconds() - used)


async def _changes(nodes: Cluster) -> Cost:
    port, times = nodes.nodes[0].port, []
    async with AsyncExitStack() as stack:
        path = "/gossip/events?types=data_set&prefix=watched"
        streams = [await stack.enter_async_context(following(port, path)) for _ in range(WATCHERS)]
        connection = stack.enter_context(closing(await Connection.open(port)))
        with _processor_time(nodes) as used:
            for number in range(CHANGES):
                await asyncio.sleep(_PAUSE)
                began = time.perf_counter()
                response = await connection.ask(post(b'{"key":"watched","value":%d}' % number))
                assert response.status == 201, response
                for stream in streams:
                    await stream.events()
                times.append(time.perf_counter() - began)
    return Cost(median(times), sum(used) / CHANGES)


def _requests(nodes: Cluster, make: Callable[[int], bytes], status: int) -> Cost:
    ports = [nodes.nodes[0].port]
    with _processor_time(nodes) as used:
        load = asyncio.run(
            requests(ports, make, status=status, connections=CONNECTIONS, seconds=SECONDS)
        )
    return Cost(1 / load.per_second, sum(used) / load.answered)


@contextmanager
def _processor_time(nodes: Cluster) -> Iterator[list[float]]:
    """Yield a list that is filled with each node's CPU time when the block exits.

    The time includes any work that the nodes still do afterwards, until they are idle.
    """
    before, used = [cpu(node) for node in nodes], list[float]()
    yield used
    for node in nodes:
        settle(node, 0.15)
    used += (cpu(node) - earlier for node, earlier in zip(nodes, before, strict=True))


def _children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _wait_for_keys(node: NodeProcess, wanted: int) -> None:
    eventually(lambda: key_count(node) == wanted, within=PATIENCE, pause=_POLL)


def _url(nodes: Cluster) -> str:
    return f"http://127.0.0.1:{nodes.nodes[0].port}"


def _client(nodes: Cluster) -> Client:
    return Client(_url(nodes))


CASE = Case(
    "Reads and writes in a three-node cluster",
    f"The benchmark first fills the cluster with {KEYS:,} keys, each with an object of 100 bytes."
    " All clients connect to the same node. `Client` is the Python client.",
    three_nodes,
    {
        "reads": Figure(
            "Reads",
            Unit.PER_SECOND,
            f"{CONNECTIONS} connections send `GET /gossip/data/:key` for {SECONDS} s. Median of"
            f" {ROUNDS} runs.",
        ),
        "writes": Figure(
            "Durable writes",
            Unit.PER_SECOND,
            f"{CONNECTIONS} connections send `POST /gossip/data` for {SECONDS} s. Median of"
            f" {ROUNDS} runs.",
        ),
        "single_writes": Figure(
            "Durable writes from a single client",
            Unit.PER_SECOND,
            f"The client calls `Client.set()` for {SINGLE_KEYS} keys, one after another. Median"
            f" of {ROUNDS} runs.",
        ),
        "batches": Figure(
            "Keys written in batches",
            Unit.PER_SECOND,
            "`Client.batch()` sends 1,000 keys per request. The run ends when all three nodes"
            f" have all {KEYS:,} keys. Measured once.",
        ),
        "memory": Figure(
            f"Memory per node with {KEYS:,} keys",
            Unit.MEGABYTES,
            "Resident memory after the keys are written. Median of the three nodes.",
        ),
        "restart": Figure(
            f"Restarting a node with {KEYS:,} keys",
            Unit.SECONDS,
            "Time from starting the process until the node is ready. Measured once.",
        ),
        "join": Figure(
            "Adding an empty node",
            Unit.SECONDS,
            "Time from starting the process until the node is ready and has all the keys."
            " Measured once.",
        ),
        "command": Figure(
            "Running the `gossipnode get` command",
            Unit.MILLISECONDS,
            f"Time from starting the command until it exits. Median of {ROUNDS} runs.",
        ),
    },
)
