"""Many keys into a running cluster, one by one and in batches."""

import time
from collections.abc import Callable
from statistics import median

from gossipnode.client import Client, Write, in_batches
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.nodes import PATIENCE, cluster, key_count
from tests.support.cluster import Cluster
from tests.support.waiting import eventually

KEYS = 100_000
SINGLE_KEYS = 1_000
"""Keys that go in one request each; all `KEYS` would take minutes at the same rate."""
ROUNDS = 3
VALUE = "x" * 98
"""100 bytes as JSON."""


def bulk(keys: int = KEYS) -> Values:
    """Keys a second that one client gets onto all of three nodes."""

    def singly() -> None:
        prefix = time.time_ns()
        for number in range(SINGLE_KEYS):
            client.set(f"single/{prefix}/{number}", VALUE)

    def batched() -> None:
        for batch in in_batches(Write(f"batch/{number}", VALUE) for number in range(keys)):
            client.batch(batch)

    with cluster(3) as nodes, Client(f"http://127.0.0.1:{nodes.nodes[0].port}") as client:
        return {
            "singly": median(_rate(nodes, singly, SINGLE_KEYS) for _ in range(ROUNDS)),
            "batched": _rate(nodes, batched, keys),
        }


def _rate(nodes: Cluster, write: Callable[[], None], keys: int) -> float:
    wanted = key_count(nodes.nodes[0]) + keys
    began = time.perf_counter()
    write()
    eventually(
        lambda: all(key_count(node) == wanted for node in nodes), within=PATIENCE, pause=0.02
    )
    return keys / (time.perf_counter() - began)


CASE = Case(
    "Many keys into a running cluster",
    "One Python client writes values of 100 bytes at one of three nodes. The time runs until all"
    " three have all keys.",
    bulk,
    {
        "singly": Figure(
            "keys written with one request each",
            Unit.PER_SECOND,
            f"{SINGLE_KEYS:,} keys by `Client.set`; median of {ROUNDS}",
        ),
        "batched": Figure(
            "keys written in batches",
            Unit.PER_SECOND,
            f"{KEYS:,} keys by `Client.batch`, 1,000 in a request; once",
        ),
    },
)
