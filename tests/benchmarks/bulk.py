"""Many keys into a running cluster, and one change to many watchers."""

import asyncio
import time
from collections.abc import Callable

from gossipnode.client import Client, Write, in_batches
from tests.benchmarks import nodes
from tests.benchmarks.http import Connection, post
from tests.support.cluster import Cluster
from tests.support.process import NodeProcess
from tests.support.waiting import eventually
from tests.support.watchers import read_until, watchers

KEYS = 100_000
SINGLE_KEYS = 2_000
"""Keys that go in one request each; all `KEYS` would take minutes at the same rate."""
VALUE = "x" * 100
CONNECTIONS = 16
WATCHERS = 1_000


def bulk_writes() -> dict[str, float]:
    """Keys a second that one client gets onto all of three nodes, in batches and one by one."""

    def singly(client: Client) -> None:
        for number in range(SINGLE_KEYS):
            client.set(f"single/{number}", VALUE)

    def parallel(_: Client) -> None:
        asyncio.run(_write_in_parallel(cluster.nodes[0].port))

    def batched(client: Client) -> None:
        for batch in in_batches(Write(f"batch/{number}", VALUE) for number in range(KEYS)):
            client.batch(batch)

    with nodes.cluster(3) as cluster:
        single = _seconds(cluster, singly, SINGLE_KEYS)
        together = _seconds(cluster, parallel, 2 * SINGLE_KEYS)
        whole = _seconds(cluster, batched, 2 * SINGLE_KEYS + KEYS)
    return {
        "keys_per_second_one_request_each": SINGLE_KEYS / single,
        "keys_per_second_one_request_each_16_connections": SINGLE_KEYS / together,
        "keys_per_second_in_batches": KEYS / whole,
        "batches_gain": KEYS / whole / (SINGLE_KEYS / single),
    }


async def _write_in_parallel(port: int) -> None:
    numbers = iter(range(SINGLE_KEYS))

    async def write() -> None:
        connection = await Connection.open(port)
        for number in numbers:
            body = f'{{"key":"parallel/{number}","value":"{VALUE}"}}'
            assert (await connection.ask(post(body.encode()))).status == 201
        connection.close()

    await asyncio.gather(*(write() for _ in range(CONNECTIONS)))


def _seconds(cluster: Cluster, write: Callable[[Client], None], keys: int) -> float:
    """The time from the first write until every node has so many keys."""
    with Client(f"http://127.0.0.1:{cluster.nodes[0].port}") as client:
        began = time.perf_counter()
        write(client)
        eventually(
            lambda: all(_count(node) == keys for node in cluster),
            within=120,
            pause=0.05,
        )
        return time.perf_counter() - began


def _count(node: NodeProcess) -> int:
    count: int = node.client.get("/gossip/state?limit=1").json["state"]["dataCount"]
    return count


def many_watchers() -> dict[str, float]:
    """The memory of 1,000 watchers of one key, and the time until the last hears of a write."""
    with nodes.single() as node:
        before = node.resident()
        with watchers(node.port, ["key=config"] * WATCHERS) as streams:
            memory = node.resident() - before
            began = time.perf_counter()
            node.client.set("config", 4711)
            for stream in streams:
                read_until(stream, b'"value":4711')
            return {"watchers_memory": memory, "watchers_all_told": time.perf_counter() - began}


CASES = {"bulk_writes": bulk_writes, "many_watchers": many_watchers}
