"""Checks that a deleted key does not return without a warning.

silent     a caught-up node takes a value that a dropped tombstone beat, and no log names the key

`reads` checks that no node takes such a value while it has the tombstone or the hash. Without them,
a node can still tell that the value is old, if it has dropped the tombstone or has copied a node
that had. A node that is catching up cannot: all old keys are new to it.
"""

from collections import defaultdict

from gossip.core.effects import NoticeKind
from gossip.sim.history import FaultKind, Logged, Observation, Read
from gossip.sim.judge.checker_state import CheckerState, Finding

_LOGGED_WITHIN = 1.0
"""Seconds for which a node collects old keys for one line of its log."""


class OldKeyChecker:
    """Compares the keys that return with those that the logs name."""

    def __init__(self, state: CheckerState) -> None:
        self._state = state
        self._absent: dict[str, dict[str, float]] = defaultdict(dict)
        """By node and key: when the node last reported the key as absent. Cleared whenever the node
        is not caught up."""
        self._returned: list[Finding] = []
        self._log = ""

    def take(self, record: Observation) -> None:
        """Note what this record shows or names."""
        match record:
            case Logged(kind=NoticeKind.OLD_KEYS_SPREAD):
                self._log += record.text
            case Read() if health := self._state.health.get(record.node):
                if health.caught_up:
                    self._read(record)
                else:
                    self._absent[record.node].clear()

    def finish(self) -> None:
        """Require that some node has named each key that returned."""
        for finding in self._returned:
            if repr(finding.key) not in self._log:
                self._state.findings.setdefault((finding.kind, finding.key), finding)

    def _read(self, read: Read) -> None:
        absent = self._absent[read.node]
        for key, value in read.values.items():
            if value is None:
                absent[key] = read.at
            elif key in absent:
                self._on_shown(read.node, key, value, absent.pop(key))

    def _on_shown(self, node: str, key: str, value: bytes, absent_at: float) -> None:
        state, faults = self._state, self._state.faults
        write = state.writes[key].by_value.get(value)
        if write is None or not write.bit & state.memories[node][key].now.old:
            return
        span = absent_at, state.now + _LOGGED_WITHIN
        if write.invoked.ttl is not None and faults.during(node, *span, FaultKind.CLOCK):
            # An expired key returns if the clock is set back, and no log names that.
            return
        # The warning may be lost if the process that took the value is killed before it logs.
        killed = faults.during(node, *span, FaultKind.KILLED)
        if not (killed or faults.lost_disk(node, key, *span)):
            text = f"it shows {write}, whose delete is forgotten, and no log names the key"
            self._returned.append(Finding("silent", state.now, node, key, text))
