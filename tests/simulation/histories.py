"""Builds histories of one key, step by step, for the consistency checker to judge."""

from math import inf

from gossip.core.machine.effects import NoticeKind
from gossip.sim.history import (
    ClientHistory,
    Dropped,
    Evicted,
    FaultKind,
    HealthChecked,
    InjectedFault,
    Logged,
    ProcessStarted,
    Read,
    Watching,
    WatchNotified,
    WriteCompleted,
    WriteInvoked,
)
from gossip.sim.judge import judge

QUOTA = 100


class Tale:
    """A builder for a history of the key `k`. It starts with nodes that have been ready
    for 100 s.
    """

    def __init__(self, nodes: str = "ab") -> None:
        self.history = ClientHistory()
        self.now = 0.0
        self.nodes = nodes
        for node in nodes:
            self.start(node).says(node)
        self.wait(100)

    def wait(self, seconds: float) -> Tale:
        self.now += seconds
        return self

    def start(self, node: str) -> Tale:
        self.history.add(ProcessStarted(self.now, node, tuple(self.nodes.replace(node, ""))))
        return self

    def fault(
        self, node: str, kind: FaultKind, lasts: float = inf, amount: float = 0.0, key: str = ""
    ) -> Tale:
        sides = (frozenset(node), frozenset(self.nodes) - {node}) if kind is FaultKind.CUT else ()
        where = "" if kind in {FaultKind.CUT, FaultKind.LOSS} else node
        self.history.add(InjectedFault(self.now, where, kind, self.now + lasts, amount, key, sides))
        return self

    def restart(self, node: str, disk: FaultKind | None = None, amount: float = 0.0) -> Tale:
        self.fault(node, FaultKind.KILLED)
        if disk is not None:
            self.fault(node, disk, 0, amount, "k")
        return self.start(node)

    def ask(
        self, node: str, value: bytes | None, ttl: float | None = None, *, if_absent: bool = False
    ) -> WriteInvoked:
        asked = WriteInvoked(self.now, node, "k", value, ttl, if_absent)
        self.history.add(asked)
        return asked

    def answer(self, asked: WriteInvoked, refused: str | None = None) -> Tale:
        self.history.add(WriteCompleted(self.now, asked.node, asked, refused))
        return self

    def write(
        self, node: str, value: bytes | None, ttl: float | None = None, *, if_absent: bool = False
    ) -> Tale:
        return self.answer(self.ask(node, value, ttl, if_absent=if_absent))

    def not_found(self, node: str, *, conditional: bool = False, copies: int = 1) -> Tale:
        """Record a delete for which the node reports that the key has no value."""
        asked = WriteInvoked(self.now, node, "k", None, copies=copies, conditional=conditional)
        self.history.add(asked)
        self.history.add(WriteCompleted(self.now, node, asked, copies=copies, not_found=True))
        return self

    def copy(self, node: str, value: bytes, copies, stated: int, members: str = "") -> Tale:
        asked = WriteInvoked(self.now, node, "k", value, copies=copies)
        self.history.add(asked)
        self.history.add(
            WriteCompleted(self.now, node, asked, copies=stated, members=tuple(members))
        )
        return self

    def read(self, nodes: str, value: bytes | None, stale: str | None = None) -> Tale:
        for node in nodes:
            self.history.add(Read(self.now, node, {"k": value}, stale=stale))
        return self

    def unsure(self, node: str) -> Tale:
        self.history.add(Read(self.now, node, {}, ("k",)))
        return self

    def says(self, node: str, *reasons: str, ready: bool = True, stale: str | None = None) -> Tale:
        caught_up = not any(reason.startswith("catching-up") for reason in reasons)
        said = ready, not reasons, reasons, stale
        self.history.add(HealthChecked(self.now, node, *said, caught_up=caught_up))
        return self

    def drop(self, nodes: str, *, evicted: str = "") -> Tale:
        for node in nodes:
            self.history.add(Dropped(self.now, node, "k"))
        for node in evicted:
            self.history.add(Evicted(self.now, node, "k"))
        return self

    def logs(self, node: str, kind: NoticeKind, text: str = "") -> Tale:
        self.history.add(Logged(self.now, node, kind, text))
        return self

    def watch(self, node: str) -> Tale:
        self.history.add(Watching(self.now, node, {}))
        return self

    def hear(self, node: str, *values: bytes | None) -> Tale:
        for value in values:
            self.history.add(WatchNotified(self.now, node, "k", value))
        return self

    def found(self) -> set[str]:
        return {finding.kind for finding in judge(self.history, quota=QUOTA)}
