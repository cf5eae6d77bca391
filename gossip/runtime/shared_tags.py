"""Copies tags that were set at run time to the node's other processes, so they survive a takeover.

These tags aren't saved to disk. Instead, the *engine*, which runs the node in one process, holds
them in a table. The node's standbys and its other ASGI server processes are *followers*, which keep
a replica of the tag table (see `gossip.rpc.tag_follower`). A call that changes a tag returns only
after each follower has confirmed the change or has been disconnected.

A new engine starts with the replica in its own process. For `OFFER_WINDOW` seconds, it also merges
a more recent replica if another process offers one. That merge skips the tags that clients have
changed since the takeover.

A server may recycle all its processes at the same time. Without Redis, a recycled process therefore
delays its exit until another one holds the tags, for up to `REPLACEMENT_TIMEOUT` seconds (see
`release`).

Two processes must not both exit, each relying on the other. So an exiting engine marks its table as
`orphaned`, and waits for a follower to confirm that. An exiting follower with tags waits until it
is connected to an engine whose table isn't `orphaned`.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import ceil, inf
from time import monotonic
from typing import Final, Self

import msgspec

from gossip.core.events import TagRequested

OFFER_WINDOW: Final = 30.0
"""For this many seconds after it starts, an engine accepts tags offered by other processes.

Those processes normally find the new engine within three seconds.
"""
REPLACEMENT_TIMEOUT: Final = 15.0
"""The most seconds that a recycled web process delays its exit until another one has the tags.

This must stay below 30 seconds, after which gunicorn by default kills a process that hasn't
stopped.
"""
_MAX_CHANGED: Final = 1_000
"""The most tag names that an engine remembers as changed by its clients.

The engine skips these tags when it merges a table from before a takeover, so that old values don't
overwrite new ones. Once this limit is reached, the next change stops all further merging.
"""


class TagTable(msgspec.Struct, frozen=True, array_like=True):
    """All tags that were set at run time."""

    revision: tuple[int, int] = (0, 0)
    """The table's version, as `(epoch, count)`.

    The epoch increases with each takeover, and the count with each update of the table.
    """
    tags: dict[str, tuple[str, float | None]] = {}
    """Maps each name to `(value, expiry)`. The expiry is a monotonic time, or None for never."""
    orphaned: bool = False
    """Whether the process that runs the node is exiting, and relies on others to keep the tags."""

    def shifted(self, seconds: float) -> Self:
        """Return a copy with `seconds` added to all expiry times.

        Tables are sent with remaining lifetimes instead of times, because processes may have
        different monotonic clocks.
        """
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
    """The engine's record of how up to date one follower's copy of the tag table is."""

    def __init__(self) -> None:
        self.revision = (0, 0)
        """The latest revision that the follower has confirmed."""
        self.outdated = asyncio.Event()


class SharedTags:
    """Holds the tags that were set at run time, and copies them to the node's other processes.

    The `apply` callback is used to restore tags after a takeover. It sets or removes one tag on the
    node, and returns whether the node accepted that change.
    """

    def __init__(self, apply: Callable[[TagRequested], bool]) -> None:
        self._apply = apply
        self.table = TagTable()
        self._inherited = (0, 0)
        self._changed: set[str] = set()
        self._offers_end = 0.0
        self._replicas: set[TagReplica] = set()
        self._progress = asyncio.Event()
        self._other_left = -inf
        """The monotonic time at which a follower last disconnected, or an offered table was merged.

        Both events show that the node recently had another process, which the server may be
        replacing. `release` allows `REPLACEMENT_TIMEOUT` seconds from this time for the new process
        to connect.
        """
        self._on_tags: Callable[[], None] = lambda: None

    def begin(
        self, epoch: int, replicated: TagTable, on_tags: Callable[[], None] = lambda: None
    ) -> None:
        """Initialize the tags from this process's replica. Call this before the node starts.

        `on_tags` is called after each update that leaves the table non-empty.
        """
        self.table, self._on_tags = TagTable((epoch, 0)), on_tags
        self._offers_end = monotonic() + OFFER_WINDOW
        self.offer(replicated)

    def offer(self, offered: TagTable) -> None:
        """Merge a tag table that a process has kept from before this engine took over.

        The table is ignored if an equal or later revision was already merged, or if the engine has
        stopped accepting tables (see `OFFER_WINDOW`). Tags that clients have changed since the
        takeover are left alone.
        """
        earlier = offered.revision[0] < self.table.revision[0]
        if not earlier or offered.revision <= self._inherited or monotonic() > self._offers_end:
            return
        self._inherited, self._other_left = offered.revision, monotonic()
        # Apply removals first, to make room for the new tags within the size limit.
        for name in sorted(self.table.tags.keys() - offered.tags.keys() - self._changed):
            self._inherit(TagRequested(name, None, None))
        for name, (value, expires) in offered.tags.items():
            left = None if expires is None else ceil((expires - monotonic()) * 1000)
            if name not in self._changed:
                over = left is not None and left <= 0
                self._inherit(TagRequested(name, None if over else value, left))

    async def changed(self, change: TagRequested) -> None:
        """Record a client's tag change, and wait until the connected followers confirm it."""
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
        """Register a follower for the duration of the block, so that tag changes wait for it."""
        self._replicas.add(copy := TagReplica())
        try:
            yield copy
        finally:
            self._replicas.remove(copy)
            self._other_left = monotonic()
            self._progress.set()

    def confirm(self, copy: TagReplica, revision: tuple[int, int]) -> None:
        """Record that another process has confirmed receiving this revision of the tag table."""
        copy.revision = revision
        self._progress.set()

    def release(self) -> bool:
        """Prepare to exit, and return True if there is no need to wait for another process.

        If there are unexpired tags, this marks the table as `orphaned`, which asks the node's other
        processes to keep them. The result is True once one of those processes has confirmed that.

        The result is also True if no other process has been seen for `REPLACEMENT_TIMEOUT` seconds.
        The tags can then be lost when this process exits.
        """
        if not self.table.lasting().tags:
            return True
        if not self.table.orphaned:
            self._publish(self.table.tags, orphaned=True)
        if self._replicas:
            return any(copy.revision == self.table.revision for copy in self._replicas)
        return monotonic() > self._other_left + REPLACEMENT_TIMEOUT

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
