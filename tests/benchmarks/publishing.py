"""Measures the cost of publishing changes to the channel layer when no consumer is listening.

Run it with `python -m tests.benchmarks.publishing`. Nodes that publish, which is the default, take
turns under load with nodes that don't, or with the nodes of another checkout. The figures are
medians of the CPU time of all of a node's processes, including Redis.
"""

import argparse
import asyncio
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.benchmarks.compare_servers import FRAMES, LOAD_SECONDS
from tests.benchmarks.load import flood, masked, requests, updates
from tests.benchmarks.nodes import cpu, settle
from tests.benchmarks.throughput import CONNECTIONS, write
from tests.support.multi_process_node import ScaledNode
from tests.support.node_process import ROOT, NodeProcess
from tests.support.ports import free_port

SINGLE_WRITES = 20
APART = 0.04
"""Seconds between single writes, so that each write is published in a separate message."""


def under_load(node: NodeProcess | ScaledNode) -> dict[str, float]:
    """Run each workload once, and return the CPU time per write or frame in microseconds."""
    scaled = isinstance(node, ScaledNode)
    web, engine = (node.web[0], node.workers[0]) if scaled else (node, node)

    def seconds() -> float:
        if not scaled:
            return cpu(node)
        redis = node.redis.call("INFO")
        return cpu(web) + cpu(engine) + redis["used_cpu_sys"] + redis["used_cpu_user"]

    def cost(load: Callable[[], int]) -> float:
        used = seconds()
        count = load()
        settle(engine, 0.2)
        return 1e6 * (seconds() - used) / count

    def writes(connections: int) -> int:
        load = requests(
            [web.port], write, status=201, connections=connections, seconds=LOAD_SECONDS
        )
        return asyncio.run(load).answered

    def single_writes() -> int:
        for number in range(SINGLE_WRITES):
            web.client.set("single", number)
            time.sleep(APART)
        return SINGLE_WRITES

    def frames() -> int:
        flood(web.port, [masked(updates("one", FRAMES // 4, time.time_ns() // 1_000_000))])
        return FRAMES // 4

    return {
        f"write, {CONNECTIONS} clients": cost(lambda: writes(CONNECTIONS)),
        "write, 1 client": cost(lambda: writes(1)),
        "single write": cost(single_writes),
        "frame": cost(frames),
    }


def main() -> None:
    """Run the benchmark, and print one line for each channel layer and workload."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.publishing")
    parser.add_argument("checkout", nargs="?", type=Path)
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args()
    off = {} if options.checkout else {"GOSSIP_LAYER_PREFIXES": "none"}
    sides = {"without": (options.checkout or ROOT, off), "with": (ROOT, {})}
    with TemporaryDirectory() as directory, ExitStack() as running:
        nodes: dict[str, NodeProcess | ScaledNode] = {}
        for side, (checkout, settings) in sides.items():
            alone = NodeProcess(free_port(), Path(directory, side), settings=settings)
            scaled = ScaledNode(Path(directory, f"{side}-r"), web=1, workers=1, settings=settings)
            for process in (alone, *scaled.web, *scaled.workers):
                process.prefix = ("env", "-C", str(checkout))
            nodes[f"in memory, {side}"] = running.enter_context(alone)
            nodes[f"Redis, {side}"] = running.enter_context(scaled)
        figures: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
        for _ in range(options.rounds):
            for name in sorted(nodes):
                for figure, value in under_load(nodes[name]).items():
                    figures[name][figure].append(value)
    for layer in ("in memory", "Redis"):
        for load, before in figures[f"{layer}, without"].items():
            # Compare results from the same round, because a machine's speed changes over time.
            pairs = zip(figures[f"{layer}, with"][load], before, strict=True)
            more = median(ours / theirs for ours, theirs in pairs) - 1
            print(f"{layer}, {load}: {median(before):.0f} µs, with publishing {more:+.0%}")


if __name__ == "__main__":
    main()
