"""Saves each change to the node's tags in the database, and then applies it to the node."""

import asyncio
from collections.abc import Callable, Iterator, Mapping

from gossip.core.errors import WriteRefused, WriteUnanswered
from gossip.core.machine.events import TagRequested
from gossip.runtime.interfaces import Journal, TagTable
from gossip.runtime.timers import instant

MIN_PATIENCE = 1.0
"""Seconds for which a renewal waits for its commit, even if a tag is about to expire."""


class SavedTags:
    """The tags that were set at run time.

    `check` raises `WriteRefused` if the node rejects a change, and `apply` makes the change.

    Only one commit is in progress at a time, and the changes that arrive meanwhile share the next
    one. `check` also receives the tags that are set earlier in the same commit, so that two tags
    can't both be given the remaining space.
    """

    def __init__(
        self,
        journal: Journal,
        check: Callable[[TagRequested, Mapping[str, str]], None],
        apply: Callable[[TagRequested], None],
    ) -> None:
        self._journal, self._check, self._apply = journal, check, apply
        self._table: TagTable = {}
        self._waiting: dict[asyncio.Future[None], TagRequested] = {}
        """The changes for the next commit, in order, by the future that their caller awaits."""
        self._committing: dict[asyncio.Future[None], TagRequested] = {}
        self._overdue = False
        """Whether a renewal has already given up on the commit that is in progress."""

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
        self._check(change, {})
        patience = None
        if change.lifetime is not None and self._is_renewal(change):
            # Apply a renewal even if its commit is slow or fails, and respond before any tag
            # expires. Otherwise, an outage of the database would unregister every healthy service.
            self._table = self._with(change)
            self._apply(change)
            soonest = min(expires for _, expires in self._table.values() if expires is not None)
            patience = max((soonest - instant().wall) / 1_000 / 3, MIN_PATIENCE)
        if (patience or self._committing) and self._journal.error is not None:
            raise WriteRefused("journal", self._journal.error)
        reply = asyncio.get_running_loop().create_future()
        self._waiting[reply] = change
        try:
            if not self._committing:
                self._commit_waiting()
            # Only the first renewal waits for a hanging commit, because a caller that renews
            # several tags would otherwise wait once for each tag.
            async with asyncio.timeout(0 if patience and self._overdue else patience):
                await reply
        except TimeoutError:
            self._overdue = bool(self._committing)
            raise WriteUnanswered("the tag was renewed, but the database is slow") from None
        finally:
            self._waiting.pop(reply, None)

    def _commit_waiting(self) -> None:
        pending: dict[str, str] = {}
        for reply, change in list(self._waiting.items()):
            try:
                self._check(change, pending)
            except WriteRefused as refusal:
                if self._committing:
                    # Check again after this commit, which may fail or free some space.
                    break
                _respond(reply, refusal)
            else:
                self._committing[reply] = change
                if change.value is not None:
                    pending[change.name] = change.value
            del self._waiting[reply]
        if self._committing:
            self._journal.commit_tags(self._with(*self._committing.values()), self._finish)

    def _finish(self, error: str | None) -> None:
        """Apply the committed changes, even if their callers have left, and start the next ones."""
        finished, self._committing, self._overdue = self._committing, {}, False
        for reply, change in finished.items():
            if error is None:
                self._table = self._with(change)  # Keep the renewals made during the commit.
                self._apply(change)
            _respond(reply, None if error is None else WriteRefused("journal", error))
        self._commit_waiting()

    def close(self) -> None:
        """Fail the changes that had no result before the journal closed."""
        for reply in self._committing | self._waiting:
            _respond(reply, WriteUnanswered("the node is stopping"))

    def _is_renewal(self, change: TagRequested) -> bool:
        value, expires = _unexpired(self._table, instant().wall).get(change.name, (None, None))
        return value == change.value and expires is not None

    def _with(self, *changes: TagRequested) -> TagTable:
        now = instant().wall
        table = _unexpired(self._table, now)
        for change in changes:
            if change.value is None:
                table.pop(change.name, None)
            else:
                expires = None if change.lifetime is None else now + change.lifetime
                table[change.name] = change.value, expires
        return table


def _respond(reply: asyncio.Future[None], error: Exception | None) -> None:
    if reply.done():
        return
    if error is None:
        reply.set_result(None)
    else:
        reply.set_exception(error)


def _unexpired(table: TagTable, now: int) -> TagTable:
    return {name: tag for name, tag in table.items() if tag[1] is None or tag[1] > now}
