"""The same measurements on clusters of 5 to 150 real nodes, timed by a watcher on each node."""

import asyncio
import itertools
import os
import random
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

import msgspec

from tests.benchmarks.case import Case, Figure, Unit, Values, with_range
from tests.benchmarks.http import Connection, write_once
from tests.benchmarks.load import percentile
from tests.benchmarks.nodes import PATIENCE, REST, cpu
from tests.benchmarks.streams import following
from tests.benchmarks.three_nodes import Cost
from tests.support.cluster import Cluster, with_key
from tests.support.node_process import NodeProcess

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
"""Seconds over which the idle CPU time is measured."""
LONG_IDLE = 300
"""Seconds over which false suspicions in an idle cluster are counted."""


class Size(NamedTuple):
    """How to start the cluster for one column of the table, and which rows to leave out."""

    nodes: int
    at_once: int
    skipped: Collection[str]
    keyed: bool = False
    warm: bool = False


# `p99` and `false_idle` take minutes, so each is measured at only one size.
SIZES = (
    Size(5, at_once=5, skipped={"false_idle", "tenth"}),
    Size(20, at_once=20, skipped={"p99", "false_idle"}),
    Size(50, at_once=50, skipped={"p99", "false_idle"}),
    # If 100 nodes start together, they overload two cores and suspect each other for minutes.
    Size(100, at_once=10, skipped={"p99", "false_idle"}),
    # Two cores can run 220 nodes, but only while other virtual machines on the host are quiet. Skip
    # the consecutive writes, which overload two cores even with 100 nodes.
    Size(150, at_once=3, skipped={"p99", "row", "cpu"}, keyed=True, warm=True),
)


class Watchers:
    """Reads the event stream of each node, and records when each event arrives."""

    def __init__(self) -> None:
        self.heard: dict[tuple[str, str], dict[int, float]] = {}
        """For each event type and its key or member ID, the arrival time at each node's port."""
        self.stopped: set[str] = set()
        """The IDs of the nodes that the benchmark has stopped, frozen or killed."""
        self.lost = 0
        """The number of times that a node was reported as lost although it wasn't in `stopped`."""
        self._news = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    async def watch(self, node: NodeProcess) -> None:
        begun = asyncio.Event()
        self._tasks.append(asyncio.create_task(self._read(node.port, begun)))
        await asyncio.wait_for(begun.wait(), PATIENCE)

    async def _read(self, port: int, begun: asyncio.Event) -> None:
        # Reading fails with one of these errors when the benchmark stops the node.
        with suppress(AssertionError, ValueError, OSError, EOFError):
            async with following(port, "/gossip/events") as stream:
                begun.set()
                while events := await stream.events():
                    for kind, data in events:
                        said = msgspec.json.decode(data)
                        event = kind.decode(), said.get("key") or said.get("nodeId")
                        self.heard.setdefault(event, {})[port] = time.perf_counter()
                        if kind == b"peer_removed" and event[1] not in self.stopped:
                            self.lost += 1
                    self._news.set()

    def count(self, kind: str) -> int:
        """Count the events of this type, once for each watcher and each key or member."""
        return sum(len(at) for (each, _), at in self.heard.items() if each == kind)

    async def all_heard(self, kind: str, subject: str, nodes: Collection[NodeProcess]) -> float:
        """Wait until all these nodes have reported the event, and return the last arrival time."""
        times = self.heard.setdefault((kind, subject), {})
        async with asyncio.timeout(PATIENCE):
            while len(times) < len(nodes) or any(node.port not in times for node in nodes):
                await self._news.wait()
                self._news.clear()
        return max(times.values())


def measure(size: Size) -> Values:
    """Start a cluster, leave it idle, write to it, and then make some of its nodes fail."""
    with started(size.nodes, size.at_once, keyed=size.keyed, warm=size.warm) as (nodes, seconds):
        return {"start": seconds} | asyncio.run(_measure(nodes, size.skipped))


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


