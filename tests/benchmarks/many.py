"""Measures clusters of 5 to 150 real nodes, and Serf clusters next to the smaller ones.

Each figure is timed by a watcher on every node. The same functions measure both systems.
"""

import asyncio
import itertools
import os
import random
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import AsyncExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

from tests.benchmarks.case import Case, Figure, Unit, Values, with_range
from tests.benchmarks.contenders import Contender, Gossipnode, serf_cluster, watched
from tests.benchmarks.load import percentile
from tests.benchmarks.nodes import PATIENCE, REST, cpu
from tests.benchmarks.three_nodes import Cost
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.nodes.node_process import resident

WRITES = 20
PAUSE = 0.5
"""Seconds between single writes, so that replicating one doesn't delay the next."""
PERCENTILE_WRITES = 300
PERCENTILE_PAUSE = 0.1
IN_A_ROW = 500
BURSTS = 5
BURST_PAUSE = 5
"""Seconds between two bursts of `IN_A_ROW` writes."""
OVERLOADED = 100
"""The cluster size from which a burst overloads two cores, so that the nodes need to rest."""
VICTIMS = 3
RESTARTS = 10
IDLE = 60
"""Seconds over which an idle cluster is measured, at the end of a rest between two freezes."""
SHORT_REST = 10
"""Seconds to wait after a restart, if the next figure doesn't depend on the nodes' timeouts."""
SHARE_WAIT = 60
"""Seconds that a burst of messages may take. This includes two of Serf's full state exchanges,
which happen every 30 s and recover events that gossip didn't deliver."""
SERF = "serf_"
"""The prefix of the names of Serf's figures."""
WITH_SERF = {"message", "share", "dead", "memory"}
"""The figures of gossipnode that are measured only for the comparison with Serf."""

Systems = Mapping[str, Contender]
"""The clusters that are measured together, by the prefix of their figures' names."""


class Size(NamedTuple):
    """How to start the cluster for one column of the table, and which rows to leave out."""

    nodes: int
    at_once: int
    skipped: Collection[str]
    keyed: bool = False
    warm: bool = False
    serf: bool = False


# An idle Serf cluster of 20 agents leaves the cores free, but a larger one would slow gossipnode.
SIZES = (
    Size(5, at_once=5, skipped={"tenth"}, serf=True),
    Size(20, at_once=20, skipped={"p99"}, serf=True),
    Size(50, at_once=50, skipped={"p99"}),
    # If 100 nodes start together, they overload two cores and suspect each other for minutes.
    Size(100, at_once=10, skipped={"p99"}),
    # Two cores can run 220 nodes, but only while other virtual machines on the host are quiet. Skip
    # the consecutive writes, which overload two cores even with 100 nodes.
    Size(150, at_once=3, skipped={"p99", "row", "cpu"}, keyed=True, warm=True),
)


def measure(size: Size) -> Values:
    """Start a cluster, and return all the figures for its size."""
    starting = started(size.nodes, size.at_once, keyed=size.keyed, warm=size.warm, rest=0)
    with starting as (cluster, seconds):
        return {"start": seconds} | asyncio.run(_measure(cluster, size))


@contextmanager
def started(
    size: int,
    at_once: int,
    checkout: Path | None = None,
    *,
    keyed: bool = False,
    warm: bool = False,
    rest: float = REST,
) -> Iterator[tuple[Cluster, float]]:
    """Start a cluster through one bootstrap peer, and let it rest for `rest` seconds.

    Yields the cluster and the seconds that it took to start. With `warm`, the nodes are forked from
    a process that has already imported the code, which saves most of their startup time.
    """
    with tempfile.TemporaryDirectory() as directory:
        settings = with_key(Path(directory)) if keyed else {}
        nodes = Cluster(Path(directory), size, settings=settings)
        seed, *others = nodes
        for node in nodes:
            if warm:
                node.python, node.warm, node.migrates = sys.executable, True, False
            node.prefix = () if checkout is None else ("env", "-C", str(checkout))
            node.settings["GOSSIP_BOOTSTRAP_PEERS"] = "" if node is seed else seed.url
        try:
            seed.bring_up()
            began = time.perf_counter()
            for first in range(0, len(others), at_once):
                for node in others[first : first + at_once]:
                    node.start()
                for node in others[first : first + at_once]:
                    node.wait_ready(PATIENCE * 2)
            nodes.wait_whole(PATIENCE * 2)
            seconds = time.perf_counter() - began
            time.sleep(rest)
            yield nodes, seconds
        finally:
            nodes.kill()


