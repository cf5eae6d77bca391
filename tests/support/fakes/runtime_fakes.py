"""In-memory fakes for testing the runtime: a scripted core, a socket and a journal."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from random import Random
from typing import Any

from gossip.core.machine.config import Config
from gossip.core.machine.effects import Commit, Dial, Effect, Fetch, HandedOver, Reply
from gossip.core.machine.events import (
    Committed,
    Event,
    FrameReceived,
    HandOverRequested,
    Instant,
    RequestId,
    Started,
    WriteRequested,
)
from gossip.core.members.record import PeerRecord
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.stats import MemberView, Overview, Stats
from gossip.runtime import interfaces
from gossip.runtime.engine import EngineComponents, Loaded
from gossip.runtime.history import Record
from gossip.runtime.instruments import Histogram, Vitals
from gossip.runtime.timers import instant

Script = Callable[[Event], list[Effect]]


async def no_fetcher(fetch: Fetch) -> bytes:
    """A fetcher whose every request is refused."""
    raise interfaces.FetchRefused("nothing listens")


def overview(me: PeerRecord, **figures: Any) -> Overview:
    """Return the `Overview` of a new, idle node. `figures` override its fields."""
    fields: dict[str, Any] = {
        "version": 0,
        "last_updated": 0,
        "live": 0,
        "total": 0,
        "links": 0,
        "heartbeats_sent": 0,
        "stats": Stats(),
        "reasons": (),
    }
    return Overview(me=me, **(fields | figures))


def vitals(commits: Histogram | None = None) -> Vitals:
    """Return the `Vitals` of an idle node, optionally with a histogram of commit times."""
    return Vitals(
        loop_lag=Histogram().read(),
        commits=(commits or Histogram()).read(),
        backlog=0,
        journal_failing=False,
        writes_waiting=0,
        events_waiting=0,
        outbound_waiting=0,
    )


class ScriptedNode:
    """A fake core that records each event, and returns the effects that `script` gives for it."""

    def __init__(self, script: Script = lambda _: []) -> None:
        self.script = script
        self.events: list[Event] = []
        self.instants: list[Instant] = []
        self.held: dict[str, Entry] = {}
        self.catching_up = False
        self.stale: str | None = None
        self.partial = False
        self.starting = False

    @property
    def caught_up(self) -> bool:
        return not self.catching_up

    complete = caught_up
    awaited = ""

    @property
    def readiness_problem(self) -> str | None:
        return "catching-up" if self.catching_up else None

    def handle(self, event: Event, now: Instant) -> list[Effect]:
        self.events.append(event)
        self.instants.append(now)
        return [HandedOver()] if isinstance(event, HandOverRequested) else self.script(event)

    def get(self, key: str) -> Entry | None:
        return self.held.get(key)

    def entries(self, prefix: str = "", after: str = "", *, live: bool = False) -> Iterator[Entry]:
        return iter(())

    def members(self) -> list[MemberView]:
        return []

    def why_key_may_exist(self, key: str | None = None) -> str | None:
        return None

    def overview(self, now: Instant) -> Overview:
        return overview(PeerRecord(node_id="me"))

    @property
    def frames(self) -> list[str | bytes]:
        """The data of all received frames, in order."""
        return [event.data for event in self.events if isinstance(event, FrameReceived)]


def writing(event: Event) -> list[Effect]:
    """A script for `ScriptedNode` that commits every write as version 1, and then replies."""
    match event:
        case WriteRequested(request=request, writes=writes):
            return [Commit(request, tuple(Entry(each.key, 1, each.raw) for each in writes))]
        case Committed(requests=requests):
            return [Reply(request, (Entry("k", 1, b"1"),)) for request in requests]
    return []


class EmptyPast:
    """A fake store with no saved data, as on a node's first start."""

    def load(self) -> Iterator[Loaded]:
        yield Loaded(Started(instant().wall, self.peers(), SyncStatus(), ()))

    def peers(self) -> tuple[PeerRecord, ...]:
        return ()


