"""Chooses the node for each request, and keeps connections separate after a fork.

In this package, a node's `mark` is the value of its `Gossip-Stale` header. A node is stale if it
sends that header, and healthy if it responds successfully without it. The client switches from a
stale node to a healthy one. The value `partial` is an exception, because it affects only the read
that received it.

Tags and conditional writes always use the first URL, so the client returns to that node (failback)
once it has been healthy for the hold-down time.

The client learns about health from ordinary responses, heartbeats and probes. It has no background
thread, so it sends any probes that are due before a request, or between two chunks of a stream.
"""

import math
import os
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from typing import Any, Final

import httpx2

from gossipnode.client.endpoints import FIRST
from gossipnode.client.responses import STALE
from gossipnode.client.throttling import MAX_WAIT, parse_retry_after

PROBE_INTERVAL: Final = 2.0
"""How many seconds a response counts as evidence of a node's health."""
PROBE_TIMEOUT: Final = 1.0
"""The timeout of a probe in seconds. It is short because probes delay the caller."""
SILENT_INTERVAL: Final = 10.0
"""The seconds between probes of a node whose last probe timed out. Each such probe can block the
caller for `PROBE_TIMEOUT`, which is a tenth of this interval.
"""
MAX_PROBES: Final = 3
"""The maximum number of consecutive probes, so that many unresponsive nodes can't stall a call."""
HOLD_DOWN: Final = 5.0
"""How many seconds the first URL's node must be healthy before the client switches back to it from
another healthy node. The time doubles if the node stays healthy for that long and then fails again.
"""
MAX_HOLD_DOWN: Final = 60.0
"""The upper limit, in seconds, for the doubling of `HOLD_DOWN`. If a node stays healthy for twice
this long, the wait before switching back to it is reset to `HOLD_DOWN`.
"""
REPLICATION_DELAY: Final = 1.0
"""How many seconds the client waits after a write before reads switch from a healthy node back to
the first URL. This gives the write time to replicate to that URL's node.
"""


INHERITED: Final[list[object]] = []
"""Responses that the parent process was reading when it forked. The child keeps them here so that
the garbage collector doesn't close them, which would acquire the parent's locks and remove the
socket from the parent's event loop.
"""


@dataclass(slots=True)
class _NodeHealth:
    """What a client knows of one node."""

    mark: str = ""
    """The `Gossip-Stale` value of the last usable response or heartbeat, or an empty string."""
    seen_at: float = -math.inf
    healthy_since: float = math.inf
    next_probe: float = -math.inf
    hold_down: float = 0.0

    def is_stale(self, *, listing: bool = False) -> bool:
        # Count `Gossip-Stale: partial` as stale only for a listing. That value describes a single
        # listing, and doesn't appear on health checks or heartbeats.
        return bool(self.mark) and (listing or self.mark != "partial")

    def mark_unhealthy(self, now: float) -> None:
        healthy_for = now - self.healthy_since
        if healthy_for > 2 * MAX_HOLD_DOWN or not self.hold_down:
            self.hold_down = HOLD_DOWN
        elif self.seen_at - self.healthy_since >= self.hold_down:
            self.hold_down = min(2 * self.hold_down, MAX_HOLD_DOWN)
        self.healthy_since = math.inf