async def _measure(cluster: Cluster, size: Size) -> Values:
    async with AsyncExitStack() as stack:
        ours, turns = await stack.enter_async_context(watched(cluster)), itertools.count()
        systems: dict[str, Contender] = {"": ours}
        if size.serf:
            systems[SERF] = await stack.enter_async_context(serf_cluster(size.nodes))
        await asyncio.sleep(REST)
        values = await _freezes(systems, until_dead=size.serf)
        await asyncio.sleep(SHORT_REST)
        values |= await _deliveries(systems, turns)
        if "p99" not in size.skipped:
            costs = [
                await write(ours, next(turns), pause=PERCENTILE_PAUSE)
                for _ in range(PERCENTILE_WRITES)
            ]
            values["p99"] = percentile([cost.elapsed for cost in costs], 0.99)
        if "row" not in size.skipped:
            values |= await bursts(ours, turns)
        await ours.wait_whole()
        values["false_restart"] = await _restart(ours)
        for prefix, each in systems.items():
            crashes = [await _fail(each, victim, signal.SIGKILL) for victim in _victims(each)]
            values[f"{prefix}killed"] = median(times["noticed"] for times in crashes)
        if "tenth" not in size.skipped:
            await asyncio.sleep(SHORT_REST)
            values["tenth"] = (await crash(ours, size.nodes // 10)).elapsed
        return values | {"lost": ours.lost}


async def _freezes(systems: Systems, *, until_dead: bool) -> Values:
    """Freeze several nodes in turn, and measure the idle clusters in between.

    Restarting a node can make the others extend their timeouts, so the clusters must rest before
    the next freeze. Detecting a crash doesn't depend on those timeouts.
    """
    samples: dict[str, list[float]] = defaultdict(list)
    ours, suspicions = systems[""], 0
    victims = _victims(ours)
    for victim in victims:
        for prefix, each in systems.items():
            times = await _fail(each, victim, signal.SIGSTOP, until_dead=until_dead)
            samples[f"{prefix}frozen"].append(times["noticed"])
            if until_dead:
                samples[f"{prefix}dead"].append(times["dead"])
        if victim != victims[-1]:
            await asyncio.sleep(REST - IDLE)
            ours.reports.clear()
            idle = await asyncio.gather(*(_idle(each, victim) for each in systems.values()))
            suspicions += ours.count("noticed")
            for prefix, values in zip(systems, idle, strict=True):
                for name, value in values.items():
                    samples[prefix + name].append(value)
    return {name: median(each) for name, each in samples.items()} | {"false_idle": suspicions}


async def _idle(system: Contender, restarted: int) -> Values:
    """Measure a node's CPU time and memory. Leave out the node that has only just started."""
    nodes = [node for index, node in enumerate(system.nodes) if index != restarted]
    before = mean(map(cpu, nodes))
    await asyncio.sleep(IDLE)
    return {
        "idle": (mean(map(cpu, nodes)) - before) * 60 / IDLE,
        "memory": median(resident(node.pid) for node in nodes),
    }


async def _deliveries(systems: Systems, turns: Iterator[int]) -> Values:
    """Time single writes. Next to Serf, also time single messages and send a burst of them."""
    work = {"write": (systems[""], "write")}
    compared = systems if SERF in systems else {}
    if compared:
        # Serf has only one kind of event, which stands for both a write and a message.
        work |= {"message": (systems[""], "message"), f"{SERF}write": (systems[SERF], "write")}
    for each in compared.values():
        await each.listen()
    samples: dict[str, list[float]] = defaultdict(list)
    # The systems take turns at sending, so that they don't compete for the cores.
    for turn in itertools.islice(turns, WRITES):
        for name, (each, kind) in work.items():
            # Vary the pause by Serf's gossip interval, so that sends don't keep in step with it.
            cost = await write(each, turn, pause=PAUSE + 0.2 * random.random(), kind=kind)
            samples[name].append(cost.elapsed)
    shares = {f"{prefix}share": await _share(each) for prefix, each in compared.items()}
    return {name: median(each) for name, each in samples.items()} | shares


async def write(
    system: Contender, turn: int, count: int = 1, pause: float = PAUSE, kind: str = "write"
) -> Cost:
    """Send `count` writes or messages to one node, and measure until every node has them all."""
    await asyncio.sleep(pause)
    everyone = range(len(system.nodes))
    subjects = [f"{kind}/{turn}/{number}" for number in range(count)]
    async with system.sender(turn % len(everyone)) as send:
        before, began = sum(map(cpu, system.nodes)), time.perf_counter()
        for subject in subjects:
            await send(kind, subject)
    ended = max([await system.reported("delivered", subject, everyone) for subject in subjects])
    return Cost(ended - began, sum(map(cpu, system.nodes)) - before)


async def _share(system: Contender) -> float:
    """Send a burst of messages to the first node, and return the share that the others deliver."""
    others = range(1, len(system.nodes))
    subjects = [f"m/{number}" for number in range(IN_A_ROW)]
    async with system.sender(0) as send:
        deadline = time.perf_counter() + SHARE_WAIT
        for subject in subjects:
            await send("message", subject)
    with suppress(TimeoutError):
        async with asyncio.timeout(deadline - time.perf_counter()):
            for subject in subjects:
                await system.reported("delivered", subject, others)
    times = (system.reports["delivered", subject] for subject in subjects)
    arrived = sum(index in at and at[index] <= deadline for at in times for index in others)
    await system.drain()
    return arrived / (IN_A_ROW * len(others))


async def bursts(ours: Gossipnode, turns: Iterator[int]) -> Values:
    """Send several bursts of writes, and return the median and range of their time and CPU time."""
    costs: list[Cost] = []
    for _ in range(BURSTS):
        if costs:
            await ours.wait_whole()
            await asyncio.sleep(REST if len(ours.nodes) >= OVERLOADED else BURST_PAUSE)
        costs.append(await write(ours, next(turns), IN_A_ROW))
    elapsed, processor = zip(*costs, strict=True)
    return with_range("row", elapsed) | with_range("cpu", processor)


async def _restart(ours: Gossipnode) -> int:
    """Restart nodes one by one, starting with the bootstrap peer, and count the suspicions."""
    ours.reports.clear()
    for index, node in enumerate(ours.cluster.nodes[:RESTARTS]):
        ours.stopped.add(node.client.node_id())
        await asyncio.to_thread(node.stop)
        await asyncio.to_thread(node.bring_up)
        await ours.watch(index)
    await ours.wait_whole()
    ours.stopped.clear()
    return ours.count("noticed")


def _victims(system: Contender) -> range:
    return range(len(system.nodes))[-VICTIMS:]


async def _fail(
    system: Contender, victim: int, how: signal.Signals, *, until_dead: bool = False
) -> Values:
    """Send a signal to a node, and time each kind of report until all other nodes have made it.

    The node is restarted afterwards, so that the cluster keeps its size.
    """
    others = [index for index in range(len(system.nodes)) if index != victim]
    async with system.failing(victim) as name:
        # Vary the pause, so that failures begin at different points of the probe interval. Then
        # forget the earlier failures, which Serf's log stream repeats when it is opened.
        await asyncio.sleep(3 + random.random())
        system.reports.clear()
        began = time.perf_counter()
        os.kill(system.nodes[victim].pid, how)
        kinds = ("noticed", "dead") if until_dead else ("noticed",)
        return {kind: await system.reported(kind, name, others) - began for kind in kinds}


async def fail_last(ours: Gossipnode, how: signal.Signals) -> Cost:
    """Freeze or kill the last node, and measure until all other nodes suspect it.

    The CPU time also covers the pause before the signal, and the node's restart afterwards.
    """
    others = ours.nodes[:-1]
    before = sum(map(cpu, others))
    times = await _fail(ours, len(others), how)
    return Cost(times["noticed"], sum(map(cpu, others)) - before)


async def crash(ours: Gossipnode, count: int) -> Cost:
    """Kill `count` nodes together, and measure until all other nodes suspect all of them.

    The nodes are restarted afterwards, so that the cluster keeps its size.
    """
    nodes, victims = ours.cluster.nodes[:-count], ours.cluster.nodes[-count:]
    ids = [each.client.node_id() for each in victims]
    ours.stopped.update(ids)
    ours.reports.clear()
    before, began = sum(map(cpu, nodes)), time.perf_counter()
    # Send the signals directly. `NodeProcess.kill` waits for each process to exit, which is slow
    # when the cores are busy.
    for each in victims:
        os.kill(each.pid, signal.SIGKILL)
    heard = [await ours.reported("noticed", each, range(len(nodes))) for each in ids]
    cost = Cost(max(heard) - began, sum(map(cpu, nodes)) - before)
    for index, each in enumerate(victims, len(nodes)):
        await asyncio.to_thread(each.kill)
        await asyncio.to_thread(each.bring_up)
        await ours.watch(index)
    await ours.wait_whole()
    ours.stopped.difference_update(ids)
    return cost


TITLE = "Clusters of 5 to 150 nodes"
METHOD = (
    "After starting a cluster, the benchmark connects a watcher to every node and waits for a"
    " minute. A write or a failure is timed until the last watcher receives the event.\n\nA"
    " Serf cluster runs next to the clusters of 5 and 20 nodes, and the systems take turns. One"
    " program drives and observes both, using HTTP for gossipnode and the RPC protocol for Serf."
    " Serf can delay events in order to coalesce them, and the benchmark avoids that delay: it"
    " sends user events with coalescing turned off, and reads failures from each agent's log"
    " stream."
)
FIGURES = {
    "write": Figure(
        "Replicating a write",
        Unit.MILLISECONDS,
        f"A client sends {WRITES} writes, at least {PAUSE} s apart, to one node after another."
        " Each write is timed from sending the request, and the result is the median.",
    ),
    "message": Figure(
        "Delivering a message",
        Unit.MILLISECONDS,
        "Measured like a write. The messages alternate with the writes.",
    ),
    "share": Figure(
        f"Share of a burst of {IN_A_ROW} messages that arrives",
        Unit.PERCENT,
        "One client sends all the messages to one node, and waits for each response before it"
        " sends the next message. The result is the share that reaches the clients of the other"
        f" nodes within {SHARE_WAIT} s of the first request, rounded down. Measured once.",
    ),
    "p99": Figure(
        "Replicating a write (99th percentile)",
        Unit.MILLISECONDS,
        f"The client sends another {PERCENTILE_WRITES} writes in the same way,"
        f" {PERCENTILE_PAUSE} s apart.",
    ),
    "row": Figure(
        f"Replicating {IN_A_ROW} consecutive writes",
        Unit.SECONDS,
        "One client waits for each response before it sends the next write. The time starts"
        f" with the first request. Median of {BURSTS} bursts, with the shortest and the longest"
        f" time in parentheses. The cluster rests for {BURST_PAUSE} s between bursts, or for a"
        f" minute if it has {OVERLOADED} nodes.",
    ),
    "cpu": Figure(
        f"CPU time for {IN_A_ROW} consecutive writes",
        Unit.SECONDS,
        "The total for all nodes. Median and range of the same bursts.",
    ),
    "killed": Figure(
        "Detecting a crashed node",
        Unit.MILLISECONDS,
        "The benchmark kills a node with `SIGKILL`, which closes its connections. The time"
        " ends when all other nodes report it as suspected (gossipnode) or failed (Serf)."
        f" Median of {VICTIMS} crashes.",
    ),
    "frozen": Figure(
        "Detecting a frozen node",
        Unit.SECONDS,
        "The benchmark pauses a node with `SIGSTOP`, which leaves its connections open. The"
        " time ends as for a crash. The cluster is idle for a minute before each pause. Median of"
        f" {VICTIMS} pauses.",
    ),
    "dead": Figure(
        "Declaring a frozen node dead",
        Unit.SECONDS,
        "The time ends when all other nodes report the node as lost. Median of the same"
        f" {VICTIMS} pauses.",
    ),
    "tenth": Figure(
        "Detecting a crash of 10% of the nodes",
        Unit.SECONDS,
        "The benchmark kills these nodes at the same moment. The time ends when all"
        " remaining nodes suspect all of them. Measured once.",
    ),
    "start": Figure(
        "Starting the cluster",
        Unit.SECONDS,
        "One node is already running, and is the bootstrap peer for the others. The time"
        " ends when every node is ready and lists all the others. The others start all at"
        " once in the clusters of 5, 20 and 50 nodes. They start ten at a time in the"
        " 100-node cluster, and three at a time in the 150-node cluster. Measured once.",
    ),
    "idle": Figure(
        "CPU time per node per idle minute",
        Unit.MILLISECONDS,
        f"Measured for {IDLE} s without requests, in each of the {VICTIMS - 1} rests between the"
        " pauses. Mean of the nodes, except the one that has just restarted.",
    ),
    "memory": Figure(
        "Memory per idle node",
        Unit.MEGABYTES,
        "Resident memory at the end of those rests, without any keys. Median of the same nodes.",
    ),
    "false_idle": Figure(
        "False suspicions while idle",
        Unit.COUNT,
        "The number of times that a node suspects another during those rests.",
    ),
    "false_restart": Figure(
        "False suspicions in a rolling restart",
        Unit.COUNT,
        f"The number of times that a node suspects another while up to {RESTARTS} nodes"
        " restart, one after another. The bootstrap peer restarts first.",
    ),
    "lost": Figure(
        "Running nodes reported as lost",
        Unit.COUNT,
        "The number of times that a node reports a running node as lost, during all the"
        " measurements.",
    ),
}
SERF_FIGURES = {
    SERF + name: FIGURES[name]._replace(what=f"{FIGURES[name].what}, with Serf")
    for name in ("write", "share", "killed", "frozen", "idle", "memory")
}
"""Serf's first report of a failure declares the node dead, so it has no figure `dead`."""


def _figures(size: Size) -> dict[str, Figure]:
    skipped = {*size.skipped, *(() if size.serf else WITH_SERF)}
    ours = {name: figure for name, figure in FIGURES.items() if name not in skipped}
    return ours | (SERF_FIGURES if size.serf else {})


CASES = {
    f"nodes_{size.nodes}": Case(
        f"{size.nodes} nodes", METHOD, partial(measure, size), _figures(size)
    )
    for size in SIZES
}
"""One case for each column, so that an interrupted run keeps the sizes that it has finished."""
COMPARED = [f"nodes_{size.nodes}" for size in SIZES if size.serf]
"""The cases that also measure Serf."""
