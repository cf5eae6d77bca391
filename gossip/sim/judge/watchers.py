"""Checks that watchers are notified of each change promptly, and only once.

The kinds of finding are:

    unheard    Reads have returned a value for seconds, but the watcher hasn't been notified.
    twice      The watcher was notified of the same change again.
"""

from gossip.sim.history import Observation, ProcessStarted, Read, Watching, WatchNotified
from gossip.sim.judge.checker_state import CheckerState

_PROMPTLY = 1.5
"""Seconds by which a watcher may lag behind reads. Nodes check for expired keys once a second."""


class WatchChecker:
    """Checks the watcher of each node."""

    def __init__(self, state: CheckerState) -> None:
        self._state = state
        self._views: dict[str, dict[str, bytes | None]] = {}
        """For each node and key, the current value according to the watcher's notifications."""
        self._lagging: dict[tuple[str, str], tuple[float, bytes | None]] = {}
        """For each node and key, a value that reads return but that the watcher hasn't received
        yet, and the time at which it was first read.
        """
        self._deletes: dict[tuple[str, str], tuple[int, int]] = {}
        """Used to detect duplicate delete notifications. For each node and key, it holds a pair:

        - the number of deletes that the watcher has received since it last received a value;
        - the bit set of writes that were already outdated when that value arrived. These writes
          can't have caused the later notifications.
        """

    def take(self, record: Observation) -> None:
        """Process the next record of the client history, comparing notifications with reads."""
        node = record.node
        match record:
            case Read() if node in self._views:
                self._compare(record)
            case WatchNotified():
                self._on_notified(record)
            case Watching():
                self._views[node] = dict(record.values)
            case ProcessStarted():
                self._views.pop(node, None)
                self._lagging = {k: v for k, v in self._lagging.items() if k[0] != node}
                self._deletes = {k: v for k, v in self._deletes.items() if k[0] != node}

    def _compare(self, read: Read) -> None:
        state, node, view = self._state, read.node, self._views[read.node]
        for key, value in read.values.items():
            if view.get(key) == value:
                if self._lagging:
                    self._lagging.pop((node, key), None)
                continue
            since, seen = self._lagging.get((node, key), (read.at, value))
            if seen != value or not state.faults.runs(node, since, read.at):
                since = read.at
            self._lagging[node, key] = since, value
            if read.at - since > _PROMPTLY:
                text = (
                    f"reads have returned {value!r:.30} since {since:.3f} s,"
                    f" but watchers still have {view.get(key)!r:.30}"
                )
                state.find("unheard", node, key, text)

    def _on_notified(self, notified: WatchNotified) -> None:
        state, node, key = self._state, notified.node, notified.key
        view = self._views[node]
        self._lagging.pop((node, key), None)
        if notified.value is not None:
            if view.get(key) == notified.value:
                state.find("twice", node, key, f"a watcher received {notified.value!r:.30} twice")
            self._deletes[node, key] = 0, state.memories[node][key].now.followed
        else:
            # All delete notifications for a key look alike. To detect a duplicate, check whether
            # there are more notifications than deletes and expiries that could have caused them.
            count, followed = self._deletes.get((node, key), (0, 0))
            self._deletes[node, key] = count + 1, followed
            ahead = (
                state.faults.ahead(node, state.running[node].at, notified.at)[1] if count else 0.0
            )
            causes = (
                state.writes[key].gone(followed, notified.at + state.slack, ahead) if count else []
            )
            # Allow a duplicate if the node has garbage collected the key's tombstone. The node may
            # accept the same tombstone from a peer again, for example after its clock is set back,
            # and then notifies the watcher a second time.
            dropped = state.memories[node][key].dropped_at >= state.running[node].at
            if count and count >= len(causes) and not dropped:
                state.find("twice", node, key, "a watcher received the same delete twice")
        view[key] = notified.value
