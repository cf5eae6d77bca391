"""Metrics of the runtime around the node: the lengths of its queues, its delays and its memory."""

import mmap
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

BOUNDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)
"""Seconds: from a fast fsync to a delay that must wake an operator."""


class Distribution(NamedTuple):
    """The durations observed so far."""

    bounds: Sequence[float]
    """Seconds, ascending; the last bucket has no bound."""
    counts: Sequence[int]
    """Cumulative counts: the durations up to each bound, then all: one more than `bounds`."""
    sum: float
    """Seconds of all durations together."""


class Histogram:
    """Durations of one kind. One thread observes; readers in other threads may miss the latest."""

    def __init__(self, bounds: Sequence[float] = BOUNDS) -> None:
        self._bounds = tuple(bounds)
        self._counts = [0] * (len(self._bounds) + 1)
        self._sum = 0.0

    def observe(self, seconds: float) -> None:
        """Count one duration."""
        self._counts[bisect_left(self._bounds, seconds)] += 1
        self._sum += seconds

    def read(self) -> Distribution:
        """Return the durations observed so far."""
        return Distribution(self._bounds, tuple(accumulate(self._counts)), self._sum)


def resident_memory() -> int | None:
    """Return the resident memory of this process in bytes, or None on a system without `/proc`."""
    try:
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE
    except OSError:
        return None


class LayerCounts(msgspec.Struct, frozen=True):
    """Deprecated, and always 0: the processes of a node do not talk through the channel layer."""

    resent: int = 0
    dropped: int = 0
    failures: int = 0

    def __add__(self, other: "LayerCounts") -> "LayerCounts":
        return LayerCounts(
            self.resent + other.resent, self.dropped + other.dropped, self.failures + other.failures
        )


class Vitals(msgspec.Struct, frozen=True, kw_only=True):
    """The present metrics of the runtime. Those of the protocol are in `Overview`."""

    ready: bool = True
    """See `NodePort.ready`."""
    loop_lag: Distribution
    """How late the event loop fired the node's timers, of which one is due every second."""
    commits: Distribution
    """The time from a local write until it is durable, for the oldest of each group."""
    backlog: int
    """Entries and members that wait to be written behind."""
    journal_failing: bool
    writes_waiting: int
    """Local writes that wait for the node's reply."""
    events_waiting: int
    """Events that wait for the node, mostly frames."""
    outbound_waiting: int
    """Characters queued for the sockets, on all links."""
    sends_waiting: int = 0
    """Calls that wait to send messages."""
    sends_refused: int = 0
    """Such calls that were refused as `overloaded`, since the start."""
    worker: str = ""
    """Host name and process id of the worker that runs the node, if it is one of several."""
    standby_since: int | None = None
    """Wall time in milliseconds at which the present standby was found."""
    web_processes: int = 0
    """Other processes of this node that are connected to the one that runs it."""
    layer: dict[str, LayerCounts] = {}
    """Deprecated: zeros for `web` and `worker`, if the node has a `worker`."""
    resident_memory: int | None = None
    """The resident memory of the process that runs the node, in bytes.

    It is None if that process has no `/proc`, or runs a release that doesn't report it.
    """
    cpu_seconds: float | None = None
    """The CPU time that the process has used since it started to run the node.

    Earlier CPU time is left out so that a takeover resets the counter. Otherwise, Prometheus would
    show all the previous work of the new process as one spike. It is None if the process runs a
    release that doesn't report it.
    """