class NodeSelector:
    """Chooses among a client's nodes, which are numbered in the order of their URLs.

    It needs no lock, because a race between threads only makes a request start at a different node.
    """

    def __init__(self, count: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.count = count
        self.clock = clock
        self._preferred = FIRST
        self._health = [_NodeHealth() for _ in range(count)]
        self._written_at = -math.inf
        self._is_pinned = False

    def choose(self, tried: Collection[int] = ()) -> int:
        """Return the next node to try. At least one node must not be in `tried`."""
        first = self._preferred
        in_order = ((first + step) % self.count for step in range(self.count))
        return next(node for node in in_order if node not in tried)

    def prefer(self, node: int) -> None:
        """Make this the preferred node, which `choose()` returns first."""
        self._preferred = node

    def note_write(self, node: int) -> None:
        """Prefer the node that stored a write, so that the next read sees that write."""
        self._preferred, self._written_at = node, self.clock()

    def pin(self, node: int) -> None:
        """Prefer this node, and don't let the next read switch nodes to avoid stale data."""
        self._preferred, self._is_pinned = node, True

    def take_pin(self) -> bool:
        """Return whether `pin()` has chosen the node for the next read, and reset that flag."""
        was_pinned, self._is_pinned = self._is_pinned, False
        return was_pinned

    def avoid(self, node: int, *, retry_after: float | None = None) -> None:
        """Note that a node has failed, and stop preferring it."""
        self.note_failure(node, retry_after=retry_after)
        if self._preferred == node:
            self._preferred = (node + 1) % self.count

    def note(self, node: int, mark: str) -> None:
        """Record a response or heartbeat. `mark` is its `Gossip-Stale` value, or empty."""
        now, health = self.clock(), self._health[node]
        health.mark = mark
        if health.is_stale():
            health.mark_unhealthy(now)
        else:
            health.healthy_since = min(health.healthy_since, now)
        health.seen_at, health.next_probe = now, now + PROBE_INTERVAL

    def note_response(self, node: int, response: httpx2.Response) -> None:
        """Record the `Gossip-Stale` header of a usable response."""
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
        """Whether the node's last usable response or heartbeat had a `Gossip-Stale` value."""
        return bool(self._health[node].mark)

    def probes(self, node: int, *, listing: bool = False) -> Iterator[Probe]:
        """Yield health checks for the nodes that the client could switch to from `node`.

        Send each one before requesting the next. `better()` uses the results.
        """
        for _ in range(MAX_PROBES):
            now = self.clock()
            others = self._alternatives(node, listing=listing)
            other = min(others, key=lambda each: self._health[each].next_probe, default=None)
            if other is None or self._health[other].next_probe > now:
                return
            yield self._probe(other)
            if self.better(node, listing=listing) != node:
                return

    def stream_probes(self, node: int) -> Iterator[Probe]:
        """Yield the probes that are due during a stream.

        A busy stream has no heartbeats, so the stream's own node may need a probe too.
        """
        if self.count > 1 and self.clock() > self._health[node].next_probe + PROBE_INTERVAL:
            yield self._probe(node)
        yield from self.probes(node)

    def better(self, node: int, *, listing: bool = False) -> int:
        """Return the node to switch to, or `node` itself if there is no better one.

        With `listing`, a node that sent `Gossip-Stale: partial` also counts as stale.
        """
        is_urgent = self._health[node].is_stale(listing=listing)
        oldest = self.clock() - PROBE_INTERVAL
        for other in self._alternatives(node, listing=listing):
            health = self._health[other]
            needed = 0.0 if is_urgent else max(health.hold_down, HOLD_DOWN)
            if health.seen_at >= oldest and health.seen_at - health.healthy_since >= needed:
                return other
        return node

    def reconsider(self, *, is_read: bool) -> None:
        """Change the preferred node, to leave a stale node or to return to the first URL."""
        current, now = self._health[self._preferred], self.clock()
        # Each write postpones the return to the first URL, so continuous writes would prevent it
        # forever. Once the first URL has been healthy for `MAX_HOLD_DOWN`, send the next write
        # there anyway.
        is_overdue = not is_read and now - self._health[FIRST].healthy_since > MAX_HOLD_DOWN
        if current.is_stale() or is_overdue or now - self._written_at >= REPLICATION_DELAY:
            self._preferred = self.better(self._preferred)

    def _probe(self, node: int) -> Probe:
        # Postpone the next probe now, so that other threads and tasks don't send a duplicate.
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
        """Return the keyword arguments that httpx2 needs to build this request."""
        # This request is cheap, and every token permits it. `/readyz` wouldn't work, because it has
        # no `Gossip-Stale` header.
        return {"method": "HEAD", "url": "gossip/events", "timeout": PROBE_TIMEOUT}

    def finish(self, outcome: httpx2.Response | Exception) -> None:
        """Update the node's recorded health from the probe's response or exception."""
        if isinstance(outcome, httpx2.Response) and outcome.is_success:
            self.nodes.note_response(self.node, outcome)
        elif isinstance(outcome, httpx2.Response) and outcome.status_code == 429:
            self.nodes.note_failure(self.node, retry_after=parse_retry_after(outcome))
        else:
            is_silent = isinstance(outcome, httpx2.TimeoutException)
            self.nodes.note_failure(self.node, is_silent=is_silent)


class PerProcess[T]:
    """Holds one instance per process of an object that contains sockets or locks.

    A forked child keeps a reference to the parent's instance, but never uses it. There is no lock,
    because a fork could copy the lock while another thread holds it.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._made = {os.getpid(): make()}

    def get(self) -> T:
        """Return the current process's instance, and create it if necessary."""
        pid = os.getpid()
        if pid not in self._made:
            self._made.setdefault(pid, self._make())
        return self._made[pid]
