"""Checks that a deleted key doesn't come back without a warning.

The only kind of finding is `silent`: a node that has caught up accepted a value whose tombstone was
discarded, and no node logged a warning about the key.

`reads` checks that no node accepts such a value while it has the tombstone or its hash. Without
either, a node can still tell that the value is old, provided that it discarded the tombstone itself
or copied its data from a node that did. A node that is catching up can't tell, because all old keys
are new to it.
"""

from collections import defaultdict

from gossip.core.effects import NoticeKind
from gossip.sim.history import FaultKind, Logged, Observation, Read
from gossip.sim.judge.checker_state import CheckerState, Finding

_LOGGED_WITHIN = 1.0
"""Seconds that a node may take to log a warning after it accepts a possibly deleted key.

The node collects such keys for this long, and then lists up to 20 in each warning.
"""


class OldKeyChecker:
    """Checks that every deleted key that comes back is mentioned in a warning."""

    def __init__(self, state: CheckerState) -> None:
        self._state = state
        self._absent: dict[str, dict[str, float]] = defaultdict(dict)
        """By node and key: when the node last reported the key as absent. Cleared whenever the node
        is not caught up."""
        self._returned: list[Finding] = []
        self._log = ""

    def take(self, record: Observation) -> None:
        """Collect the reads in which a deleted key came back, and the nodes' warnings about that.

        A node logs an `old_keys_spread` warning when it accepts a value for a key that it doesn't
        have, if the value is no newer than the tombstones that have been garbage collected. Such a
        key is called old: the node can't tell whether it was deleted long ago.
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
        """Check that some node logged a warning for each key that came back."""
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
            # An expired key reappears when the clock is set back. Nodes don't warn about that.
            return
        # The warning may be lost if the process that accepted the value is killed before it logs.
        killed = faults.during(node, *span, FaultKind.KILLED)
        if not (killed or faults.lost_disk(node, key, *span)):
            text = f"it shows {write}, whose delete is forgotten, and no log names the key"
            self._returned.append(Finding("silent", state.now, node, key, text))
