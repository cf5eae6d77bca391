"""Fifty to 150 real nodes, judged by what a watcher at each of them hears."""

import asyncio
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

import msgspec

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection
from tests.benchmarks.nodes import PATIENCE, REST, cpu
from tests.benchmarks.spreading import write_once
from tests.benchmarks.streams import following
from tests.benchmarks.three_nodes import Cost
from tests.support.cluster import Cluster, with_key
from tests.support.process import NodeProcess

WRITES = 20
IN_A_ROW = 500
VICTIMS = 3
RESTARTS = 10
CALM = 300
"""Seconds for which the largest cluster rests."""
PAUSE = 0.5
"""Seconds between single writes, so that the copies of one do not delay the next."""


class Watchers:
    """An event stream at each node, and when each event came."""

    def __init__(self) -> None:
        self.heard: dict[tuple[str, str], dict[int, float]] = {}
        """By the kind of the event and its key or member: the time at each port."""
        self.crashed: set[str] = set()
        """The ids of the nodes that `crash` has killed."""
        self._news = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    async def watch(self, node: NodeProcess) -> None:
        begun = asyncio.Event()
        self._tasks.append(asyncio.create_task(self._read(node.port, begun)))
        await asyncio.wait_for(begun.wait(), PATIENCE)

    async def _read(self, port: int, begun: asyncio.Event) -> None:
        # The stream ends when its node does.
        with suppress(AssertionError, ValueError, OSError, EOFError):
            async with following(port, "/gossip/events") as stream:
                begun.set()
                while events := await stream.events():
                    for kind, data in events:
                        said = msgspec.json.decode(data)
                        event = kind.decode(), said.get("key") or said.get("nodeId")
                        self.heard.setdefault(event, {})[port] = time.perf_counter()
                    self._news.set()

    def count(self, kind: str) -> int:
        """How many pairs of a watcher and a subject have had this kind of event."""
        return sum(len(at) for (each, _), at in self.heard.items() if each == kind)

    async def all_heard(self, kind: str, subject: str, nodes: Collection[NodeProcess]) -> float:
        """Wait until the event has come at all these nodes; return the time of the last."""
        times = self.heard.setdefault((kind, subject), {})
        async with asyncio.timeout(PATIENCE):
            while len(times) < len(nodes) or any(node.port not in times for node in nodes):
                await self._news.wait()
                self._news.clear()
        return max(times.values())


def many(size: int, at_once: int, checkout: Path | None = None) -> Values:
    """Start the nodes of this checkout or of another, write, and let some of them fail."""
    with started(size, at_once, checkout) as (nodes, seconds):
        return {"start": seconds} | asyncio.run(_measure(nodes))


