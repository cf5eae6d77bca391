"""Expiry: hides entries whose time to live has passed, then replaces them with tombstones.

A node hides an entry from readers, and notifies watchers, when its own clock reaches the entry's
`expires_at`. If the clock is set back to before that time, the entry becomes visible again, unless
a tombstone has already replaced it.

The tombstone, whose version is one higher, can't be undone and replicates to all nodes, so it must
not depend on any single wall clock. The node that wrote the entry publishes the tombstone once it
has held the entry for its whole lifetime, measured on the monotonic clock. Other nodes do the same
a minute later, and all of them create the same tombstone. A restart resets that timer, so a node
also publishes the tombstone if the entry has been hidden for an hour and most clocks agree that it
has expired.

A node that is connected to a legacy node waits only a minute instead of an hour, because legacy
nodes show the value until they receive the tombstone. Watchers are notified within about a second
of an expiry.
"""

from collections.abc import Callable, Iterator
from itertools import chain, takewhile

from gossip.core.helpers.due_queue import DueQueue
from gossip.core.machine.context import Context
from gossip.core.machine.effects import NotifyWatchers
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.roster.clock_skew import Clocks

_GRACE = 60.0
"""How many extra seconds we wait before deleting an expired entry that another node wrote.

This lets the writer publish the tombstone first. On a node with legacy peers, this value also
replaces `_MAX_HIDDEN_TIME`, the delay of the fallback that deletes overdue entries.
"""
_MAX_HIDDEN_TIME = 3_600.0
"""A fallback for expired entries that weren't deleted on time, for example because of a restart.

Such an entry is deleted after it has been hidden from readers for this many seconds, if most nodes'
clocks agree that it has expired. The delay leaves time to correct wrong clocks before data is lost.
A node with legacy peers waits only `_GRACE` seconds.
"""
_SCAN_EVERY = 5.0
"""The interval in seconds between scans for expired entries that are overdue for deletion."""


class Expiries:
    """Hides expired entries from watchers, and later replaces them with tombstones."""

    def __init__(
        self, context: Context, state: StateMap, clocks: Clocks, publish: Callable[[Entry], None]
    ) -> None:
        self._context = context
        self._state = state
        self._clocks = clocks
        self._publish = publish
        self._hides = DueQueue()
        """When each key is hidden from readers, by the wall clock."""
        self._ends = DueQueue()
        """When we publish the tombstone of each key, by the monotonic clock."""
        self._hidden: dict[str, float] = {}
        """Maps each expired key to the monotonic time at which it was hidden, oldest first."""
        self._hidden_by = 0
        """Our wall clock's time when we last hid an expired entry or noticed a backward jump. If
        the clock later shows an earlier time, it has been set back.
        """
        self._next_scan = 0.0

    def hides(self, key: str) -> bool:
        """Whether we have marked this key as expired, but it has no tombstone yet."""
        return key in self._hidden

    def add(self, entry: Entry, *, hidden: bool) -> None:
        """Schedule the expiry of a key's new entry, replacing any earlier schedule.

        `hidden` means that the entry has already expired, so it is marked as expired without
        notifying watchers.
        """
        key, now = entry.key, self._context.now.monotonic
        if self._ends.drop(key):
            self._hides.drop(key)
        self._hidden.pop(key, None)
        if entry.expires_at is None or entry.raw is None:
            return
        # The timestamp and the version both approximate the time of the write. Use the earlier of
        # the two. No hash covers the timestamp, so it could be wrong, and a timestamp that is too
        # late would shorten the lifetime.
        lifetime = (entry.expires_at - min(entry.timestamp, entry.version)) / 1000
        wait = 0 if entry.origin == self._context.config.node_id else _GRACE
        self._ends.add(key, now + lifetime + wait)
        if hidden:
            self._hide(key)
        else:
            self._hides.add(key, entry.expires_at)

    def _hide(self, key: str) -> None:
        now, wall = self._context.now
        self._hidden[key], self._hidden_by = now, max(self._hidden_by, wall)

    def tick(self) -> Iterator[None]:
        """Hide, unhide and delete the entries that are due, yielding between time slices."""
        steps = chain(self._show_again(), self._end_due(), self._hide_due(), self._end_hidden())
        for number, _ in enumerate(steps, 1):
            if number % self._context.config.limits.slice_entries == 0:
                yield

    def _show_again(self) -> Iterator[None]:
        """If the clock was set back, tell watchers about the entries that are no longer expired."""
        if self._context.now.wall >= self._hidden_by:
            return
        self._hidden_by = self._context.now.wall
        for entry in filter(None, map(self._state.get, list(self._hidden))):
            if entry.lasts(self._context.now.wall) and self.hides(entry.key):
                del self._hidden[entry.key]
                self._hides.add(entry.key, entry.expires_at or 0)
                self._context.emit(NotifyWatchers(entry))
            yield

    def _end_due(self) -> Iterator[None]:
        for key in self._ends.pop_due(self._context.now.monotonic):
            self._hides.drop(key)
            if (entry := self._state.get(key)) is not None:
                self._publish(entry.ended())
            yield

    def _hide_due(self) -> Iterator[None]:
        for entry in filter(
            None, map(self._state.get, self._hides.pop_due(self._context.now.wall))
        ):
            self._hide(entry.key)
            self._context.emit(NotifyWatchers(entry.ended()))
            yield

    def _end_hidden(self) -> Iterator[None]:
        now = self._context.now.monotonic
        if now < self._next_scan or not self._hidden:
            return
        self._next_scan = now + _SCAN_EVERY
        # Delete sooner if we have legacy peers, because they show the value until they receive the
        # tombstone.
        before = now - (_GRACE if self._context.links.legacy() else _MAX_HIDDEN_TIME)
        certain = self._clocks.confirmed_time()
        for key, since in list(takewhile(lambda item: item[1] <= before, self._hidden.items())):
            entry = self._state.get(key)
            if entry is not None and self._hidden.get(key) == since and not entry.lasts(certain):
                self._publish(entry.ended())
            yield
