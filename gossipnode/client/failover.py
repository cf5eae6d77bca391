"""Failover: chooses the node for each request. Also keeps connections apart after a fork.

A node is healthy while it responds without a mark, which is the value of the header `Gossip-Stale`.
With a mark it is stale. The client leaves a stale node for a healthy one. It fails back to the
first URL, which has its tags and conditions, once that has been healthy for the hold-down time. It
learns this from ordinary responses, heartbeats and probes. It has no thread of its own, so it sends
the probes that are due before a request, and between two parts of a stream.
"""

import math
import os
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar

import httpx

from gossipnode.client.endpoints import FIRST
from gossipnode.client.responses import STALE
from gossipnode.client.throttling import MAX_WAIT, parse_retry_after

PROBE_INTERVAL: Final = 2.0
"""Seconds for which a response shows the health of a node."""
PROBE_TIMEOUT: Final = 1.0
"""Seconds. A probe delays the caller, so this is short."""
SILENT_INTERVAL: Final = 10.0
"""Seconds between the probes of a node that lets them time out. They then take a tenth of the
caller's time."""
PROBES: Final = 3
"""Probes in a row, so that a long list of silent nodes does not stall the caller."""
HOLD_DOWN: Final = 5.0
"""Seconds for which the first node must be healthy before failback; each relapse doubles them."""
LONGEST_HOLD_DOWN: Final = 60.0
"""The longest hold-down, in seconds. A node that stays healthy for twice as long starts again with
the shortest."""
REPLICATION: Final = 1.0
"""Seconds after a write in which there is no failback: the first node may still lack it."""

T = TypeVar("T")

INHERITED: Final[list[object]] = []
"""Responses that the parent process was reading at a fork. The garbage collector would close them,
which takes the parent's locks and removes the socket from the parent's event loop."""


@dataclass(slots=True)
class _NodeHealth:
    """What a client knows of one node."""

    mark: str = ""
    """The `Gossip-Stale` header of its last response."""
    seen_at: float = -math.inf
    healthy_since: float = math.inf
    next_probe: float = -math.inf
    hold_down: float = 0.0

    def is_stale(self, *, listing: bool = False) -> bool:
        # `partial` is about one listing: no probe or heartbeat has it.
        return bool(self.mark) and (listing or self.mark != "partial")

    def mark_unhealthy(self, now: float) -> None:
        healthy_for = now - self.healthy_since
        if healthy_for > 2 * LONGEST_HOLD_DOWN or not self.hold_down:
            self.hold_down = HOLD_DOWN
        elif self.seen_at - self.healthy_since >= self.hold_down:
            self.hold_down = min(2 * self.hold_down, LONGEST_HOLD_DOWN)
        self.healthy_since = math.inf


