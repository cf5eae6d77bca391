"""Metrics of the runtime around the node: the lengths of its queues, and its delays."""

import msgspec

from gossip.runtime.histogram import Distribution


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
    """Local writes that wait for an answer."""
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
