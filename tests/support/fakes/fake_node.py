"""A fake node whose responses, failures and clock are controlled by the test.

For a fake that behaves like a healthy node, use `gossip.testing` instead.
"""

import asyncio
from collections.abc import AsyncIterator

import msgspec

from gossip import __version__
from gossip.core.errors import GossipError, Unavailable, Unsure, WriteRefused
from gossip.core.machine.events import KEEP_EXPIRY, Copies, KeyWrite
from gossip.core.machine.message_items import DeliveredMessage, Outgoing
from gossip.core.members.record import PeerRecord
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberFilter, MemberView, Overview
from gossip.runtime.history import History, Record
from gossip.runtime.instruments import Vitals
from gossip.runtime.interfaces import STEP, Hub
from gossip.runtime.message_queue import SendRefused
from gossip.runtime.scans import Scan, by_prefix
from gossip.runtime.streams.feed import Feed
from gossip.runtime.streams.listeners import Listener, Listeners, Topics
from gossip.runtime.streams.watch import ChangeFilter, Watch
from gossip.runtime.streams.watchers import WatchCounts
from gossip.runtime.write_queue import Written
from gossip.testing.resettable import with_member_counts
from tests.support.clients.node_client import CAPABILITIES, HEARTBEAT
from tests.support.fakes.runtime_fakes import overview, vitals

NOW = 1_795_327_401_824
"""Milliseconds: the wall clock of this node, which never advances."""
ME = PeerRecord(
    node_id="0xme",
    public_key="0xpub",
    gossip_endpoint="ws://localhost:3001/ws",
    api_endpoint="http://localhost:3001",
    region="local",
    capabilities=CAPABILITIES,
    version="1.0.0",
    software=__version__,
    heartbeat=HEARTBEAT,
    last_seen=NOW,
)


