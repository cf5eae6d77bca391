"""Small listings of a small and of a large state, each just after a new key was written."""

import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from gossipnode.client import Client
from tests.benchmarks.nodes import settle, start
from tests.support.filling import fill
from tests.support.ports import free_ports
from tests.support.process import NodeProcess

SIZES = {"10k": 10_000, "1m": 1_000_000}
ROUNDS = 15
PART = 200_000
"""Keys of one import."""


def listing() -> dict[str, float]:
    """Measure a node with 10,000 keys, and one with 1,000,000."""
    figures: dict[str, float] = {}
    for name, size in SIZES.items():
        with tempfile.TemporaryDirectory() as directory:
            measured = measure(filled(Path(directory) / "node", size), size)
        figures |= {f"{figure}_{name}": value for figure, value in measured.items()}
    return figures


def filled(data_dir: Path, size: int) -> NodeProcess:
    """A node with so many keys that does not run yet."""
    [port] = free_ports(1)
    node = NodeProcess(port, data_dir, settings={"GOSSIP_MAX_STATE_BYTES": "2000000000"})
    for first in range(0, size, PART):
        fill(node, {_key(number): number for number in range(first, min(size, first + PART))})
    return node


def measure(node: NodeProcess, size: int) -> dict[str, float]:
    """Start the node, and list its last keys."""
    ten = _key(size - 10)[:-1]

    def by_prefix() -> None:
        assert len(node.client.data(ten)) == 10

    def late_page() -> None:
        answer = node.client.get(f"/gossip/data?after={_key(size - 200)}&limit=100")
        assert len(answer.json["data"]) == 100

    def watch() -> None:
        with closing(client.watch(ten, current=True)) as changes:
            next(changes)

    try:
        figures = {"listing_node_start": start(node)}
        settle(node)
        figures["listing_node_memory"] = node.resident()
        with Client(f"http://127.0.0.1:{node.port}") as client:
            for name, action in (("prefix", by_prefix), ("page", late_page), ("watch", watch)):
                times = [_after_write(node, action) for _ in range(ROUNDS)]
                figures[f"listing_{name}"] = statistics.median(times)
    finally:
        node.kill()
    return figures


def _after_write(node: NodeProcess, action: Callable[[], None]) -> float:
    node.client.set(f"added/{time.time_ns()}", 1)
    began = time.perf_counter()
    action()
    return time.perf_counter() - began


def _key(number: int) -> str:
    return f"key/{number:07}"


CASES = {"listing": listing}
