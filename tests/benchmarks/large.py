"""Measures a node with a million keys: restarting it, listing keys and adding a second node."""

import resource
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from statistics import median

from gossip.services import LIMITS
from gossip.stores.location import SQLITE_FILE
from gossipnode.client import Client, Write, in_batches
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.documents import document
from tests.benchmarks.nodes import PATIENCE, key_count, settle, single, start
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

KEYS = 1_000_000
FEW = 10_000
TOMBSTONES = 200_000
VALUE = document(200)
ROUNDS = 25
BLOCK = 512
"""The size in bytes of the blocks that getrusage(2) counts."""


def large(keys: int = KEYS, tombstones: int = TOMBSTONES) -> Values:
    """Fill one node once, and use it for all figures except the listing among tombstones."""
    with tempfile.TemporaryDirectory() as directory:
        full, small, newcomer = (
            NodeProcess(port, Path(directory, str(port))) for port in free_ports(3)
        )
        with full:
            _fill(full, keys)
            full.stop(PATIENCE)
            values = {"start": start(full)}
            settle(full)
            values["memory"] = full.resident()
            with small:
                _fill(small, FEW)
                values |= _listings({"few": (small, FEW), "many": (full, keys)})
            values |= _join(newcomer, full)
    return values | {"tombstones": _listing_among_tombstones(tombstones)}


def _fill(node: NodeProcess, keys: int) -> None:
    """Write in batches, two at a time, so that the node never waits for its client."""
    step = LIMITS.batch_keys

    def write(first: int) -> None:
        client.batch(Write(_key(number), VALUE) for number in range(first, min(keys, first + step)))

    with _client(node) as client, ThreadPoolExecutor(2) as threads:
        list(threads.map(write, range(0, keys, step)))


def _listings(nodes: dict[str, tuple[NodeProcess, int]]) -> Values:
    """Time the listings, alternating between the nodes so that machine load affects all equally."""
    times: dict[str, list[float]] = defaultdict(list)
    for _ in range(ROUNDS):
        for size, (node, keys) in nodes.items():
            for name, seconds in _list_last(node, keys):
                times[f"{name}_{size}"].append(seconds)
    return {name: median(each) for name, each in times.items()}


def _list_last(node: NodeProcess, keys: int) -> Iterator[tuple[str, float]]:
    """Time each way of listing the last keys, immediately after writing a new key."""
    ten = _key(keys - 10)[:-1]

    def prefix() -> None:
        assert len(node.client.data(ten)) == 10

    def page() -> None:
        answer = node.client.get(f"/gossip/data?after={_key(keys - 200)}&limit=100")
        assert len(answer.json["data"]) == 100

    def watch() -> None:
        with closing(client.watch(ten, current=True)) as changes:
            next(changes)

    with _client(node) as client:
        for listing in prefix, page, watch:
            client.set(f"added/{time.time_ns()}", 1)
            began = time.perf_counter()
            listing()
            yield listing.__name__, time.perf_counter() - began


def _listing_among_tombstones(tombstones: int) -> float:
    """Time a listing of ten keys that are spread evenly among deleted keys with the same prefix."""
    keys = tombstones + 10
    kept = {keys * part // 10 for part in range(10)}
    deletes = (Write(_key(number), delete=True) for number in range(keys) if number not in kept)
    times = []
    with single() as node, _client(node) as client:
        _fill(node, keys)
        for batch in in_batches(deletes):
            client.batch(batch)
        settle(node)
        for _ in range(ROUNDS):
            client.set(f"added/{time.time_ns()}", 1)
            began = time.perf_counter()
            assert len(node.client.data("key/")) == 10
            times.append(time.perf_counter() - began)
    return median(times)


def _join(newcomer: NodeProcess, full: NodeProcess) -> Values:
    newcomer.settings["GOSSIP_BOOTSTRAP_PEERS"] = full.url
    keys = key_count(full)
    try:
        began = time.perf_counter()
        newcomer.start()
        newcomer.wait_ready(PATIENCE)
        eventually(lambda: key_count(newcomer) == keys, within=PATIENCE)
        seconds = time.perf_counter() - began
        settle(newcomer)
        # Linux adds all of a child's disk writes to this counter when the child exits, so read the
        # counter before and after stopping the node.
        before = resource.getrusage(resource.RUSAGE_CHILDREN).ru_oublock
        newcomer.stop(PATIENCE)
        blocks = resource.getrusage(resource.RUSAGE_CHILDREN).ru_oublock - before
    finally:
        newcomer.kill()
    assert blocks, "no write reached a disk: set TMPDIR to a directory that is not in memory"
    database = (newcomer.data_dir / SQLITE_FILE).stat().st_size
    return {"join": seconds, "written": blocks * BLOCK, "database": database}


def _client(node: NodeProcess) -> Client:
    return Client(f"http://127.0.0.1:{node.port}")


def _key(number: int) -> str:
    return f"key/{number:07}"


def _at_both_sizes(name: str, what: str, method: str) -> dict[str, Figure]:
    method = f"{method} Median of {ROUNDS} requests."
    return {
        f"{name}_{size}": Figure(f"{what}, with {keys:,} keys stored", Unit.MILLISECONDS, method)
        for size, keys in (("few", FEW), ("many", KEYS))
    }


CASE = Case(
    "A million keys",
    f"One node stores {KEYS:,} keys. Each key is 11 bytes long and has an object of 200 bytes. For"
    f" comparison, a separate node stores {FEW:,} keys. The benchmark writes a new key before"
    " each request that lists or watches keys.",
    large,
    {
        "memory": Figure(
            "Memory", Unit.MEGABYTES, "Resident memory after a restart. Measured once."
        ),
        "start": Figure(
            "Restarting the node",
            Unit.SECONDS,
            "Time from starting the process until the node is ready. Measured once.",
        ),
        "join": Figure(
            "Adding an empty node",
            Unit.SECONDS,
            "Time from starting the new node until it is ready and has all the keys. Measured"
            " once.",
        ),
        "database": Figure(
            "Database size", Unit.MEGABYTES, "Size of the new node's SQLite file. Measured once."
        ),
        "written": Figure(
            "Data that the new node writes to disk",
            Unit.MEGABYTES,
            "Total from its start until it stops, as reported by Linux. Measured once.",
        ),
        **_at_both_sizes("prefix", "Listing ten keys by prefix", "`GET /gossip/data?prefix=`."),
        "tombstones": Figure(
            f"Listing ten keys by prefix, among {TOMBSTONES:,} tombstones",
            Unit.MILLISECONDS,
            f"`GET /gossip/data?prefix=` on another node, after {TOMBSTONES:,} keys with that"
            " prefix were deleted. Median"
            f" of {ROUNDS} requests.",
        ),
        **_at_both_sizes(
            "page", "Listing a page of 100 keys near the end", "`GET /gossip/data?after=`."
        ),
        **_at_both_sizes(
            "watch",
            "Starting to watch ten keys",
            "Time until `Client.watch()` returns the first existing value.",
        ),
    },
)
