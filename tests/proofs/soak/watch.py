"""Measures the memory and the response times of nodes during a soak test."""

import threading
import time
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from statistics import linear_regression
from typing import NamedTuple

from tests.proofs.soak.nodes import Condition, SoakNode
from tests.support.clients.node_client import Client

ASK_EVERY = 0.1
"""Seconds between two requests to one node."""
WEIGH_EVERY = 1.0
"""Seconds between two measurements of a node's memory."""
TIMEOUT = 10.0
GROWTH = 4_000_000
"""Allowed memory growth, in bytes.

A process that is never restarted may grow by this much in the second half of the run. A restarted
process may be this much larger than the largest process that was never restarted.
"""


class Weight(NamedTuple):
    """One measurement of a process's resident memory, in bytes."""

    at: float
    resident: int


class Answer(NamedTuple):
    """The response time of one request, in seconds."""

    took: float
    waited: float
    """The part of `took` that the node or the test spent waiting for a CPU."""

    @property
    def net(self) -> float:
        """The response time without CPU waits: event loop lag plus request handling."""
        return max(0.0, self.took - self.waited)


class Watch:
    """Measures one node's response times and memory by polling it whenever it is up."""

    def __init__(self, node: SoakNode, stop: threading.Event) -> None:
        self._node = node
        self._client = Client(node.port, timeout=TIMEOUT)
        self._stop = stop
        self.answers: list[Answer] = []
        self.failures: list[str] = []
        self.weights: list[Weight] = []
        self.thread = threading.Thread(target=self._run, name=f"watch-{node.index}", daemon=True)

    def _run(self) -> None:
        due = 0.0
        while not self._stop.wait(ASK_EVERY):
            if self._node.condition is Condition.AWAY:
                continue
            self._ask()
            if time.monotonic() >= due:
                due = time.monotonic() + WEIGH_EVERY
                self._weigh()

    def _ask(self) -> None:
        life = self._node.life
        began, waiting = time.monotonic(), self._waiting()
        problem = ""
        try:
            if (status := self._client.get("/gossip/health").status) != 200:
                problem = f"status {status}"
        except OSError as error:
            problem = repr(error)
        took, waited = time.monotonic() - began, self._waiting() - waiting
        if self._node.condition is Condition.AWAY or self._node.life != life:
            return
        self.answers.append(Answer(took, waited))
        if problem:
            self.failures.append(f"node {self._node.index}: {problem} after {took:.3f} s")

    def _waiting(self) -> float:
        """Return the total seconds that the node's main thread and this thread waited for a CPU."""
        return _waiting(f"/proc/{self._node.pid}") + _waiting("/proc/thread-self")

    def _weigh(self) -> None:
        life = self._node.life
        try:
            weight = Weight(time.monotonic(), self._node.resident())
        except OSError:
            return
        if self._node.condition is not Condition.AWAY and self._node.life == life:
            self.weights.append(weight)


def _waiting(process: str) -> float:
    try:
        return int(Path(process, "schedstat").read_text().split()[1]) / 1e9
    except OSError:
        # The process ended, or this kernel has no such statistics.
        return 0.0


def slope(weights: Sequence[Weight], since: float) -> float:
    """Return a process's memory growth after `since` in bytes per second, by linear regression.

    Raises `ValueError` if there are fewer than two samples.
    """
    times, sizes = zip(*(weight for weight in weights if weight.at >= since), strict=True)
    return linear_regression(times, sizes).slope


def leaks(
    weights: Sequence[Sequence[Weight]],
    *,
    throughout: Collection[int],
    since: float,
    seconds: float,
) -> Iterator[str]:
    """Yield a failure message for each node that uses too much memory.

    `throughout` lists the nodes that were never restarted. Each may grow by `GROWTH` during the
    `seconds` after `since`. The other nodes restart before their memory levels off, so only their
    peak memory is checked.
    """
    for index in throughout:
        growth = slope(weights[index], since)
        if growth * seconds > GROWTH:
            yield f"node {index} grew by {growth:.0f} bytes a second"
    heaviest = [max(weight.resident for weight in each) for each in weights]
    bound = max(heaviest[index] for index in throughout) + GROWTH
    for index, size in enumerate(heaviest):
        if size > bound:
            yield f"node {index} weighed {size} bytes, more than {bound}"
