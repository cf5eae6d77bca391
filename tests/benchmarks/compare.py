"""Compare this checkout with another: `python -m tests.benchmarks.compare ../release`.

A three-node cluster of each checkout runs at the same time. The workloads of `three_nodes`
alternate between the clusters, so that a busy machine slows both equally. Each line shows the ratio
of this checkout's median cost to the other's. The requirements of both checkouts must be installed
for this interpreter.

With `--nodes`, the clusters have that many nodes, and the benchmark measures idle time and
memory, tag changes, frozen nodes, writes and crashes instead.
"""

import argparse
import asyncio
import signal
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AsyncExitStack, ExitStack
from functools import partial
from itertools import count, pairwise
from math import inf
from pathlib import Path
from statistics import median

from gossip.core.machine.links import SETTLED_AGE
from tests.benchmarks import many, three_nodes
from tests.benchmarks.case import Unit
from tests.benchmarks.contenders import Gossipnode, watched
from tests.benchmarks.nodes import REST, cluster, cpu
from tests.benchmarks.three_nodes import Cost
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import ROOT

SECONDS = 20
"""Seconds for which idling and tag changes are each measured, to span several periodic tasks."""

Pair = tuple[Cluster, Cluster]
"""The cluster of the other checkout, followed by the cluster of this checkout."""
Failure = Callable[[Gossipnode], Coroutine[None, None, Cost]]
"""Makes nodes fail, measures until the others notice, and restarts the nodes."""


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
        # Repeat the slow workloads less often to save time. Repeat the quick ones more often,
        # because their results vary the most.
        few, often = (rounds + 1) // 2, 2 * rounds
        _row("a restart with them", Unit.SECONDS, pair, three_nodes.restart, few)
        _row("an empty node joins", Unit.SECONDS, pair, three_nodes.join, few)
        _row("a read", Unit.MICROSECONDS, pair, three_nodes.reads, often)
        _row("a durable write", Unit.MICROSECONDS, pair, three_nodes.writes, often)
        watchers = f"a change at {three_nodes.WATCHERS:,} watchers"
        _row(watchers, Unit.MILLISECONDS, pair, three_nodes.watchers, few)
        _row("`gossipnode get`", Unit.MILLISECONDS, pair, command, often)


