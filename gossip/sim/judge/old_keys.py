"""Checks that a deleted key doesn't come back without a warning.

Nodes eventually garbage collect tombstones, so a deleted value can return from an outdated peer. A
node that accepts an unknown key must therefore log a warning if the value is older than the
collected tombstones. If a deleted key returns and no node warns about it, this module reports a
finding of the kind `silent`. A node is exempt during its initial sync, when every key is unknown to
it.

A node that still has the tombstone or its hash must reject the value. The `reads` module checks
that.
"""

from collections import defaultdict

from gossip.core.machine.effects import NoticeKind
from gossip.sim.history import FaultKind, Logged, Observation, Read
from gossip.sim.judge.checker_state import CheckerState, Finding

_MAX_LOG_DELAY = 1.0
"""Seconds that a node may take to log a warning after it accepts a possibly deleted key.

The node collects such keys for this long, and then lists up to 20 in each warning.
"""


class OldKeyChecker:
    """Checks for a warning when a key comes back after its tombstone was garbage collected."""

    def __init__(self, state: CheckerState) -> None:
        self._state = state
        self._absent: dict[str, dict[str, float]] = defaultdict(dict)
        """For each node and key, the time at which the node last reported the key as missing.

        A node's times are cleared if it is read before it has finished its initial sync.
        """
        self._returned: list[Finding] = []
        self._log = ""

    def take(self, record: Observation) -> None:
        """Collect the reads in which a deleted key came back, and the nodes' warnings about that.

        The warning is `old_keys_spread`. A node logs it when it accepts an unknown key whose value
        is so old that a tombstone for the key may already have been garbage collected.
        """
        match record:
            case Logged(kind=NoticeKind.OLD_KEYS_SPREAD):
                self._log += record.text
            case Read() if health := self._state.health.get(record.node):
                if health.caught_up:
                    self._read(record)
                else:
                    self._absent[record.node].clear()

    def finish(self) -> None:
        """Check that some node logged a warning for each deleted key that reappeared."""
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
        span = absent_at, state.now + _MAX_LOG_DELAY
        if write.invoked.ttl is not None and faults.during(node, *span, FaultKind.CLOCK):
            # An expired key reappears when the clock is set back. Nodes don't warn about that.
            return
        # The warning may be lost if the process that accepted the value is killed before it logs.
        killed = faults.during(node, *span, FaultKind.KILLED)
        if not (killed or faults.lost_disk(node, key, *span)):
            text = f"{write} reappeared without a warning after its tombstone was dropped"
            self._returned.append(Finding("silent", state.now, node, key, text))