class MemoryWire:
    """A fake socket. With `stuck=True`, `send` blocks until the test sets the `reads` event."""

    def __init__(self, *, stuck: bool = False) -> None:
        self.sent: list[str] = []
        self.closed_with: tuple[int, str] | None = None
        self.reads = asyncio.Event()
        if not stuck:
            self.reads.set()

    async def send(self, frame: str) -> None:
        await self.reads.wait()
        self.sent.append(frame)

    async def close(self, code: int, reason: str) -> None:
        self.closed_with = (code, reason)


class MemoryJournal:
    """A store that commits in the next iteration of the event loop, unless `held` is set."""

    def __init__(self) -> None:
        self.committed: interfaces.OnCommit | None = None
        self.failed: interfaces.OnFailure | None = None
        self.calls: list[object] = []
        self.records: list[Record] = []
        self.standings: list[SyncStatus] = []
        self.commit_seconds = Histogram()
        self.held = False
        self.waiting: deque[RequestId] = deque()
        self.tag_commits: list[tuple[interfaces.TagTable, Callable[[str | None], None]]] = []
        self.backlog = 0
        self.full = False
        self.error: str | None = None
        self.room = asyncio.Event()
        self.closed = False
        self.ended = asyncio.Event()
        self.bug: Exception | None = None

    def __call__(
        self, committed: interfaces.OnCommit, failed: interfaces.OnFailure
    ) -> MemoryJournal:
        """Store the callbacks; the journal serves as its own factory."""
        self.committed, self.failed = committed, failed
        return self

    def commit(self, request: RequestId, *entries: Entry) -> None:
        self.calls += entries
        self.waiting.append(request)
        if not self.held:
            asyncio.get_running_loop().call_soon(self.release)

    def release(self) -> None:
        """Commit the waiting writes."""
        assert self.committed is not None
        requests = tuple(self.waiting)
        self.waiting.clear()
        if requests:
            self.committed(requests)

    def refuse(self, detail: str) -> None:
        """Fail the waiting writes."""
        assert self.failed is not None
        requests = tuple(self.waiting)
        self.waiting.clear()
        self.failed(requests, detail)

    def store_entry(self, entry: Entry) -> None:
        self.calls.append(entry)

    def forget_entry(self, tombstone: Entry) -> None:
        self.calls.append(("forget", tombstone))

    def store_sync_status(
        self, sync_status: SyncStatus, stored: Callable[[SyncStatus], None]
    ) -> None:
        self.standings.append(sync_status)
        asyncio.get_running_loop().call_soon(stored, sync_status)

    def commit_tags(self, tags: interfaces.TagTable, finish: Callable[[str | None], None]) -> None:
        if self.held:
            self.tag_commits.append((tags, finish))
        else:
            finish(None)

    def store_peer(self, peer: PeerRecord) -> None:
        self.calls.append(peer)

    def forget_peer(self, node_id: str) -> None:
        self.calls.append(node_id)

    def store_record(self, record: Record) -> None:
        self.records.append(record)

    async def wait_for_room(self) -> None:
        await self.room.wait()

    async def wait_ended(self) -> None:
        await self.ended.wait()
        if self.bug is not None:
            raise self.bug

    def fail(self, bug: Exception) -> None:
        """Simulate a crash of the journal, so that `wait_ended` raises this exception."""
        self.bug = bug
        self.ended.set()

    async def close(self) -> None:
        self.closed = True
        self.ended.set()


async def _refuse_dial(dial: Dial, hub: interfaces.Hub) -> None:
    raise interfaces.DialRefused("nothing listens")


def memory_components(past: EmptyPast | None = None, **changes: Any) -> EngineComponents:
    """Return an engine's components: a real core with a fake journal and no network."""
    config = Config(node_id="me", public_key="", gossip_endpoint=None, api_endpoint="", **changes)
    return EngineComponents(
        config=config,
        node=Node(config, Random(1)),
        load=(past or EmptyPast()).load,
        journal=MemoryJournal(),
        dialer=_refuse_dial,
        fetcher=no_fetcher,
    )


def explode(event: Event) -> list[Effect]:
    """A `ScriptedNode` script that raises an exception when a frame arrives."""
    if isinstance(event, FrameReceived):
        raise ZeroDivisionError
    return []
