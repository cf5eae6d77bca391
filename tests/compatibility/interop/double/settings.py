"""The settings of a fake legacy node: its identity and its timers.

A real legacy (TypeScript) node starts as follows:

- It listens on port 3000. By default, it advertises a `ws://localhost…` URL as its endpoint.
- It reads `.env` and `node_state.json` from its working directory. It ignores the variable
  `NODE_STATE_FILE`.
- It saves its known peers in `data/gossip-peers-<id>.json`, and loads them when it restarts.
- It uses the ID `unknown-node` until it is given an identity. Several nodes in one cluster can have
  that ID at the same time.
"""

from dataclasses import astuple, dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Timers:
    """Intervals and timeouts, in seconds. The defaults are those of real legacy nodes."""

    interval: float = 5.0
    heartbeat: float = 10.0
    suspicion: float = 30.0
    cleanup: float = 60.0
    """Both the interval of the cleanup and the age at which it removes a peer."""
    dial_back: float = 1.0
    dial_learned: float = 2.0
    redial: float = 30.0

    def scaled(self, factor: float) -> Timers:
        """All timers times one factor: `Timers().scaled(1 / 50)` runs fifty times faster."""
        return Timers(*(seconds * factor for seconds in astuple(self)))


@dataclass(frozen=True)
class Settings:
    """The settings of one fake legacy node. If `port` is 0, the node picks a free port."""

    node_id: str
    host: str = "127.0.0.1"
    port: int = 0
    bootstrap: tuple[str, ...] = ()
    public_key: str = "0xpub"
    gossip_endpoint: str | None = None
    """The URL that the node advertises, by default the one that it listens on.

    Set an unreachable URL to simulate a node behind NAT.
    """
    peers_file: Path | None = None
    """Where to save known peers, like a real node's `data/gossip-peers-<id>.json`. Optional."""
    recent: bool = False
    """Whether to imitate release 1.13, which signs its heartbeats and sends `leave` at shutdown."""
    signing: float = 0.0
    """Simulated time to sign a heartbeat, in seconds. Its timestamp is this old when it is sent."""
    fatal_state: int | None = None
    """The data size in bytes at which the node runs out of memory, or None for no limit.

    A real node on a single-board computer crashes at 110 MB.
    """
    fanout: int = 3
    max_ttl: int = 5
    max_message_history: int = 1_000
    timers: Timers = field(default_factory=Timers)
    seed: int | None = None
