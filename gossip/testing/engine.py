"""Runs the real core and driver for tests, without a network or a database."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from typing import Self

from gossip.core.machine.effects import Dial, Fetch, Notice, NoticeKind
from gossip.core.machine.events import RequestId, Started
from gossip.core.machine.message_items import DeliveredMessage, DeliveryGap, Outgoing
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.roster.member import Status
from gossip.core.stats import MemberView
from gossip.runtime.driver import Driver, JournalFactory
from gossip.runtime.in_process import InProcessNode
from gossip.runtime.instruments import Histogram
from gossip.runtime.interfaces import (
    DialRefused,
    FetchRefused,
    Hub,
    Journal,
    OnCommit,
    OnFailure,
    TagTable,
)
from gossip.runtime.timers import instant
from gossip.testing.messages import MessageRecorder
from gossip.testing.resettable import ResettableNode, SavedState

_KINDS: Mapping[str, NoticeKind] = {
    Status.ACTIVE: NoticeKind.PEER_JOINED,
    Status.SUSPECTED: NoticeKind.PEER_SUSPECTED,
    Status.INACTIVE: NoticeKind.PEER_LEFT,
    Status.LOST: NoticeKind.PEER_REMOVED,
}


class NullJournal(Journal):
    """A journal that stores nothing. Its inherited methods return immediately."""

    commit_seconds = Histogram()
    backlog = 0
    full = False
    error = None

    def __init__(self, committed: OnCommit, failed: OnFailure) -> None:  # noqa: ARG002  # never fails
        self._committed = committed

    def commit(self, request: RequestId, *entries: Entry) -> None:  # noqa: ARG002
        asyncio.get_running_loop().call_soon(self._committed, (request,))

    def commit_tags(self, tags: TagTable, finish: Callable[[str | None], None]) -> None:  # noqa: ARG002
        finish(None)

    def store_sync_status(
        self, sync_status: SyncStatus, stored: Callable[[SyncStatus], None]
    ) -> None:
        asyncio.get_running_loop().call_soon(stored, sync_status)


def diff_entries(before: Mapping[str, Entry], after: Mapping[str, Entry]) -> Iterator[Entry]:
    """Yield each new or changed entry, and a tombstone for each removed key that had a value."""
    for key, entry in before.items():
        if key not in after and not entry.deleted:
            yield Entry(key, entry.version, None)
    for key, entry in after.items():
        if before.get(key) != entry:
            yield entry


def diff_members(
    before: Mapping[str, MemberView], after: Mapping[str, MemberView]
) -> Iterator[Notice]:
    """Yield a notice for each member whose status or tags changed.

    A change of status between inactive and lost isn't reported.
    """
    for node_id in sorted(before.keys() | after.keys()):
        was, now = before.get(node_id), after.get(node_id)
        tags = (now or before[node_id]).tags
        if (kind := _kind(_status(was), _status(now))) is not None:
            yield Notice(kind, node_id, tags=tags)
        elif was is not None and was.tags != tags:
            yield Notice(NoticeKind.PEER_UPDATED, node_id, tags=tags)


def _status(view: MemberView | None) -> str:
    # Treat a missing member (None) as lost, because member lists omit lost members by default.
    return Status.LOST if view is None else view.status


def _kind(was: str, is_now: str) -> NoticeKind | None:
    if was == is_now or {was, is_now} == {Status.INACTIVE, Status.LOST}:
        return None
    if (was, is_now) == (Status.SUSPECTED, Status.ACTIVE):
        return NoticeKind.PEER_REFUTED
    return _KINDS[is_now]


class MemoryEngine:
    """Runs a node without a network or a database. Implements `registry.NodeHandle`.

    Create it in the event loop that will run it. Tests use this class instead of
    `gossip.runtime.engine.Engine`, which would log two lines for each test.
    """

    def __init__(self, journal: JournalFactory = NullJournal) -> None:
        self.node = ResettableNode()
        self._driver = Driver(
            self.node, dialer=_refuse_dial, fetcher=_refuse_fetch, journal=journal
        )
        self.interface = _TestNode(self.node, self._driver, self)
        self.recorder = MessageRecorder()
        self.hub: Hub = self._driver
        self.reasons: tuple[str, ...] = ()
        self.ready = True
        self._driver.start(Started(incarnation=instant().wall))
        self._running = asyncio.create_task(self._driver.run())

    @classmethod
    async def having(cls, state: SavedState) -> Self:
        """Return an engine that runs in the current event loop and starts with this state."""
        engine = cls()
        if state != SavedState():
            await engine.restore(state)
        return engine

    async def list_members(self, members: Mapping[str, MemberView]) -> None:
        """Replace the fake members with these, keyed by node ID, and notify watchers."""
        before, self.node.fakes = self.node.fakes, members
        self._notify_members(before)

    async def deliver(self, *items: DeliveredMessage | DeliveryGap) -> None:
        """Give listeners these items, as if other members had sent them."""
        self._driver.listeners.deliver(items)

    async def state(self) -> SavedState:
        """Return the current entries, members and tags, which `restore` can bring back."""
        return self.node.state

    async def restore(self, state: SavedState) -> None:
        """Restore the entries, members and tags in `state`, and notify watchers of the changes."""
        # Let pending writes finish before resetting the core, because it can't acknowledge them
        # afterwards. That takes one or two iterations of the event loop.
        while len(self._driver.write_queue):  # noqa: ASYNC110
            await asyncio.sleep(0)
        before = self.node.state
        # The core is briefly empty during the reset. Keep `sequence` odd for that time, so that a
        # reader in another thread doesn't conclude that a key is missing.
        self._driver.sequence += 1
        started = self.node.reset(state, instant())
        self._driver.sequence += 1
        # The timers that the core now sets replace those from before the reset.
        self._driver.start(started)
        for request in state.lasting_tags(instant()):
            await self._driver.tag(request)
        if self._driver.feed.watched:
            for entry in diff_entries(before.entries, state.entries):
                self._driver.feed.entry(entry)
        self._notify_members(before.members)

    async def finish(self) -> None:
        """Shut down as a real node does: end watches and listeners, and then leave the cluster."""
        self.ready = False
        self._driver.feed.close()
        self._driver.listeners.close()
        await self._driver.settle()
        self._driver.leave()
        await self._running
        await self._driver.close()

    def _notify_members(self, before: Mapping[str, MemberView]) -> None:
        if self._driver.feed.watched:
            for notice in diff_members(before, self.node.fakes):
                self._driver.feed.member(notice)


class _TestNode(InProcessNode):
    def __init__(self, node: ResettableNode, driver: Driver, engine: MemoryEngine) -> None:
        super().__init__(node, driver, engine)
        self._engine = engine

    async def forget(self, node_id: str) -> None:
        await super().forget(node_id)
        listed = self._engine.node.fakes
        if node_id in listed and not listed[node_id].linked:
            others = {key: listed[key] for key in listed if key != node_id}
            await self._engine.list_members(others)

    async def send(self, messages: list[Outgoing]) -> None:
        await super().send(messages)
        engine = self._engine
        await engine.deliver(*engine.recorder.replies(messages, engine.node.fakes))


async def _refuse_dial(dial: Dial, hub: Hub) -> None:  # noqa: ARG001
    raise DialRefused(
        "The in-memory test node can't connect to peers. To test a cluster, run real nodes."
    )


async def _refuse_fetch(fetch: Fetch) -> bytes:  # noqa: ARG001
    raise FetchRefused(
        "The in-memory test node can't download data from peers. To test a cluster, run real nodes."
    )
