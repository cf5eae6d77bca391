"""The state of a legacy node, which its messages, timers and HTTP interface share."""

import random
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from tests.compatibility.interop.double.connections import Connections
from tests.compatibility.interop.double.history import History
from tests.compatibility.interop.double.peers import Peer, Peers
from tests.compatibility.interop.double.settings import Settings
from tests.compatibility.interop.double.state import State

KINDS = frozenset({"join", "leave", "gossip", "sync", "heartbeat"})


@dataclass
class Stats:
    """Counters of messages on WebSockets by type; unknown types count as `other`."""

    sent: Counter[str] = field(default_factory=Counter)
    received: Counter[str] = field(default_factory=Counter)
    bytes_received: int = 0
    rounds: int = 0
    last_gossip: int | None = None
    dials: int = 0


class Node:
    """All the in-memory state of one fake legacy node. This class does no I/O."""

    def __init__(self, settings: Settings, me: Peer) -> None:
        self.settings = settings
        self.me = me
        self.first_id = settings.node_id
        """The ID that the node started with. `GET /gossip/state` reports it even after a change."""
        self.auth: dict[str, Any] = {}
        """The signature (`data.auth`) of the last signed heartbeat from each sender ID."""
        self.rng = random.Random(settings.seed)
        self.state = State()
        self.peers = Peers()
        self.connections = Connections()
        max_age = settings.timers.cleanup * 1_000
        self.history = History(settings.max_message_history, max_age)
        self.stats = Stats()

    def check_liveness(self, now: int) -> None:
        """Mark silent peers as suspected. This runs at every heartbeat interval."""
        self.peers.suspect(now, self.settings.timers.suspicion * 1_000)

    def clean(self, now: int) -> None:
        """Remove peers that aren't active and have long been silent. Runs at each cleanup."""
        self.peers.clean(now, self.settings.timers.cleanup * 1_000)


def kind_of(message_type: object) -> str:
    """The name under which a message type is counted."""
    return message_type if isinstance(message_type, str) and message_type in KINDS else "other"
