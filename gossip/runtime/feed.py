"""Sends changes to watchers, and keeps the latest for those that reconnect.

Theory of operation. Without watchers nothing is recorded, and the driver only checks `watched`.
The first watcher starts a ring of the latest changes. A watcher that lost its connection names the
last id that it saw, and gets all later changes if the ring still has them. A minute after the last
watcher left, the ring is dropped. Ids are `<epoch>-<number>`. Each ring has an epoch of its own, so
that an id from an earlier ring is recognised.
"""

import asyncio
import secrets
from collections import deque
from typing import Final

from gossip.core.effects import Notice
from gossip.core.replica.entries import Entry
from gossip.runtime.watch import (
    Change,
    ChangeFilter,
    ChangeKind,
    Subscription,
    Watch,
    WatchEnded,
    WatchRefused,
)
from gossip.runtime.watchers import (
    HELD,
    WATCHERS,  # noqa: F401  (version 0.1 had it here)
    WatchCounts,
    Watchers,
)

RING: Final = 2 * 1_048_576
"""Bytes of changes kept for watchers that reconnect: more than the largest batch of writes."""
LINGER: Final = 60.0
"""Seconds for which changes are still recorded after the last watcher has left, so that it can
resume. A guess: browsers reconnect sooner."""

_MEMBER_KINDS = frozenset(kind.value for kind in ChangeKind if kind.value.startswith("peer_"))


class Feed:
    """Sends changes to watchers. Everything here runs in the node's event loop."""

    def __init__(self, *, ring: int = RING, linger: float = LINGER, held: int = HELD) -> None:
        self.watched = False
        """Whether changes are recorded. If not, `entry` and `member` need not be called."""
        self._ring_limit = ring
        self._linger = linger
        self._watchers: Watchers[Change] = Watchers(self._leave, held)
        self._ring: deque[Change] = deque()
        self._ring_size = 0
        self._epoch = ""
        self._number = 0
        self._linger_timer: asyncio.TimerHandle | None = None
        self._closed: WatchEnded | None = None

    @property
    def counts(self) -> WatchCounts:
        return self._watchers.counts

    def watch(
        self, interest: ChangeFilter, after: str | None, reader: asyncio.AbstractEventLoop
    ) -> Watch:
        """Add a watcher that reads in the event loop `reader`; `after` is the last id that it saw.

        Raises `WatchRefused`.
        """
        if self._closed is not None:
            raise WatchRefused("the node is stopping")
        self._watchers.admit(interest)
        self._open()
        missed = None if after is None else self._since(after)
        if missed is not None:
            missed = [change for change in missed if interest.covers(change)]
        start = self._id() if after is None or missed is None else after
        watch = Watch(interest, start, self._leave, reader=reader, missed=missed)
        self._watchers.add(watch)
        return watch

    def entry(self, entry: Entry) -> None:
        """Record the new entry of a key."""
        kind = ChangeKind.DATA_DELETED if entry.deleted else ChangeKind.DATA_SET
        self._record(kind, entry.key, entry)

    def member(self, notice: Notice) -> None:
        """Record a notice if it is about a member that joined, left or changed."""
        if notice.kind in _MEMBER_KINDS:
            # A copy, since a watcher must not be able to change the node's record.
            tags = dict(notice.tags or {})
            self._record(ChangeKind(notice.kind.value), notice.subject, None, notice.detail, tags)

    def close(self) -> None:
        """End all watches because the node stops. Watchers still get the changes that wait."""
        self._closed = WatchEnded("stopping", "the node is stopping")
        for watch in self._watchers:
            watch.end(self._closed)
            self._watchers.remove(watch)
        self._drop_ring()

    def _record(
        self,
        kind: ChangeKind,
        subject: str,
        entry: Entry | None = None,
        detail: str = "",
        tags: dict[str, str] | None = None,
    ) -> None:
        self._number += 1
        change = Change(self._id(), kind, subject, entry, detail, tags)
        self._keep(change)
        self._watchers.send(change)

    def _keep(self, change: Change) -> None:
        self._ring.append(change)
        self._ring_size += change.size
        while self._ring_size > self._ring_limit:
            self._ring_size -= self._ring.popleft().size

    def _since(self, after: str) -> list[Change] | None:
        """Return the changes after this id; None if the ring does not reach back so far."""
        epoch, _, text = after.partition("-")
        if epoch != self._epoch or not (text.isascii() and text.isdigit() and len(text) < 20):
            return None
        behind = self._number - int(text)
        if not 0 <= behind <= len(self._ring):
            return None
        return list(self._ring)[len(self._ring) - behind :]

    def _id(self) -> str:
        return f"{self._epoch}-{self._number}"

    def _open(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
            self._linger_timer = None
        if not self.watched:
            self._epoch = secrets.token_hex(4)
            self.watched = True

    def _leave(self, watch: Subscription[Change]) -> None:
        if self._watchers.remove(watch) and not self._watchers:
            self._start_linger()

    def _start_linger(self) -> None:
        loop = asyncio.get_running_loop()
        self._linger_timer = loop.call_later(self._linger, self._drop_ring)

    def _drop_ring(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
            self._linger_timer = None
        self.watched = False
        self._ring.clear()
        self._ring_size = self._number = 0
