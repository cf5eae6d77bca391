"""Saves each change to the node's tags in the database, and then applies it to the node."""

import asyncio
from collections.abc import Callable, Iterator

from gossip.core.errors import WriteRefused, WriteUnanswered
from gossip.core.events import TagRequested
from gossip.runtime.interfaces import Journal, TagTable
from gossip.runtime.timers import instant

MIN_PATIENCE = 1.0
"""Seconds for which a renewal waits for its commit, even if a tag is about to expire."""


class SavedTags:
    """The tags that were set at run time.

    `check` raises `WriteRefused` if the node rejects a change, and `apply` makes the change.
    Changes are committed one at a time, so that two tags can't both be given the remaining space.
    """

    def __init__(
        self,
        journal: Journal,
        check: Callable[[TagRequested], None],
        apply: Callable[[TagRequested], None],
    ) -> None:
        self._journal, self._check, self._apply = journal, check, apply
        self._table: TagTable = {}
        self._turn = asyncio.Lock()
        self._overdue = False
        """Whether a renewal has already given up on the commit that is in progress."""
        self._reply: asyncio.Future[None] | None = None

    def restore(self, table: TagTable) -> Iterator[TagRequested]:
        """Adopt the stored tags, and yield a request for each one that hasn't expired."""
        self._table, now = dict(table), instant().wall
        for name, (value, expires) in _unexpired(table, now).items():
            yield TagRequested(name, value, None if expires is None else expires - now)

    def discard(self, name: str) -> None:
        """Leave a restored tag out of the next commit, because the node has rejected the tag."""
        del self._table[name]

    async def change(self, change: TagRequested) -> None:
        """Commit a change and apply it. Raises `WriteRefused` or `WriteUnanswered`."""
        self._check(change)
        patience = None
        if change.lifetime is not None and self._is_renewal(change):
            # Apply a renewal even if its commit is slow or fails, and respond before any tag
            # expires. Otherwise, an outage of the database would unregister every healthy service.
            self._table = self._with(change)
            self._apply(change)
            soonest = min(expires for _, expires in self._table.values() if expires is not None)
            patience = max((soonest - instant().wall) / 1_000 / 3, MIN_PATIENCE)
        if (patience or self._turn.locked()) and self._journal.error is not None:
            raise WriteRefused("journal", self._journal.error)
        try:
            # Only the first renewal waits for a hanging commit, because a caller that renews
            # several tags would otherwise wait once for each tag.
            async with asyncio.timeout(0 if patience and self._overdue else patience):
                await self._commit(change)
        except TimeoutError:
            self._overdue = self._turn.locked()
            raise WriteUnanswered("the tag was renewed, but the database is slow") from None

    async def _commit(self, change: TagRequested) -> None:
        await self._turn.acquire()
        try:
            self._check(change)
        except BaseException:
            self._turn.release()
            raise
        self._reply = reply = asyncio.get_running_loop().create_future()

        # Finish in a callback, so that a committed change is applied even if its caller has left.
        def finish(error: str | None) -> None:
            self._turn.release()
            self._overdue = False
            if error is None:
                self._table = self._with(change)  # Keep the renewals made during the commit.
                self._apply(change)
            if reply.done():
                return
            if error is None:
                reply.set_result(None)
            else:
                reply.set_exception(WriteRefused("journal", error))

        self._journal.commit_tags(self._with(change), finish)
        await reply

    def close(self) -> None:
        """Fail a change whose commit had no result before the journal closed."""
        if self._reply is not None and not self._reply.done():
            self._reply.set_exception(WriteUnanswered("the node is stopping"))

    def _is_renewal(self, change: TagRequested) -> bool:
        value, expires = _unexpired(self._table, instant().wall).get(change.name, (None, None))
        return value == change.value and expires is not None

    def _with(self, change: TagRequested) -> TagTable:
        now = instant().wall
        table = _unexpired(self._table, now)
        if change.value is None:
            table.pop(change.name, None)
        else:
            expires = None if change.lifetime is None else now + change.lifetime
            table[change.name] = change.value, expires
        return table


def _unexpired(table: TagTable, now: int) -> TagTable:
    return {name: tag for name, tag in table.items() if tag[1] is None or tag[1] > now}