class FakeNode:
    """Implements `NodeInterface`. Create it in the event loop that owns it."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._entries: dict[str, Entry] = {}
        self._overview = overview(ME)
        self._vitals = vitals()
        self.views: list[MemberView] = []
        self.ready = True
        self.stale_for = 0.0
        self.stale: str | None = None
        self.partial = False
        self.unavailable: Unavailable | None = None
        """If set, reads raise this exception, including listings that are already in progress."""
        self.catching_up = False
        """If True, listings, watches and reads of missing keys raise `Unsure`."""
        self.refused_as_behind = 0
        self.refusal: GossipError | None = None
        """If set, every write raises this exception."""
        self.gate = asyncio.Event()
        """Writes wait for this event. Clear it to simulate a slow commit."""
        self.gate.set()
        self.waiting = 0
        """The number of writes that are waiting for `gate`."""
        self._arrival = asyncio.Event()
        self.feed = Feed()
        self.listeners = Listeners()
        """Call `listeners.deliver` to simulate messages, or gaps in them, arriving from peers."""
        self.sent: list[Outgoing] = []
        self.send_refusal: SendRefused | None = None
        """If set, every `send` raises this exception."""
        self.past = History(lambda _: None)

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    async def get(self, key: str) -> Entry | None:
        return self.get_now([key])[0]

    def get_now(self, keys: list[str]) -> list[Entry | None]:
        self._answer()
        if not self._entries.keys() >= set(keys):
            self._know_everything()
        return [self._entries.get(key) for key in keys]

    async def get_many(self, keys: list[str]) -> list[Entry | None]:
        return [await self.get(key) for key in keys]

    def peek(self, key: str) -> tuple[bool, Entry | None]:
        # A listing passes the empty key to ask whether the node can answer. Report every real key
        # as unknown, so that the caller falls back to `get`.
        return not (key or self.catching_up or self.unavailable), None

    def peek_many(self, keys: list[str]) -> dict[str, Entry] | None:
        return None

    def scan(self, wanted: Scan) -> AsyncIterator[list[Entry]]:
        # Select the entries at the time of the call, as a real node does.
        prefixes = wanted.within or (wanted.prefix,)
        listings = {each: self.entries(each, wanted.after, live=wanted.live) for each in prefixes}
        return by_prefix(wanted, lambda prefix, _: listings[prefix])

    def entries(
        self, prefix: str = "", after: str = "", *, live: bool = False
    ) -> AsyncIterator[list[Entry]]:
        return self._steps(
            [
                self._entries[key]
                for key in sorted(self._entries)
                if key.startswith(prefix) and key > after
                if not (live and self._entries[key].raw is None)
            ]
        )

    async def _steps(self, found: list[Entry]) -> AsyncIterator[list[Entry]]:
        self._answer()
        self._know_everything()
        for start in range(0, len(found), STEP):
            yield found[start : start + STEP]
            await asyncio.sleep(0)
            self._answer()

    async def members(self) -> list[MemberView]:
        self._answer()
        return sorted(self.views, key=lambda view: view.record.node_id)

    async def find_members(self, wanted: MemberFilter) -> list[MemberView]:
        return wanted.select(await self.members())

    async def absent(self) -> list[MemberView]:
        self._answer()
        return []

    async def overview(self) -> Overview:
        self._answer()
        live = sum(not entry.deleted for entry in self._entries.values())
        total = len(self._entries)
        seen = msgspec.structs.replace(self._overview, live=live, total=total)
        return with_member_counts(seen, self.views)

    async def history(self, kind: str, before: int | None, limit: int | None) -> list[Record]:
        self._answer()
        return self.past.page(kind, before, limit)

    async def ask_for_links(self) -> None:
        self._answer()

    async def tag(self, name: str, value: str | None, lifetime: int | None) -> None:
        if self.refusal is not None:
            raise self.refusal
        me = self._overview.me
        tags = {key: text for key, text in {**me.tags, name: value}.items() if text is not None}
        self.set_overview(me=msgspec.structs.replace(me, tags=tags))

    async def forget(self, node_id: str) -> None:
        self.views = [view for view in self.views if view.linked or view.record.node_id != node_id]

    async def vitals(self) -> Vitals:
        self._answer()
        return self._vitals

    def _answer(self) -> None:
        if self.unavailable is not None:
            raise self.unavailable

    def _know_everything(self) -> None:
        if self.catching_up:
            self.refused_as_behind += 1
            raise Unsure("behind", "this node is catching up")

    async def write(
        self,
        key: str,
        value: bytes | None,
        only_if: Condition | None = None,
        lifetime: int | None = None,
        copies: Copies | None = None,
    ) -> Written[Entry]:
        written = await self.batch([KeyWrite(key, value, only_if, lifetime)], copies)
        return Written(written.result[0], written.copies)

    async def batch(
        self, writes: list[KeyWrite], copies: Copies | None = None
    ) -> Written[list[Entry]]:
        await self._commit()
        entries = [entry for entry in map(self._written, writes) if entry is not None]
        omitted = {each.key for each in writes if each.skip_absent and self._is_absent(each.key)}
        self.hold(*entries)
        return Written([each for each in entries if each.key not in omitted], self._copies(copies))

    async def merge(self, entries: list[Entry], copies: Copies | None = None) -> Written[int]:
        await self._commit()
        newer = [entry for entry in entries if entry.supersedes(self._entries.get(entry.key))]
        self.hold(*newer)
        return Written(len(newer), self._copies(copies))

    def _copies(self, wanted: Copies | None) -> int | None:
        return 1 + len(self.views) if wanted == "all" else wanted

    async def _commit(self) -> None:
        self.waiting += 1
        self._arrival.set()
        try:
            await self.gate.wait()
        finally:
            self.waiting -= 1
        if self.refusal is not None:
            raise self.refusal

    def _is_absent(self, key: str) -> bool:
        return (stored := self._entries.get(key)) is None or not stored.lasts(NOW)

    def _written(self, write: KeyWrite) -> Entry | None:
        stored = self._entries.get(write.key)
        if write.only_if is not None and not write.only_if.holds(stored, NOW):
            raise WriteRefused("condition", "it is not so", write.key)
        if write.skip_absent and self._is_absent(write.key):
            if self.catching_up:
                raise WriteRefused("behind", "this node is catching up", write.key)
            if write.only_if is not None:
                return None
        version = NOW if stored is None else max(NOW, stored.version + 2)
        expires_at = None if write.lifetime is None else NOW + write.lifetime
        if write.lifetime == KEEP_EXPIRY:
            expires_at = None if stored is None else stored.expires_at
        return Entry(write.key, version, write.raw, expires_at, NOW, ME.node_id)

    async def watch(
        self, interest: ChangeFilter, after: str | None, reader: asyncio.AbstractEventLoop
    ) -> Watch:
        self._know_everything()
        return self.feed.watch(interest, after, reader)

    @property
    def watch_counts(self) -> WatchCounts:
        return self.feed.counts

    async def send(self, messages: list[Outgoing]) -> None:
        self._answer()
        if self.send_refusal is not None:
            raise self.send_refusal
        me = ME.node_id
        known = {"", me, *(view.record.node_id for view in self.views if view.linked)}
        for message in messages:
            if message.to not in known:
                raise SendRefused("unreachable", f"Member '{message.to}' is not listed")
        self.sent += messages
        self.listeners.deliver(
            DeliveredMessage(me, each.topic, each.value, each.to, each.reply)
            for each in messages
            if each.to in {"", me}
        )

    async def listen(self, topics: Topics, reader: asyncio.AbstractEventLoop) -> Listener:
        self._answer()
        return self.listeners.listen(topics, reader)

    @property
    def listener_counts(self) -> WatchCounts:
        return self.listeners.counts

    # Helpers for tests, which aren't part of `NodeInterface`

    async def held(self) -> list[Entry]:
        """Return all entries, sorted by key."""
        return [entry async for step in self.entries() for entry in step]

    async def until_waiting(self, count: int) -> None:
        """Wait until this many writes are blocked at the gate."""
        while self.waiting < count:
            self._arrival.clear()
            await self._arrival.wait()

    def hold(self, *entries: Entry) -> None:
        """Add entries as if peers had sent them."""
        for entry in entries:
            self._entries[entry.key] = entry
            self.set_overview(version=self._overview.version + 1, last_updated=NOW)
            if self.feed.watched:
                self.feed.entry(entry)

    def fall_behind(self) -> None:
        """Act like a new node that is still fetching the state of its cluster."""
        self.catching_up, self.ready = True, False
        self.set_overview(complete=False, reasons=("catching-up: 1 of 9 entries",))

    def catch_up(self) -> None:
        """Undo `fall_behind`: the state is complete and the node is ready."""
        self.catching_up, self.ready = False, True
        self.set_overview(complete=True, reasons=())

    def know(self, node_id: str, status: str = "active", **fields: object) -> None:
        """Add another member."""
        record = msgspec.structs.replace(ME, node_id=node_id, **fields)
        self.views.append(
            MemberView(record=record, status=status, heartbeat_count=7, linked=status == "active")
        )

    def set_vitals(self, **fields: object) -> None:
        """Set fields of the result of `vitals`."""
        self._vitals = msgspec.structs.replace(self._vitals, **fields)

    def set_overview(self, **fields: object) -> None:
        """Set fields of the result of `overview`."""
        self._overview = msgspec.structs.replace(self._overview, **fields)


class FakeHandle:
    """What the registry holds for a `FakeNode`."""

    def __init__(self, fake: FakeNode) -> None:
        self.interface = fake
        self.reasons: tuple[str, ...] = ()

    @property
    def hub(self) -> Hub:
        raise NotImplementedError("nobody dials this node")
