"""The parts of a simulation that all hosts share."""

import random
from collections.abc import Callable, Collection

import msgspec

from gossip.core.machine.effects import Notice, NoticeKind
from gossip.sim.conditions import Conditions
from gossip.sim.history import ClientHistory, FaultKind, InjectedFault, Logged
from gossip.sim.invariants import Ledger
from gossip.sim.network import Network
from gossip.sim.scheduler import Scheduler
from gossip.sim.trace import Trace

_JUDGED = (NoticeKind.OLD_KEYS_SPREAD, NoticeKind.NOT_HANDED_OVER)


class Noticed(msgspec.Struct, frozen=True):
    """A notice (a log event), with the time at which it occurred and the host that reported it."""

    time: float
    host: str
    notice: Notice


class World:
    """The state that all simulated hosts share: the clock, the network and the logs of the run."""

    def __init__(
        self,
        seed: int,
        conditions: Conditions,
        keep_trace: int = 0,
        keep_notices: Collection[NoticeKind] = tuple(NoticeKind),
    ) -> None:
        self.seed = seed
        self.rng = random.Random(seed)  # noqa: S311  # a run must be repeatable
        self.scheduler = Scheduler()
        self.network = Network(self.scheduler, self.rng, conditions)
        self.trace = Trace(keep_trace)
        self.ledger = Ledger()
        self.history = ClientHistory()
        self.notices: list[Noticed] = []
        self.noticed: Callable[[float, str, Notice], None] | None = None
        """An optional callback for every log event, even one that isn't stored in `notices`."""
        self._keep_notices = frozenset(keep_notices)
        self.set_conditions(conditions)

    def set_conditions(self, conditions: Conditions) -> None:
        """Change the conditions of the network from now on."""
        self.network.conditions = conditions
        now = self.scheduler.now
        self.history.end(now, "", FaultKind.LOSS, FaultKind.SLOW)
        if conditions.loss or conditions.reordering:
            self.history.add(InjectedFault(now, "", FaultKind.LOSS))
        if conditions.bandwidth is not None:
            self.history.add(InjectedFault(now, "", FaultKind.SLOW))

    def note(self, host: str, notice: Notice) -> None:
        """Handle a log event (a notice) from the node on `host`.

        The `noticed` callback receives every notice. The kinds listed in `keep_notices` are also
        stored in `notices`, and those in `_JUDGED` are added to `history`.
        """
        if self.noticed is not None:
            self.noticed(self.scheduler.now, host, notice)
        if notice.kind in _JUDGED:
            self.history.add(Logged(self.scheduler.now, host, notice.kind, notice.detail))
        if notice.kind in self._keep_notices:
            self.notices.append(Noticed(self.scheduler.now, host, notice))

    @property
    def conditions(self) -> Conditions:
        return self.network.conditions
