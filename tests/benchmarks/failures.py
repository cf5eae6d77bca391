"""Time until the nodes know of a failure, a stop and a return."""

import random
import statistics
import time
from functools import partial

from tests.benchmarks.nodes import TICK, cluster, single, start
from tests.support.cluster import Cluster
from tests.support.process import NodeProcess
from tests.support.waiting import eventually

KEYS = 1_000
RECOVERY = 2.0
"""Seconds after which a node that was frozen probes as often as before."""


def failures() -> dict[str, float]:
    """Measure a stop, a crash, freezes and returns, one after the other."""
    with cluster(5) as nodes:
        for number in range(KEYS):
            nodes.clients[0].set(f"key-{number}", number)
        nodes.wait_equal()
        return {
            "stop_seen": _planned_stop(nodes),
            "kill_seen": crash(nodes),
            **_freezes(nodes),
            "kept_return": _kept_return(nodes),
            **_empty_return(nodes),
        }


def freezes() -> dict[str, float]:
    """Seconds until all of 5 and of 20 nodes suspect a frozen one: the median and the longest."""
    figures = {}
    for size in 5, 20:
        with cluster(size) as nodes:
            seen = [freeze(nodes, victim)[0] for victim in nodes.nodes[:5]]
        figures[f"frozen_suspected_by_all_of_{size}"] = statistics.median(seen)
        figures[f"frozen_suspected_by_all_of_{size}_longest"] = max(seen)
    return figures


def starting() -> dict[str, float]:
    """Seconds from the start of a process until it is ready, with an empty and with a used disk.

    It is a single node, so that nothing else uses the machine.
    """
    with single() as node:
        node.stop()
        node.forget()
        first = start(node)
        node.stop()
        return {"first_start": first, "start": start(node)}


def _planned_stop(nodes: Cluster) -> float:
    leaver, *others = nodes.nodes
    leaver_id = leaver.client.node_id()
    began = time.perf_counter()
    leaver.signal_stop()
    seconds = until_listed_as(others, leaver_id, "inactive", began)
    leaver.stop()
    nodes.revive()
    return seconds


def crash(nodes: Cluster) -> float:
    """Seconds from a `kill -9` until all others suspect the node; then start it again."""
    victim, *others = nodes.nodes
    victim_id = victim.client.node_id()
    began = time.perf_counter()
    victim.kill()
    seconds = until_listed_as(others, victim_id, "suspected", began)
    nodes.revive()
    return seconds


def _freezes(nodes: Cluster) -> dict[str, float]:
    """Pause and resume each process in turn, like a machine that hangs."""
    seen, over = [], []
    for victim in nodes.nodes:
        times = freeze(nodes, victim)
        seen.append(times[0])
        over.append(times[1])
    return {
        "freeze_seen": statistics.median(seen),
        "freeze_seen_last": max(seen),
        "freeze_over": max(over),
    }


def freeze(nodes: Cluster, victim: NodeProcess) -> tuple[float, float]:
    """Seconds until all others suspect a paused node, and until none does after it resumes."""
    others = [node for node in nodes.nodes if node is not victim]
    victim_id = victim.client.node_id()
    # Without a pause, each freeze would begin at the same point of the probes' period.
    time.sleep(RECOVERY + random.random())
    began = time.perf_counter()
    try:
        victim.pause()
        seen = until_listed_as(others, victim_id, "suspected", began)
    finally:
        victim.resume()
    return seen, until_listed_as(others, victim_id, "active", time.perf_counter())


def _kept_return(nodes: Cluster) -> float:
    """Seconds until a node that restarts with its disk has the tenth of all keys that changed."""
    victim = nodes.nodes[-1]
    victim.kill()
    for number in range(0, KEYS, 10):
        nodes.clients[0].set(f"key-{number}", "changed")
    answered = time.perf_counter() + start(victim)
    eventually(lambda: _changed(victim) == KEYS // 10, within=60, pause=TICK)
    return max(0.0, time.perf_counter() - answered)


def _changed(node: NodeProcess) -> int:
    return list(node.client.data("key-").values()).count("changed")


def _empty_return(nodes: Cluster) -> dict[str, float]:
    victim = nodes.nodes[-1]
    victim.kill()
    victim.forget()
    began = time.perf_counter()
    answered = start(victim)
    eventually(lambda: len(victim.client.data("key-")) == KEYS, within=60, pause=TICK)
    seconds = time.perf_counter() - began
    return {"empty_return": seconds - answered, "empty_return_whole": seconds}


def until_listed_as(others: list[NodeProcess], node_id: str, status: str, began: float) -> float:
    """Seconds since `began` until all of these nodes list the member with this status."""
    for other in others:
        eventually(partial(_lists_as, other, node_id, status), within=60, pause=TICK)
    return time.perf_counter() - began


def _lists_as(node: NodeProcess, node_id: str, status: str) -> bool:
    return node.client.statuses().get(node_id) == status


CASES = {"failures": failures, "freezes": freezes, "starting": starting}