def compare_spreading(other: Path, size: int, rounds: int) -> None:
    """Compare the cost of tag changes, failures and writes in a cluster of each checkout."""
    with (
        many.started(size, 10, other) as (theirs, _),
        many.started(size, 10, ROOT) as (ours, _),
        asyncio.Runner() as runner,
        ExitStack() as cleanup,
    ):
        pair, turns = (theirs, ours), count()
        _header(other)
        _compare_members(pair, rounds)
        memory = _share(Unit.MEGABYTES, [three_nodes.memory(nodes) for nodes in pair])
        print(f"| memory of an idle node | {memory} | |", flush=True)
        stack = AsyncExitStack()
        cleanup.callback(lambda: runner.run(stack.aclose()))
        watchers = {nodes: runner.run(stack.enter_async_context(watched(nodes))) for nodes in pair}

        def write(nodes: Cluster, writes: int = 1) -> Cost:
            return runner.run(many.write(watchers[nodes], next(turns), writes))

        restarted = dict.fromkeys(pair, -inf)

        def rest(nodes: Cluster, seconds: float) -> None:
            runner.run(asyncio.sleep(max(0, restarted[nodes] + seconds - time.monotonic())))

        def fail(pause: float, failure: Failure, nodes: Cluster) -> Cost:
            rest(nodes, pause)
            cost = runner.run(failure(watchers[nodes]))
            restarted[nodes] = time.monotonic()
            return cost

        # The restart of a frozen node can make the others extend their timeouts.
        freeze = partial(fail, REST, partial(many.fail_last, how=signal.SIGSTOP))
        _row("all suspect a frozen node", Unit.SECONDS, pair, freeze, rounds)
        for nodes in pair:
            rest(nodes, REST)
        # A node waits longer to reconnect if the connection that it lost was new. The time to
        # notice a crash also includes a random delay before reconnecting, so it needs many samples.
        kill = partial(fail, SETTLED_AGE, partial(many.fail_last, how=signal.SIGKILL))
        _row("all suspect a killed node", Unit.MILLISECONDS, pair, kill, 4 * rounds)
        _row("a write is on all", Unit.MILLISECONDS, pair, write, 10 * rounds)
        in_a_row = partial(write, writes=many.IN_A_ROW)
        _row(f"{many.IN_A_ROW} writes in a row", Unit.SECONDS, pair, in_a_row, rounds)
        crash = partial(fail, SETTLED_AGE, partial(many.crash, count=max(1, size // 10)))
        _row("all suspect a crashed tenth", Unit.MILLISECONDS, pair, crash, 4 * rounds)
        lost = " → ".join(str(watchers[nodes].lost) for nodes in pair)
        print(f"| running members listed as lost | {lost} | |")


def _compare_members(pair: Pair, rounds: int) -> None:
    """Measure a node's CPU time per idle second, and the additional time for a tag change."""
    values = count()

    def spent(*, changing: bool) -> list[float]:
        before, began = [sum(map(cpu, nodes)) for nodes in pair], time.monotonic()
        for turn in range(2 * SECONDS):
            if changing:
                clients = pair[turn % 2].clients
                client, value = clients[turn // 2 % len(clients)], b'"%d"' % next(values)
                assert client.request("PUT", "/gossip/tags/turn", value).status < 300
            time.sleep(max(0, began + (turn + 1) / 2 - time.monotonic()))
        used = zip(pair, before, strict=True)
        return [(sum(map(cpu, nodes)) - then) / len(nodes) / SECONDS for nodes, then in used]

    idle, change = [], []
    for _ in range(rounds):
        idle.append(spent(changing=False))
        busy = spent(changing=True)
        change.append([both - rest for both, rest in zip(busy, idle[-1], strict=True)])
    for what, samples in ("an idle second", idle), ("a change of a member", change):
        costs = [median(each) for each in zip(*samples, strict=True)]
        print(f"| {what}, at each node | | {_share(Unit.MILLISECONDS, costs)} |", flush=True)


def _header(other: Path) -> None:
    print(f"| what | elapsed, {other.name} → here | CPU time |\n|---|---|---|")


def _row(what: str, unit: Unit, pair: Pair, load: Callable[[Cluster], Cost], rounds: int) -> None:
    costs: dict[Cluster, list[Cost]] = {nodes: [] for nodes in pair}
    for number in range(rounds):
        # Alternate which cluster goes first, in case the machine gets slower or faster.
        for nodes in reversed(pair) if number % 2 else pair:
            costs[nodes].append(load(nodes))
    elapsed = [median(cost.elapsed for cost in each) for each in costs.values()]
    processor = [median(cost.processor for cost in each) for each in costs.values()]
    print(f"| {what} | {_share(unit, elapsed)} | {_share(unit, processor)} |", flush=True)


def _share(unit: Unit, values: Sequence[float]) -> str:
    theirs, ours = values
    return f"{ours / theirs:.2f} ({unit.write(theirs)} → {unit.write(ours)})"


def main() -> None:
    """Compare this checkout with the one that is named on the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.compare")
    parser.add_argument("checkout", type=Path)
    size = parser.add_mutually_exclusive_group()
    size.add_argument("--keys", type=int, default=three_nodes.KEYS)
    size.add_argument("--nodes", type=int, help="compare clusters of so many nodes instead")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    if not (options.checkout / "manage.py").is_file():
        parser.error(f"{options.checkout} is no checkout: it has no manage.py")
    if not 1 <= options.rounds <= options.keys:
        parser.error("there must be at least one round, and a key for each")
    if options.nodes is not None and options.nodes < 2:
        parser.error("there must be at least two nodes")
    # Handle SIGTERM like Ctrl-C, so that the cleanup code stops every node.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if options.nodes:
        compare_spreading(options.checkout.resolve(), options.nodes, options.rounds)
    else:
        compare(options.checkout.resolve(), options.keys, options.rounds)


if __name__ == "__main__":
    main()
