"""Time until all nodes suspect one that crashed or froze."""

import random
import time
from functools import partial
from statistics import median

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.nodes import PATIENCE, TICK, cluster
from tests.support.cluster import Cluster
from tests.support.process import NodeProcess
from tests.support.waiting import eventually

RECOVERY = 2.0
"""Seconds after which a node that was frozen probes as often as before."""


def failures() -> Values:
    """Freeze each of five nodes in turn, then kill each."""
    with cluster(5) as nodes:
        return {
            "frozen": median(freeze(nodes, victim) for victim in nodes),
            "killed": median(_crash(nodes, victim) for victim in nodes),
        }


def freeze(nodes: Cluster, victim: NodeProcess) -> float:
    """Seconds until all others suspect a paused node; then let it go on."""
    victim_id = victim.client.node_id()
    # Without a pause, each freeze would begin at the same point of the probes' period.
    time.sleep(RECOVERY + random.random())
    began = time.perf_counter()
    try:
        victim.pause()
        _wait_suspected(nodes, victim, victim_id)
        seconds = time.perf_counter() - began
    finally:
        victim.resume()
    nodes.wait_whole()
    return seconds


def _crash(nodes: Cluster, victim: NodeProcess) -> float:
    """Seconds until all others suspect a killed node; then start it again."""
    victim_id = victim.client.node_id()
    began = time.perf_counter()
    victim.kill()
    _wait_suspected(nodes, victim, victim_id)
    seconds = time.perf_counter() - began
    nodes.revive()
    return seconds


def _wait_suspected(nodes: Cluster, victim: NodeProcess, victim_id: str) -> None:
    for node in nodes:
        if node is not victim:
            eventually(partial(_suspects, node, victim_id), within=PATIENCE, pause=TICK)


def _suspects(node: NodeProcess, node_id: str) -> bool:
    return node.client.statuses().get(node_id) == "suspected"


CASE = Case(
    "A failure in a cluster of five",
    "Each time runs from the signal until `/gossip/peers` of all other nodes says `suspected`."
    " Medians of the five nodes in turn.",
    failures,
    {
        "killed": Figure(
            "all suspect a crashed node", Unit.MILLISECONDS, "SIGKILL, which closes its connections"
        ),
        "frozen": Figure(
            "all suspect a frozen node",
            Unit.SECONDS,
            "SIGSTOP, which leaves them open",
        ),
    },
)
