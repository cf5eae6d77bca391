"""Fifty real nodes are short of processor time for a while: how soon is the cluster calm again?"""

import asyncio
import os
import signal
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.many import Watchers, started
from tests.benchmarks.nodes import PATIENCE, cpu
from tests.support.process import NodeProcess

SHORT, SPARE, NORMAL = 0.05, 2.0, 1.5
"""In units of what the idle nodes need: their limit, that afterwards, and a normal load."""
SECONDS = 40
WINDOW = 5
"""Seconds over which a load is measured."""
_STEP = 0.02
_SAVED = 0.1
"""Seconds for which unused processor time is kept: the period of a container's limit."""


@contextmanager
def limited(nodes: Sequence[NodeProcess], cores: list[float]) -> Iterator[None]:
    """Pause the nodes whenever they have used more than `cores[0]` together. It needs no root."""
    over = threading.Event()

    def send(number: signal.Signals) -> None:
        for node in nodes:
            os.kill(node.pid, number)

    def govern() -> None:
        credit, paused, at, used = 0.0, False, time.perf_counter(), sum(map(cpu, nodes))
        while not over.wait(_STEP):
            before, used_before = at, used
            at, used = time.perf_counter(), sum(map(cpu, nodes))
            credit = min(credit + (at - before) * cores[0], _SAVED * cores[0]) - used + used_before
            if paused != (credit < 0):
                paused = credit < 0
                send(signal.SIGSTOP if paused else signal.SIGCONT)
        send(signal.SIGCONT)

    (governor := threading.Thread(target=govern)).start()
    try:
        yield
    finally:
        over.set()
        governor.join()


def shortage(size: int = 50, checkout: Path | None = None) -> Values:
    """Measure what the idle nodes need, and give them a part of that, then twice as much."""
    with started(size, 10, checkout, keyed=True) as (cluster, _):
        return asyncio.run(measure(cluster.nodes))


async def measure(nodes: Sequence[NodeProcess]) -> Values:
    watchers = Watchers()
    for node in nodes:
        await watchers.watch(node)
    with limited(nodes, cores := [float(len(nodes))]):
        need = await _load(nodes, 3 * WINDOW)
        cores[0] = SHORT * need
        await asyncio.sleep(SECONDS)
        cores[0], ended = SPARE * need, time.perf_counter()
        normal_from, calm = ended, 0
        while calm < 3:
            if time.perf_counter() - ended > PATIENCE:
                raise TimeoutError("the cluster has not recovered")
            if await _load(nodes, WINDOW) > NORMAL * need:
                normal_from, calm = time.perf_counter(), 0
            else:
                calm = 0 if _any_silent(watchers) else calm + 1
    changes = [at for times in watchers.heard.values() for at in times.values()]
    return {
        "lists": max([ended, *changes]) - ended,
        "load": normal_from - ended,
        "suspected": watchers.count("peer_suspected"),
        "lost": watchers.count("peer_removed"),
    }


async def _load(nodes: Sequence[NodeProcess], seconds: float) -> float:
    before = sum(map(cpu, nodes))
    await asyncio.sleep(seconds)
    return (sum(map(cpu, nodes)) - before) / seconds


def _any_silent(watchers: Watchers) -> bool:
    """Whether the last that some watcher heard of a member is that it is suspected or lost."""
    latest: dict[tuple[str, int], tuple[float, str]] = {}
    for (kind, member), times in watchers.heard.items():
        for port, at in times.items():
            latest[member, port] = max(latest.get((member, port), (at, kind)), (at, kind))
    return any(kind in {"peer_suspected", "peer_removed"} for _, kind in latest.values())


CASE = Case(
    "Fifty nodes without processor time",
    "The nodes have a cluster key, and are idle."
    f" For {SECONDS} s they get a twentieth of the processor time that they need"
    " together, and then twice their need. They are paused whenever they have used up their share."
    " Times run from the end of the shortage; once.",
    shortage,
    {
        "lists": Figure(
            "all list each other as active", Unit.SECONDS, "until the last event at any watcher"
        ),
        "load": Figure(
            "the load is back to normal",
            Unit.SECONDS,
            f"below {NORMAL:g} times the need, in steps of {WINDOW} s",
        ),
        "suspected": Figure(
            "running members suspected", Unit.COUNT, "at all watchers, in and after the shortage"
        ),
        "lost": Figure("running members listed as lost", Unit.COUNT, "likewise"),
    },
)
