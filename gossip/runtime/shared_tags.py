"""Replicates the tags that were set at run time to the node's other processes, for a takeover.

Theory of operation. Nothing is stored. Every process that could outlive the engine is a follower:
it keeps a replica of the table (`gossip.rpc.tag_follower`), and a change returns only once all
followers have confirmed it. The next engine begins with the replica of its own process. For its
first seconds it also accepts a newer one that another process offers, except for the names that it
has changed itself.

A server may recycle all its processes at once, so each waits until it is not the last with the tags
(`release`). An engine marks the table as `orphaned` and exits once a follower has confirmed that. A
follower exits only while it is connected and its table has no such mark. So two never both rely on
the other.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import ceil, inf
from time import monotonic
from typing import Final, Self

import msgspec

from gossip.core.events import TagRequested

OFFERS_WITHIN: Final = 30.0
"""Seconds after its start in which an engine accepts the tags of an earlier one from other
processes. They find it within three seconds."""
REPLACED_WITHIN: Final = 15.0
"""Seconds in which a server replaces a process. gunicorn kills one that takes 30 to stop."""
_MAX_CHANGED: Final = 1_000
"""How many names of changed tags an engine remembers. After more changes it cannot merge an older
table, and accepts none."""


class TagTable(msgspec.Struct, frozen=True, array_like=True):
    """All tags that were set at run time."""

    revision: tuple[int, int] = (0, 0)
    """The epoch of the engine, and the number of its changes."""
    tags: dict[str, tuple[str, float | None]] = {}
    """For each name: the value, and its expiry in monotonic seconds, if it has one."""
    orphaned: bool = False
    """Whether the engine is about to stop, and relies on the followers."""

    def shifted(self, seconds: float) -> Self:
        """Shift all expiries. A table is sent with the remaining times, since clocks differ."""
        tags = {
            name: (value, None if expires is None else expires + seconds)
            for name, (value, expires) in self.tags.items()
        }
        return msgspec.structs.replace(self, tags=tags)

    def lasting(self) -> Self:
        """Return the table without the expired tags."""
        now = monotonic()
        tags = {name: tag for name, tag in self.tags.items() if tag[1] is None or tag[1] > now}
        return msgspec.structs.replace(self, tags=tags)


class TagReplica:
    """What the engine knows of the table in another process."""

    def __init__(self) -> None:
        self.revision = (0, 0)
        """The revision that it has confirmed."""
        self.outdated = asyncio.Event()


class SharedTags:
    """The engine's table. `apply` gives the node a change, and returns whether it took it."""

    def __init__(self, apply: Callable[[TagRequested], bool]) -> None:
        self._apply = apply
        self.table = TagTable()
        self._inherited = (0, 0)
        self._changed: set[str] = set()
        self._offers_end = 0.0
        self._replicas: set[TagReplica] = set()
        self._progress = asyncio.Event()
        self._other_left = -inf
        """When another process of the node last disconnected, in monotonic seconds."""
        self._on_tags: Callable[[], None] = lambda: None

    def begin(
        self, epoch: int, replicated: TagTable, on_tags: Callable[[], None] = lambda: None
    ) -> None:
        """Begin with the table that this process has replicated. Call it before the node starts.

        `on_tags` is called for each table that has tags.
        """
        self.table, self._on_tags = TagTable((epoch, 0)), on_tags
        self._offers_end = monotonic() + OFFERS_WITHIN
        self.offer(replicated)

    def offer(self, offered: TagTable) -> None:
        """Take the table of an earlier engine, if it is the latest so far."""
        earlier = offered.revision[0] < self.table.revision[0]
        if not earlier or offered.revision <= self._inherited or monotonic() > self._offers_end:
            return
        self._inherited, self._other_left = offered.revision, monotonic()
        # First, to make room.
        for name in sorted(self.table.tags.keys() - offered.tags.keys() - self._changed):
            self._inherit(TagRequested(name, None, None))
        for name, (value, expires) in offered.tags.items():
            left = None if expires is None else ceil((expires - monotonic()) * 1000)
            if name not in self._changed:
                over = left is not None and left <= 0
                self._inherit(TagRequested(name, None if over else value, left))

    async def changed(self, change: TagRequested) -> None:
        """Note a change that the node has made for a client; wait until all replicas have it."""
        if len(self._changed) >= _MAX_CHANGED:
            self._offers_end = 0.0
        else:
            self._changed.add(change.name)
        self._record(change)
        revision = self.table.revision
        while any(copy.revision < revision for copy in self._replicas):
            self._progress.clear()
            await self._progress.wait()

    @contextmanager
    def copy(self) -> Iterator[TagReplica]:
        """Make changes wait for one more replica during this block."""
        self._replicas.add(copy := TagReplica())
        try:
            yield copy
        finally:
            self._replicas.remove(copy)
            self._other_left = monotonic()
            self._progress.set()

    def confirm(self, copy: TagReplica, revision: tuple[int, int]) -> None:
        """Note that this replica has that revision."""
        copy.revision = revision
        self._progress.set()

    def release(self) -> bool:
        """Return whether this process may stop: another one has the tags, or none will come."""
        if not self.table.lasting().tags:
            return True
        if not self.table.orphaned:
            self._publish(self.table.tags, orphaned=True)
        if self._replicas:
            return any(copy.revision == self.table.revision for copy in self._replicas)
        return monotonic() > self._other_left + REPLACED_WITHIN

    def _inherit(self, change: TagRequested) -> None:
        if self._apply(change):
            self._record(change)

    def _record(self, change: TagRequested) -> None:
        tags = dict(self.table.lasting().tags)
        if change.value is None:
            tags.pop(change.name, None)
        else:
            expires = None if change.lifetime is None else monotonic() + change.lifetime / 1000
            tags[change.name] = change.value, expires
        self._publish(tags, orphaned=self.table.orphaned)

    def _publish(self, tags: dict[str, tuple[str, float | None]], *, orphaned: bool) -> None:
        epoch, number = self.table.revision
        self.table = TagTable((epoch, number + 1), tags, orphaned)
        if tags:
            self._on_tags()
        for copy in self._replicas:
            copy.outdated.set()
