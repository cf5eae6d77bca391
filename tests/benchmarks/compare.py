"""Compare this checkout with another: `python -m tests.benchmarks.compare ../release`.

Three nodes of each run at the same time and get the loads of `three_nodes` in turn, so that a busy
machine slows both alike. Each line gives this checkout's cost as a share of the other's, from the
medians of the rounds. This interpreter must have the requirements of both checkouts.

With `--nodes`, so many nodes of each get the writes of `many` instead.
"""

import argparse
import asyncio
import signal
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count, pairwise
from pathlib import Path
from statistics import median

from tests.benchmarks import many, three_nodes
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
        _header(other)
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
        few, often = (rounds + 1) // 2, 2 * rounds
        _row("a restart with them", Unit.SECONDS, pair, three_nodes.restart, few)
        _row("an empty node joins", Unit.SECONDS, pair, three_nodes.join, few)
        _row("a read", Unit.MICROSECONDS, pair, three_nodes.reads, often)
        _row("a durable write", Unit.MICROSECONDS, pair, three_nodes.writes, often)
        watchers = f"a change at {three_nodes.WATCHERS:,} watchers"
        _row(watchers, Unit.MILLISECONDS, pair, three_nodes.watchers, few)
        _row("`gossipnode get`", Unit.MILLISECONDS, pair, command, often)


def compare_spreading(other: Path, size: int, rounds: int) -> None:
    """Measure what writes cost a cluster of each checkout."""
    with (
        many.started(size, 10, other) as (theirs, _),
        many.started(size, 10, ROOT) as (ours, _),
        asyncio.Runner() as runner,
    ):
        pair, turns = (theirs, ours), count()
        watchers = {nodes: many.Watchers() for nodes in pair}
        for nodes in pair:
            for node in nodes:
                runner.run(watchers[nodes].watch(node))

        def write(nodes: Cluster, writes: int = 1) -> Cost:
            return runner.run(many.write(watchers[nodes], nodes.nodes, next(turns), writes))

        _header(other)
        _row("a write is on all", Unit.MILLISECONDS, pair, write, 10 * rounds)
        in_a_row = partial(write, writes=many.IN_A_ROW)
        _row(f"{many.IN_A_ROW} writes in a row", Unit.SECONDS, pair, in_a_row, rounds)
        lost = " → ".join(str(watchers[nodes].count("peer_removed")) for nodes in pair)
        print(f"| running members listed as lost | {lost} | |")


def _header(other: Path) -> None:
    print(f"| what | elapsed, {other.name} → here | processor time |\n|---|---|---|")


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
    size = parser.add_mutually_exclusive_group()
    size.add_argument("--keys", type=int, default=three_nodes.KEYS)
    size.add_argument("--nodes", type=int, help="compare only how writes spread among so many")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    if not (options.checkout / "manage.py").is_file():
        parser.error(f"{options.checkout} is no checkout: it has no manage.py")
    if not 1 <= options.rounds <= options.keys:
        parser.error("there must be at least one round, and a key for each")
    if options.nodes is not None and options.nodes < 2:
        parser.error("there must be at least two nodes")
    # Unwind as at Ctrl-C, so that no node is left behind.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if options.nodes:
        compare_spreading(options.checkout.resolve(), options.nodes, options.rounds)
    else:
        compare(options.checkout.resolve(), options.keys, options.rounds)


if __name__ == "__main__":
    main()
