"""Compares gossipnode with Serf, by giving a cluster of each the same work in the same run."""

import asyncio
import os
import random
import signal
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from itertools import product
from statistics import median

from tests.benchmarks import many, serf
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.contenders import Contender, Gossipnode, serf_cluster
from tests.benchmarks.nodes import REST, cpu
from tests.support.cluster import Cluster
from tests.support.node_process import resident

SIZES = 5, 20
SYSTEMS = "gossipnode", "Serf"
IDLE = 60
"""Seconds over which the idle CPU time is measured."""
SENDS = 20
BURST = 500
BURST_WAIT = 60
"""Seconds that a burst may take. This includes two of Serf's full state exchanges, which happen
every 30 s and recover events that gossip didn't deliver."""
FAILURES = 3

_KINDS = "message", "write"
_SIGNALS = {"crashed": signal.SIGKILL, "frozen": signal.SIGSTOP}


def measure(size: int) -> Values:
    """Run a cluster of each system, and return the figures of both."""
    serf.program()  # If Serf is missing, fail before starting any nodes.
    with many.started(size, size, rest=0) as (cluster, _):
        return asyncio.run(_compare(cluster))


async def _compare(cluster: Cluster) -> Values:
    samples: dict[str, list[float]] = defaultdict(list)
    async with AsyncExitStack() as stack, serf_cluster(len(cluster.nodes)) as theirs:
        both = Gossipnode(cluster, stack), theirs
        await asyncio.sleep(REST)
        async for results in _rounds(both, len(cluster.nodes)):
            for system, values in zip(SYSTEMS, results, strict=True):
                for name, value in values.items():
                    samples[f"{name} {system}"].append(value)
    return {name: median(values) for name, values in samples.items()}


async def _rounds(both: Sequence[Contender], size: int) -> AsyncIterator[list[Values]]:
    """Give each piece of work to both systems, and yield their results in the same order."""
    yield await asyncio.gather(*map(_idle, both))
    for each, index in product(both, range(size)):
        await each.connect(index)
    # The systems take turns at sending, so that they don't compete for the cores.
    for turn, kind in product(range(SENDS), _KINDS):
        yield [await _single(each, kind, turn) for each in both]
    for kind in _KINDS:
        yield [await _burst(each, kind) for each in both]
    for each, index in product(both, range(size)):
        await each.watch_failures(index)
    # Failure detection mostly waits for timers, so both systems can do it at the same time.
    for failure, turn in product(_SIGNALS, range(FAILURES)):
        victim = size - 1 - turn
        # Vary the pause, so that failures begin at different points of the probe interval.
        await asyncio.sleep(3 + random.random())
        yield await asyncio.gather(*(_fail(each, failure, victim, turn == 0) for each in both))
        for each in both:
            await each.restart(victim)
            await each.watch_failures(victim)


async def _idle(contender: Contender) -> Values:
    before = [cpu(node) for node in contender.nodes]
    await asyncio.sleep(IDLE)
    used = (cpu(node) - then for node, then in zip(contender.nodes, before, strict=True))
    memory = (resident(node.pid) for node in contender.nodes)
    return {"cpu": median(used) * 60 / IDLE, "memory": median(memory)}


async def _single(contender: Contender, kind: str, turn: int) -> Values:
    """Send one message or write, and time it until every node has delivered it."""
    # Vary the pause by Serf's gossip interval, so that sends don't keep in step with its timer.
    await asyncio.sleep(0.2 + 0.2 * random.random())
    everyone, subject = range(len(contender.nodes)), f"{kind}/{turn}"
    sender = turn % len(everyone)
    await contender.open_sender(sender)
    began = time.perf_counter()
    await contender.send(sender, kind, subject)
    return {kind: await contender.reported("delivered", subject, everyone) - began}


async def _burst(contender: Contender, kind: str) -> Values:
    """Send a burst to the first node, and return the share that the other nodes deliver."""
    others = range(1, len(contender.nodes))
    subjects = [f"{kind[0]}/{number}" for number in range(BURST)]
    await contender.open_sender(0)
    deadline = time.perf_counter() + BURST_WAIT
    for subject in subjects:
        await contender.send(0, kind, subject)
    with suppress(TimeoutError):
        async with asyncio.timeout(deadline - time.perf_counter()):
            for subject in subjects:
                await contender.reported("delivered", subject, others)
    times = (contender.reports["delivered", subject] for subject in subjects)
    arrived = sum(index in at and at[index] <= deadline for at in times for index in others)
    await contender.drain()
    return {f"{kind}_burst": arrived / (BURST * len(others))}