async def _measure(cluster: Cluster, skipped: Collection[str]) -> Values:
    watchers, nodes, turns = Watchers(), cluster.nodes, itertools.count()
    for node in nodes:
        await watchers.watch(node)

    async def single_writes(writes: int, pause: float) -> list[float]:
        costs = [await write(watchers, nodes, next(turns), pause=pause) for _ in range(writes)]
        return [cost.elapsed for cost in costs]

    before = sum(map(cpu, nodes))
    await asyncio.sleep(IDLE)
    values = {"idle": (sum(map(cpu, nodes)) - before) * 60 / IDLE}
    if "false_idle" not in skipped:
        await asyncio.sleep(LONG_IDLE - IDLE)
        values["false_idle"] = watchers.count("peer_suspected")
    values["write"] = median(await single_writes(WRITES, PAUSE))
    if "p99" not in skipped:
        values["p99"] = percentile(await single_writes(PERCENTILE_WRITES, PERCENTILE_PAUSE), 0.99)
    if "row" not in skipped:
        values |= await bursts(watchers, cluster, turns)
    await asyncio.to_thread(cluster.wait_whole, PATIENCE)
    values["false_restart"] = await _restart(watchers, cluster)
    # Restarting a node can make the others extend their timeouts, so let the cluster rest before
    # each freeze. Detecting a crash doesn't depend on those timeouts.
    for name, fail, rest in ("frozen", NodeProcess.pause, REST), ("killed", NodeProcess.kill, 3):
        times = [await _fail(watchers, cluster, victim, fail, rest) for victim in nodes[-VICTIMS:]]
        values[name] = median(times)
    if "tenth" not in skipped:
        await asyncio.sleep(10)
        values["tenth"] = (await crash(watchers, nodes, len(nodes) // 10)).elapsed
    return values | {"lost": watchers.lost}


async def write(
    watchers: Watchers, nodes: list[NodeProcess], turn: int, count: int = 1, pause: float = PAUSE
) -> Cost:
    """Write `count` keys to one node, and measure until every watcher has received them all."""
    await asyncio.sleep(pause)
    keys = [f"{turn}/{number}" for number in range(count)]
    writer = await Connection.open(nodes[turn % len(nodes)].port)
    before, began = sum(map(cpu, nodes)), time.perf_counter()
    for key in keys:
        await write_once(writer, key, 1)
    writer.close()
    ended = max([await watchers.all_heard("data_set", key, nodes) for key in keys])
    return Cost(ended - began, sum(map(cpu, nodes)) - before)


async def bursts(watchers: Watchers, cluster: Cluster, turns: Iterator[int]) -> Values:
    """Send several bursts of writes, and return the median and range of their time and CPU time."""
    costs: list[Cost] = []
    for _ in range(BURSTS):
        if costs:
            await asyncio.to_thread(cluster.wait_whole, PATIENCE)
            await asyncio.sleep(REST if len(cluster.nodes) >= OVERLOADED else BURST_PAUSE)
        costs.append(await write(watchers, cluster.nodes, next(turns), IN_A_ROW))
    elapsed, processor = zip(*costs, strict=True)
    return with_range("row", elapsed) | with_range("cpu", processor)


async def _restart(watchers: Watchers, nodes: Cluster) -> int:
    """Restart nodes one by one, starting with the bootstrap peer, and count the suspicions."""
    watchers.heard.clear()
    for node in nodes.nodes[:RESTARTS]:
        watchers.stopped.add(node.client.node_id())
        await asyncio.to_thread(node.stop)
        await asyncio.to_thread(node.bring_up)
        await watchers.watch(node)
    await asyncio.to_thread(nodes.wait_whole)
    watchers.stopped.clear()
    return watchers.count("peer_suspected")


async def _fail(
    watchers: Watchers,
    nodes: Cluster,
    victim: NodeProcess,
    fail: Callable[[NodeProcess], None],
    rest: float,
) -> float:
    """Wait `rest` seconds, make a node fail, and return the seconds until all others suspect it.

    The node is restarted afterwards, so that the cluster keeps its size.
    """
    # Vary the pause, so that failures begin at different points of the probe interval.
    await asyncio.sleep(rest + random.random())
    victim_id, others = victim.client.node_id(), [node for node in nodes if node is not victim]
    watchers.stopped.add(victim_id)
    watchers.heard.clear()
    began = time.perf_counter()
    fail(victim)
    seconds = await watchers.all_heard("peer_suspected", victim_id, others) - began
    await asyncio.to_thread(victim.kill)
    await asyncio.to_thread(victim.bring_up)
    await watchers.watch(victim)
    await asyncio.to_thread(nodes.wait_whole, PATIENCE)
    watchers.stopped.remove(victim_id)
    return seconds


async def crash(watchers: Watchers, nodes: list[NodeProcess], count: int) -> Cost:
    """Kill `count` nodes together, and measure until all other nodes suspect all of them.

    The killed nodes are removed from `nodes`.
    """
    ids = [each.client.node_id() for each in nodes[-count:]]
    watchers.stopped.update(ids)
    for each in ids:
        watchers.heard.pop(("peer_suspected", each), None)
    victims = [nodes.pop() for _ in ids]
    before, began = sum(map(cpu, nodes)), time.perf_counter()
    # Send the signals directly. `NodeProcess.kill` waits for each process to exit, which is slow
    # when the cores are busy.
    for each in victims:
        os.kill(each.pid, signal.SIGKILL)
    heard = [await watchers.all_heard("peer_suspected", each, nodes) for each in ids]
    for each in victims:
        each.wait_ended()
    return Cost(max(heard) - began, sum(map(cpu, nodes)) - before)


TITLE = "Clusters of 5 to 150 nodes"
SETUP = (
    "This table shows how replication and failure detection change as a cluster grows. All the"
    " nodes share the machine's cores, so the times for 20 or more nodes mostly show how long"
    " the nodes wait for a core. Up to 64 nodes, every node connects to every other. In a"
    " [larger cluster](operating/large-clusters.md), each node connects to a dozen or more of"
    " the others."
)
METHOD = (
    "After starting a cluster, the benchmark waits for a minute and then connects a watcher to"
    " every node. A write or a failure is timed until the last watcher receives the event. The"
    " 150-node cluster differs from the others in two ways. Its nodes have a cluster key, and"
    " they are forked from a process that has already imported the code, which makes them start"
    " faster."
)
FIGURES = {
    "write": Figure(
        "Replicating a write (median)",
        Unit.MILLISECONDS,
        f"A client sends {WRITES} writes, {PAUSE} s apart, to one node after another. Each"
        " write is timed from sending the request.",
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
        f" ends when all other nodes suspect it. Median of {VICTIMS} crashes.",
    ),
    "frozen": Figure(
        "Detecting a frozen node",
        Unit.SECONDS,
        "The benchmark pauses a node with `SIGSTOP`, which leaves its connections open. The"
        " time ends when all other nodes suspect it. The cluster is idle for a minute before each"
        f" pause. Median of {VICTIMS} pauses.",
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
        "CPU time per idle minute",
        Unit.SECONDS,
        f"The total for all nodes, during {IDLE} s without requests.",
    ),
    "false_idle": Figure(
        "False suspicions while idle",
        Unit.COUNT,
        f"The number of times that a node suspects another during {LONG_IDLE} s without requests.",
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
CASES = {
    f"nodes_{size.nodes}": Case(
        f"{size.nodes} nodes",
        METHOD,
        partial(measure, size),
        {name: figure for name, figure in FIGURES.items() if name not in size.skipped},
    )
    for size in SIZES
}
"""One case for each column, so that an interrupted run keeps the sizes that it has finished."""
