"""Compare this checkout with another: `python -m tests.benchmarks.compare ../release`.

Three nodes of each run at the same time and get the loads of `three_nodes` in turn, so that a busy
machine slows both alike. Each line gives this checkout's cost as a share of the other's, from the
medians of the rounds. This interpreter must have the requirements of both checkouts.
"""

import argparse
import signal
from collections.abc import Callable, Sequence
from itertools import pairwise
from pathlib import Path
from statistics import median

from tests.benchmarks import three_nodes
from tests.benchmarks.case import Unit
from tests.benchmarks.nodes import cluster
from tests.benchmarks.three_nodes import Cost
from tests.support.cluster import Cluster
from tests.support.process import ROOT

Pair = tuple[Cluster, Cluster]
"""The nodes of the other checkout, and ours."""


def compare(other: Path, keys: int, rounds: int) -> None:
    """Measure both checkouts, and print each line as soon as it is known."""
    with cluster(3, checkout=other) as theirs, cluster(3, checkout=ROOT) as ours:
        pair, checkouts = (theirs, ours), {theirs: other, ours: ROOT}
        print(f"| what | elapsed, {other.name} → here | processor time |\n|---|---|---|")
        bounds = [keys * part // rounds for part in range(rounds + 1)]
        parts = {nodes: iter(pairwise(bounds)) for nodes in pair}

        def batches(nodes: Cluster) -> Cost:
            return three_nodes.batches(nodes, range(*next(parts[nodes])))

        def command(nodes: Cluster) -> Cost:
            return three_nodes.command(nodes, checkouts[nodes])

        _row("a key in batches", Unit.MICROSECONDS, pair, batches, rounds)
        memory = _share(Unit.MEGABYTES, [three_nodes.memory(nodes) for nodes in pair])
        print(f"| memory with {keys:,} keys | {memory} | |", flush=True)
        # Long loads take most of the time of a run, and short ones scatter most.
        few, many = (rounds + 1) // 2, 2 * rounds
        _row("a restart with them", Unit.SECONDS, pair, three_nodes.restart, few)
        _row("an empty node joins", Unit.SECONDS, pair, three_nodes.join, few)
        _row("a read", Unit.MICROSECONDS, pair, three_nodes.reads, many)
        _row("a durable write", Unit.MICROSECONDS, pair, three_nodes.writes, many)
        watchers = f"a change at {three_nodes.WATCHERS:,} watchers"
        _row(watchers, Unit.MILLISECONDS, pair, three_nodes.watchers, few)
        _row("`gossipnode get`", Unit.MILLISECONDS, pair, command, many)


def _row(what: str, unit: Unit, pair: Pair, load: Callable[[Cluster], Cost], rounds: int) -> None:
    costs: dict[Cluster, list[Cost]] = {nodes: [] for nodes in pair}
    for number in range(rounds):
        # Neither is always first, in case the machine gets slower or faster.
        for nodes in reversed(pair) if number % 2 else pair:
            costs[nodes].append(load(nodes))
    elapsed = [median(cost.elapsed for cost in each) for each in costs.values()]
    processor = [median(cost.processor for cost in each) for each in costs.values()]
    print(f"| {what} | {_share(unit, elapsed)} | {_share(unit, processor)} |", flush=True)


def _share(unit: Unit, values: Sequence[float]) -> str:
    theirs, ours = values
    return f"{ours / theirs:.2f} ({unit.write(theirs)} → {unit.write(ours)})"


def main() -> None:
    """Compare with the checkout of the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.compare")
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--keys", type=int, default=three_nodes.KEYS)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    if not (options.checkout / "manage.py").is_file():
        parser.error(f"{options.checkout} is no checkout: it has no manage.py")
    if not 1 <= options.rounds <= options.keys:
        parser.error("there must be at least one round, and a key for each")
    # Unwind as at Ctrl-C, so that no node is left behind.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    compare(options.checkout.resolve(), options.keys, options.rounds)


if __name__ == "__main__":
    main()