async def _fail(contender: Contender, failure: str, victim: int, until_dead: bool) -> Values:
    """Make a node fail, and time the reports of all the other nodes."""
    name = await asyncio.to_thread(contender.name, victim)
    others = [index for index in range(len(contender.nodes)) if index != victim]
    contender.reports.clear()
    began = time.perf_counter()
    os.kill(contender.nodes[victim].pid, _SIGNALS[failure])
    return {
        f"{failure}_{kind}": await contender.reported(kind, name, others) - began
        for kind in (("noticed", "dead") if until_dead else ("noticed",))
    }


TITLE = "Comparison with Serf"
SETUP = (
    "[Serf](https://github.com/hashicorp/serf) is another program that uses gossip to track the"
    " members of a cluster and to broadcast events. This benchmark runs a cluster of each system"
    " side by side, and gives both the same work. Both use their default settings. Serf stores"
    " nothing on disk, whereas gossipnode saves every write. Serf has no key-value store, so it"
    " sends a user event wherever gossipnode sends a [message](clients/messages.md) or a write."
)
METHOD = (
    "Both clusters run on the loopback interface, and rest for a minute after they start. One"
    " program drives and observes both through persistent connections, using HTTP for gossipnode"
    " and the RPC protocol for Serf. The systems take turns at sending. Serf can delay events in"
    " order to coalesce them, and the benchmark avoids that delay: it sends user events with"
    " coalescing turned off, and reads failures from each agent's log stream.\n\n"
    "The defaults make different trade-offs. Serf sends events to a few nodes every 200 ms over"
    " UDP, whereas gossipnode sends them immediately over connections that it keeps open."
    " gossipnode reports a suspicion early, and waits for a minute before it declares the node"
    " dead. Serf doesn't report suspicions to clients, so its first report already declares the"
    " node dead.\n\n"
    "The crashes in this benchmark favor gossipnode. When a process is killed, the operating system"
    " closes its connections and refuses new ones, which gossipnode notices immediately. Serf has"
    " to wait until a probe times out. A machine that loses power or its network sends no such"
    " signal, so use the results for a frozen node to compare that case."
)
FIGURES = {
    "message": Figure(
        "Delivering a message to all nodes",
        Unit.MILLISECONDS,
        f"A client sends {SENDS} small messages, to one node after another. Each is timed from"
        " sending the request until a client of every node has received it. The result is the"
        " median.",
    ),
    "write": Figure(
        "Replicating a write to all nodes",
        Unit.MILLISECONDS,
        "Measured in the same way, with durable writes for gossipnode and user events for Serf.",
    ),
    "message_burst": Figure(
        f"Share of a burst of {BURST} messages that arrives",
        Unit.PERCENT,
        "One client sends all the messages to one node, and waits for each response before it"
        " sends the next message. The result is the share that reaches the clients of the other"
        f" nodes within {BURST_WAIT} s of the first request, rounded down. Measured once.",
    ),
    "write_burst": Figure(
        f"Share of a burst of {BURST} writes that arrives",
        Unit.PERCENT,
        "Measured like the burst of messages, with durable writes for gossipnode and user events"
        " for Serf.",
    ),
    "crashed_noticed": Figure(
        "First report of a crashed node",
        Unit.SECONDS,
        "The benchmark kills a node with `SIGKILL`. The time ends when all other nodes report it"
        f" as suspected (gossipnode) or failed (Serf). Median of {FAILURES} crashes.",
    ),
    "crashed_dead": Figure(
        "Declaring a crashed node dead",
        Unit.SECONDS,
        "The time ends when all other nodes report it as lost (gossipnode) or failed (Serf)."
        " Measured once, for the first of those crashes.",
    ),
    "frozen_noticed": Figure(
        "First report of a frozen node",
        Unit.SECONDS,
        f"Measured like a crash, but the node is paused with `SIGSTOP`. Median of {FAILURES}"
        " pauses.",
    ),
    "frozen_dead": Figure(
        "Declaring a frozen node dead",
        Unit.SECONDS,
        "Measured like a crash, for the first of those pauses.",
    ),
    "cpu": Figure(
        "CPU time per node per idle minute",
        Unit.MILLISECONDS,
        f"Measured for {IDLE} s, before any client connects. Median of the nodes.",
    ),
    "memory": Figure(
        "Memory per idle node",
        Unit.MEGABYTES,
        "Resident memory at the end of the idle minute. Median of the nodes.",
    ),
}
CASES = {
    f"serf_{size}": Case(
        f"{size} nodes",
        SETUP,
        partial(measure, size),
        {
            f"{name} {system}": figure._replace(what=f"{figure.what}, with {system}")
            for name, figure in FIGURES.items()
            for system in SYSTEMS
        },
    )
    for size in SIZES
}
"""One case for each cluster size. Each case measures both systems."""