class NodeSelector:
    """Chooses among the nodes of a client, which are numbered in the order of their URLs.

    Threads need no lock: if two of them disagree, a request begins at another node.
    """

    def __init__(self, count: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.count = count
        self.clock = clock
        self._preferred = FIRST
        self._health = [_NodeHealth() for _ in range(count)]
        self._written_at = -math.inf
        self._is_pinned = False

    def choose(self, tried: Collection[int] = ()) -> int:
        """Return the node to ask next. At least one must not be among the `tried`."""
        first = self._preferred
        in_order = ((first + step) % self.count for step in range(self.count))
        return next(node for node in in_order if node not in tried)

    def prefer(self, node: int) -> None:
        """Ask this node first from now on."""
        self._preferred = node

    def note_write(self, node: int) -> None:
        """Prefer the node that has made a write: the next read should find it."""
        self._preferred, self._written_at = node, self.clock()

    def pin(self, node: int) -> None:
        """Send the next read to this node, even if it is stale."""
        self._preferred, self._is_pinned = node, True

    def take_pin(self) -> bool:
        """Return whether `pin` was called since the last time."""
        was_pinned, self._is_pinned = self._is_pinned, False
        return was_pinned

    def avoid(self, node: int, *, retry_after: float | None = None) -> None:
        """Note that a node has failed, and stop preferring it."""
        self.note_failure(node, retry_after=retry_after)
        if self._preferred == node:
            self._preferred = (node + 1) % self.count

    def note(self, node: int, mark: str) -> None:
        """Remember a response or a heartbeat; `mark` is empty if it has none."""
        now, health = self.clock(), self._health[node]
        health.mark = mark
        if health.is_stale():
            health.mark_unhealthy(now)
        else:
            health.healthy_since = min(health.healthy_since, now)
        health.seen_at, health.next_probe = now, now + PROBE_INTERVAL

    def note_response(self, node: int, response: httpx.Response) -> None:
        """Remember the mark of a response that the client can use."""
        self.note(node, response.headers.get(STALE, ""))

    def note_failure(
        self, node: int, *, is_silent: bool = False, retry_after: float | None = None
    ) -> None:
        """Remember that a node is not healthy. `retry_after` postpones its next probe."""
        now, health = self.clock(), self._health[node]
        health.mark_unhealthy(now)
        interval = SILENT_INTERVAL if is_silent else PROBE_INTERVAL
        health.next_probe = now + max(interval, min(retry_after or 0.0, MAX_WAIT))

    def has_marked(self, node: int) -> bool:
        """Whether the last response of this node had a mark."""
        return bool(self._health[node].mark)

    def probes(self, node: int, *, listing: bool = False) -> Iterator["Probe"]:
        """Yield the probes that `better` needs. Send each before you take the next."""
        for _ in range(PROBES):
            now = self.clock()
            others = self._alternatives(node, listing=listing)
            other = min(others, key=lambda each: self._health[each].next_probe, default=None)
            if other is None or self._health[other].next_probe > now:
                return
            yield self._probe(other)
            if self.better(node, listing=listing) != node:
                return

    def stream_probes(self, node: int) -> Iterator["Probe"]:
        """Like `probes`, but first probe this node if its stream is too busy for heartbeats."""
        if self.count > 1 and self.clock() > self._health[node].next_probe + PROBE_INTERVAL:
            yield self._probe(node)
        yield from self.probes(node)

    def better(self, node: int, *, listing: bool = False) -> int:
        """Return the node to move to, or else this one. With `listing`, `partial` is stale too."""
        is_urgent = self._health[node].is_stale(listing=listing)
        oldest = self.clock() - PROBE_INTERVAL
        for other in self._alternatives(node, listing=listing):
            health = self._health[other]
            needed = 0.0 if is_urgent else max(health.hold_down, HOLD_DOWN)
            if health.seen_at >= oldest and health.seen_at - health.healthy_since >= needed:
                return other
        return node

    def reconsider(self, *, is_read: bool) -> None:
        """Prefer a better node, if there is one."""
        current, now = self._health[self._preferred], self.clock()
        # A client that writes without a pause fails back too, but later, and with a write.
        is_overdue = not is_read and now - self._health[FIRST].healthy_since > LONGEST_HOLD_DOWN
        if current.is_stale() or is_overdue or now - self._written_at >= REPLICATION:
            self._preferred = self.better(self._preferred)

    def _probe(self, node: int) -> "Probe":
        # Other threads and tasks need not send the same probe.
        self._health[node].next_probe = self.clock() + PROBE_INTERVAL
        return Probe(self, node)

    def _alternatives(self, node: int, *, listing: bool) -> list[int]:
        is_stale = self._health[node].is_stale(listing=listing)
        return [other for other in (range(self.count) if is_stale else [FIRST]) if other != node]


@dataclass(frozen=True, slots=True)
class Probe:
    """A health check of one node."""

    nodes: NodeSelector
    node: int

    def request(self) -> dict[str, Any]:
        """Return the arguments of `request` of an `httpx` client."""
        # Any token may ask this, and it costs the node nothing. `/readyz` has no mark.
        return {"method": "HEAD", "url": "gossip/events", "timeout": PROBE_TIMEOUT}

    def finish(self, outcome: httpx.Response | Exception) -> None:
        """Remember the response, or the error of the request."""
        if isinstance(outcome, httpx.Response) and outcome.is_success:
            self.nodes.note_response(self.node, outcome)
        elif isinstance(outcome, httpx.Response) and outcome.status_code == 429:
            self.nodes.note_failure(self.node, retry_after=parse_retry_after(outcome))
        else:
            is_silent = isinstance(outcome, httpx.TimeoutException)
            self.nodes.note_failure(self.node, is_silent=is_silent)


class PerProcess(Generic[T]):
    """An object that a forked process must not share with its parent: sockets and locks.

    The child keeps the parent's object and never touches it. No lock guards the objects, because
    a fork could copy it while another thread holds it.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._made = {os.getpid(): make()}

    def get(self) -> T:
        """Return the object of this process."""
        pid = os.getpid()
        if pid not in self._made:
            self._made.setdefault(pid, self._make())
        return self._made[pid]
