"""Checks that a large cluster removes no live node, despite packet loss and stalls.

TCP retransmits lost packets, which delays them and everything behind them on their connection. At
any time, one node in twenty is stalled for five seconds.
"""

import random
import time
from collections import Counter
from typing import Any

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from tests.support.proofs import proof

NODES = 100
HOUR = 3_600.0
STALL = 5.0
STALLED = 0.05
LOSSES = 0.2, 0.5
"""The packet loss rates. Consecutive seeds alternate between them."""
RESEND = 0.2
"""Seconds until TCP retransmits a lost packet. This is the minimum on Linux."""
KEPT = "nobody removed"


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one seed."""

    loss: float
    nodes: int = NODES
    virtual_seconds: float = HOUR
    removed: int = 0
    """The number of times that any node removed a live member."""
    suspected_stalled: int = 0
    """The number of suspicions of members that were stalled, or had been in the last
    ten seconds.
    """
    suspected: int = 0
    """The number of suspicions of members that hadn't stalled recently."""


class Trial:
    """A cluster whose suspicions and removals are counted."""

    def __init__(self, seed: int, *, nodes: int = NODES, loss: float, **more: Any) -> None:
        calm = Conditions(latency=0.02, jitter=0.02)
        self.cluster = Cluster(seed, nodes, conditions=calm, bootstraps=3, **more)
        self.cluster.start(apart=0.05)
        self.cluster.wait_for(self.cluster.complete, within=60, every=0.5)
        self.cluster.run(20)
        self.cluster.world.network.conditions = Conditions(
            latency=0.02, jitter=0.02, loss=loss, resend=RESEND
        )
        self._rng = random.Random(seed)
        self._stalled_until: dict[str, float] = {}
        self.removed = 0
        self.suspected: Counter[bool] = Counter()
        """The number of suspicions of nodes that had stalled (True) and of others (False)."""

    def run(self, seconds: float) -> None:
        """Run for `seconds`, stalling a new random set of nodes every five seconds."""
        cluster = self.cluster
        count = max(1, round(STALLED * len(cluster.hosts)))
        seen = len(cluster.world.notices)
        for _ in range(round(seconds / STALL)):
            for name in self._rng.sample(list(cluster.hosts), count):
                cluster.stall(name, STALL)
                self._stalled_until[name] = cluster.now + STALL
            cluster.run(STALL)
            for noticed in cluster.world.notices[seen:]:
                self._note(noticed.time, noticed.notice.kind, noticed.notice.subject)
            del cluster.world.notices[:]
            seen = 0

    def _note(self, at: float, kind: NoticeKind, name: str) -> None:
        if kind is NoticeKind.PEER_REMOVED:
            self.removed += 1
        elif kind is NoticeKind.PEER_SUSPECTED:
            stalled = at - self._stalled_until.get(name, float("-inf")) < 10
            self.suspected[stalled] += 1


def prove(seed: int, at: str, *, seconds: float = HOUR, nodes: int = NODES) -> Run:
    """Run one seed."""
    begun, loss = time.monotonic(), LOSSES[seed % len(LOSSES)]
    trial = Trial(seed, nodes=nodes, loss=loss)
    trial.run(seconds)
    return Run(
        revision=at,
        seed=seed,
        outcome=f"{trial.removed} removals" if trial.removed else KEPT,
        seconds=round(time.monotonic() - begun, 1),
        loss=loss,
        nodes=nodes,
        virtual_seconds=seconds,
        removed=trial.removed,
        suspected_stalled=trial.suspected[True],
        suspected=trial.suspected[False],
    )
