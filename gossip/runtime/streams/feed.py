"""Sends changes to watchers, and buffers recent changes for watchers that reconnect.

Until there is a watcher, nothing is recorded, and the driver only has to check `watched`. The
first watcher starts a ring buffer of recent changes. A watcher that reconnects passes the ID of the
last change that it saw, and receives all later changes if they are still in the buffer. The buffer
is discarded a minute after the last watcher has left.

A change ID has the form `<epoch>-<number>`. Each new buffer has a new random epoch, so that IDs
from an earlier buffer can be recognized.
"""

import asyncio
import secrets
from collections import deque
from typing import Final

from gossip.core.machine.effects import Notice
from gossip.core.replica.entries import Entry
from gossip.runtime.streams.watch import (
    Change,
    ChangeFilter,
    ChangeKind,
    Subscription,
    Watch,
    WatchEnded,
    WatchRefused,
)
from gossip.runtime.streams.watchers import MAX_HELD_BYTES, WatchCounts, Watchers

BUFFER_BYTES: Final = 2 * 1_048_576
"""The size in bytes of the buffer of recent changes. It can hold the largest batch of writes."""
LINGER_TIME: Final = 60.0
"""Seconds for which changes are still buffered after the last watcher has disconnected.

This gives the watcher time to reconnect and receive what it missed. The value is a guess, chosen to
be longer than browsers take to reconnect.
"""

_MEMBER_KINDS = frozenset(kind.value for kind in ChangeKind if kind.value.startswith("peer_"))


class Feed:
    """Sends changes to watchers. Everything here runs in the node's event loop."""

    def __init__(
        self, *, ring: int = BUFFER_BYTES, linger: float = LINGER_TIME, held: int = MAX_HELD_BYTES
    ) -> None:
        self.watched = False
        """Whether changes are being recorded. If False, the driver can skip reporting them."""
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
        """Add a watcher, or raise `WatchRefused`.

        `reader` is the event loop in which the watcher reads. To resume an earlier watch, pass the
        ID of its last change as `after`.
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
            # Copy the tags, so that a watcher can't modify the node's own member data.
            tags = dict(notice.tags or {})
            self._record(ChangeKind(notice.kind.value), notice.subject, None, notice.detail, tags)

    def close(self) -> None:
        """End all watches because the node is stopping. Queued changes are still delivered."""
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
        """Return the changes after this ID, or None if the ID is invalid or too old to resume."""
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
            loop = asyncio.get_running_loop()
            self._linger_timer = loop.call_later(self._linger, self._drop_ring)

    def _drop_ring(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
            self._linger_timer = None
        self.watched = False
        self._ring.clear()
        self._ring_size = self._number = 0