@contextmanager
def started(
    size: int,
    at_once: int,
    checkout: Path | None = None,
    *,
    keyed: bool = False,
    warm: bool = False,
) -> Iterator[tuple[Cluster, float]]:
    """Yield nodes that have started through one seed and rested, and the seconds of their start.

    `warm`: fork them from a process that has done the imports, which are most of a start.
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
            time.sleep(REST)
            yield nodes, seconds
        finally:
            nodes.kill()


async def _measure(cluster: Cluster) -> Values:
    watchers, nodes = Watchers(), cluster.nodes
    for node in nodes:
        await watchers.watch(node)
    singles = [await write(watchers, nodes, turn) for turn in range(WRITES)]
    values = {"write": median(cost.elapsed for cost in singles)}
    values["row"], values["cpu"] = await write(watchers, nodes, WRITES, IN_A_ROW)
    await asyncio.to_thread(cluster.wait_whole, PATIENCE)
    values["false"] = await _restart(watchers, cluster)
    for name, fail in ("frozen", NodeProcess.pause), ("killed", NodeProcess.kill):
        values[name] = median([await _fail(watchers, cluster, fail) for _ in range(VICTIMS)])
    return values


async def write(watchers: Watchers, nodes: list[NodeProcess], turn: int, count: int = 1) -> Cost:
    """Measure from the first of so many writes at one node until all watchers have them all."""
    await asyncio.sleep(PAUSE)
    keys = [f"{turn}/{number}" for number in range(count)]
    writer = await Connection.open(nodes[turn % len(nodes)].port)
    before, began = sum(map(cpu, nodes)), time.perf_counter()
    for key in keys:
        await write_once(writer, key, 1)
    writer.close()
    ended = max([await watchers.all_heard("data_set", key, nodes) for key in keys])
    return Cost(ended - began, sum(map(cpu, nodes)) - before)


async def _restart(watchers: Watchers, nodes: Cluster) -> int:
    """Restart some nodes in turn, the seed first; return how many suspicions the watchers heard."""
    watchers.heard.clear()
    for node in nodes.nodes[:RESTARTS]:
        await asyncio.to_thread(node.stop)
        await asyncio.to_thread(node.bring_up)
        await watchers.watch(node)
    await asyncio.to_thread(nodes.wait_whole)
    return watchers.count("peer_suspected")


async def _fail(watchers: Watchers, nodes: Cluster, fail: Callable[[NodeProcess], None]) -> float:
    """Seconds until the watchers of all other nodes hear that a node is suspected."""
    # Without a pause, each failure would begin at the same point of the probes' period.
    await asyncio.sleep(3 + random.random())
    victim = nodes.nodes.pop()
    try:
        victim_id = victim.client.node_id()
        watchers.heard.clear()
        began = time.perf_counter()
        fail(victim)
        return await watchers.all_heard("peer_suspected", victim_id, nodes.nodes) - began
    finally:
        victim.kill()


async def crash(watchers: Watchers, nodes: list[NodeProcess], count: int) -> Cost:
    """Kill and remove so many nodes at once; measure until all watchers suspect them all."""
    ids = [each.client.node_id() for each in nodes[-count:]]
    watchers.crashed.update(ids)
    for each in ids:
        watchers.heard.pop(("peer_suspected", each), None)
    victims = [nodes.pop() for _ in ids]
    before, began = sum(map(cpu, nodes)), time.perf_counter()
    # `kill` waits for the end of its process, which takes long on full cores.
    for each in victims:
        os.kill(each.pid, signal.SIGKILL)
    heard = [await watchers.all_heard("peer_suspected", each, nodes) for each in ids]
    for each in victims:
        each.wait_ended()
    return Cost(max(heard) - began, sum(map(cpu, nodes)) - before)


def most(size: int) -> Values:
    """Let as many nodes as two cores can carry rest, take a write, and crash."""
    with started(size, 3, keyed=True, warm=True) as (nodes, seconds):
        return {"start": seconds} | asyncio.run(_rest_and_crash(nodes))


async def _rest_and_crash(cluster: Cluster) -> Values:
    watchers, nodes = Watchers(), cluster.nodes
    for node in nodes:
        await watchers.watch(node)
    before = sum(map(cpu, nodes))
    await asyncio.sleep(CALM)
    values = {"idle": (sum(map(cpu, nodes)) - before) * 60 / CALM}
    values["false"] = watchers.count("peer_suspected")
    values["write"] = (await write(watchers, nodes, 1)).elapsed
    for name, count in ("killed", 1), ("tenth", len(nodes) // 10):
        await asyncio.sleep(10)
        values[name] = (await crash(watchers, nodes, count)).elapsed
    lost = (
        at
        for (kind, it), at in watchers.heard.items()
        if kind == "peer_removed" and it not in watchers.crashed
    )
    return values | {"lost": sum(map(len, lost))}


def _case(size: int, at_once: int, words: str, links: str) -> Case:
    launched = "all others at once" if at_once == size else f"the others, {at_once} at a time,"
    return Case(
        f"{words} nodes",
        f"They share the cores, and {links}. Each has a watcher, and a time ends when the last"
        " watcher has the event. The writes begin a minute after the start.",
        partial(many, size, at_once),
        {
            "start": Figure(
                "all start through one bootstrap peer",
                Unit.SECONDS,
                f"from the launch of {launched} until each is ready and lists all; once",
            ),
            "write": Figure("a write is on all", Unit.MILLISECONDS, f"median of {WRITES}"),
            "row": Figure(
                f"{IN_A_ROW} writes in a row are on all",
                Unit.SECONDS,
                "one client awaits each response; once",
            ),
            "cpu": Figure("their CPU time", Unit.SECONDS, "of all nodes together"),
            "killed": Figure("all suspect a crashed node", Unit.SECONDS, f"median of {VICTIMS}"),
            "frozen": Figure("all suspect a frozen node", Unit.SECONDS, "likewise"),
            "false": Figure(
                "false suspicions in a rolling restart",
                Unit.COUNT,
                f"at all watchers, while {RESTARTS} nodes restart in turn, that peer first",
            ),
        },
    )


FIFTY = _case(50, 50, "Fifty", "all are linked to all")
# If a hundred nodes start at once, they overload two cores and suspect each other for minutes.
HUNDRED = _case(100, 10, "A hundred", "each is linked to a dozen or more")
# Two cores of a shared host carry 220 nodes only until that host gets busy.
MOST = Case(
    "150 nodes",
    "They have a cluster key, share the cores, and are forks of a process that has the tools for"
    " development. Each has a watcher, and a time ends when the last watcher has the event.",
    partial(most, 150),
    {
        "start": Figure(
            "all start through one bootstrap peer", Unit.SECONDS, "three at a time; once"
        ),
        "idle": Figure("CPU time in an idle minute", Unit.SECONDS, "of all nodes together"),
        "false": Figure("false suspicions at rest", Unit.COUNT, f"at all watchers, in {CALM} s"),
        "write": Figure("a write is on all", Unit.MILLISECONDS, "once"),
        "killed": Figure("all suspect a crashed node", Unit.SECONDS, "once"),
        "tenth": Figure("all suspect a tenth that has crashed", Unit.SECONDS, "once"),
        "lost": Figure("running members listed as lost", Unit.COUNT, "at all watchers"),
    },
)
