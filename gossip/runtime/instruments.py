"""Metrics of the runtime around the node: the lengths of its queues, its delays and its memory."""

import mmap
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

BOUNDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)
"""The default histogram bucket bounds in seconds, from a fast fsync to an alarming delay."""


class Distribution(NamedTuple):
    """A histogram of durations, with cumulative buckets as in Prometheus."""

    bounds: Sequence[float]
    """The upper bound of each bucket in seconds, ascending. The last bucket has no bound."""
    counts: Sequence[int]
    """The number of durations up to each bound, followed by the total number of durations."""
    sum: float
    """The sum of all the durations, in seconds."""


class Histogram:
    """A histogram of durations.

    Only one thread may call `observe`. Other threads can read, but may miss the latest durations.
    """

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


class Vitals(msgspec.Struct, frozen=True, kw_only=True):
    """Performance metrics of the process that runs the node, as returned by `vitals`."""

    ready: bool = True
    """Whether the node can serve requests."""
    loop_lag: Distribution
    """How late the event loop ran the node's timers. At least one timer is due every second."""
    commits: Distribution
    """How long local writes, and copies that peers asked this node to store, took to reach disk.

    If several writes are committed together, only the one that waited longest is measured.
    """
    backlog: int
    """The number of entries, members and other changes that wait to be saved in the background."""
    journal_failing: bool
    """Whether the node is currently failing to write to its database."""
    writes_waiting: int
    """The number of local writes that are waiting for the node's reply. A batch counts as one."""
    events_waiting: int
    """The number of events, mostly received frames, that the node hasn't processed yet."""
    outbound_waiting: int
    """The number of characters or bytes that are queued for sending, on all connections."""
    sends_waiting: int = 0
    """The number of calls that are waiting to send messages."""
    sends_refused: int = 0
    """The number of sends that were rejected as `"overloaded"` since the node started."""
    worker: str = ""
    """The host name and ID of the process that runs the node. It is empty without Redis."""
    standby_since: int | None = None
    """When the worker detected a standby process, as Unix time in milliseconds.

    It is None if there is no standby, or if the node doesn't use Redis.
    """
    web_processes: int = 0
    """The number of other processes that are connected to the one that runs the node.

    Standbys aren't counted, and a process with two RPC clients counts twice. Without Redis, this is
    always 0.
    """
    resident_memory: int | None = None
    """The resident memory of the process that runs the node, in bytes.

    It is None if that process has no `/proc`.
    """
    cpu_seconds: float | None = None
    """The CPU time that the process has used since it started to run the node.

    Earlier CPU time is left out so that a takeover resets the counter. Otherwise, Prometheus would
    show all the previous work of the new process as one spike.
    """
