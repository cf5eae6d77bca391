"""Compare single nodes of several checkouts.

Run `python -m tests.benchmarks.compare_servers ../old`.

All nodes run at the same time and take turns under load, so that a busy machine slows them equally.
The figures are medians. The requirements of every checkout must be installed for this interpreter.
"""

import argparse
import asyncio
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.benchmarks.flooding import longest_answer
from tests.benchmarks.http import get
from tests.benchmarks.load import CONNECTIONS, flood, masked, requests, updates, write
from tests.benchmarks.nodes import cpu, settle
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import ROOT, Launch, NodeProcess

FRAMES = 16_000
LOAD_SECONDS = 0.5
REST_SECONDS = 15.0


def under_load(node: NodeProcess) -> dict[str, float]:
    """Run each workload once, and return the CPU time per operation and the slowest response."""
    figures = {}
    read = get("/gossip/data/key")
    for name, make, status in ("read µs", lambda _: read, 200), ("write µs", write, 201):
        used = cpu(node)
        load = requests(
            [node.port], make, status=status, connections=CONNECTIONS, seconds=LOAD_SECONDS
        )
        answered = asyncio.run(load).answered
        figures[name] = 1e6 * (cpu(node) - used) / answered
    version = time.time_ns() // 1_000_000
    used = cpu(node)
    flood(node.port, [masked(updates("one", FRAMES, version))])
    settle(node, 0.2)
    figures["frame µs"] = 1e6 * (cpu(node) - used) / FRAMES
    streams = [masked(updates(f"of-eight-{n}", FRAMES // 8, version)) for n in range(8)]
    figures["longest answer in a flood ms"] = 1e3 * asyncio.run(longest_answer(node, streams))
    settle(node, 0.2)
    return figures


def compare(nodes: dict[str, NodeProcess], rounds: int) -> None:
    """Measure the nodes, and print one line for each."""
    figures: dict[str, dict[str, list[float]]] = {name: defaultdict(list) for name in nodes}
    for node in nodes.values():
        node.client.set("key", {"status": "active", "timestamp": 1234567890})
        settle(node)
    used = {name: cpu(node) for name, node in nodes.items()}
    time.sleep(REST_SECONDS)
    for name, node in nodes.items():
        figures[name]["MB"].append(node.resident() / 1e6)
        figures[name]["at rest ms/min"].append(60e3 * (cpu(node) - used[name]) / REST_SECONDS)
    for _ in range(rounds):
        for name, node in nodes.items():
            for figure, value in under_load(node).items():
                figures[name][figure].append(value)
    for name, measured in figures.items():
        print(f"{name}:", ", ".join(f"{median(v):.0f} {unit}" for unit, v in measured.items()))


def main() -> None:
    """Compare this checkout with those on the command line, under `rungossip` and Daphne."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.compare_servers")
    parser.add_argument("checkouts", nargs="+", type=Path)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with TemporaryDirectory() as directory, ExitStack() as running:
        nodes = {}
        for checkout in (*options.checkouts, ROOT):
            for launch in Launch.RUNGOSSIP, Launch.DAPHNE:
                port = free_port()
                node = NodeProcess(port, Path(directory, str(port)), launch=launch)
                node.prefix = ("env", "-C", str(checkout))
                nodes[f"{checkout.name} {launch.value}"] = running.enter_context(node)
        compare(nodes, options.rounds)


if __name__ == "__main__":
    main()
