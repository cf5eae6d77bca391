"""A real engine whose node, journal and database are fakes."""

import asyncio
import threading
from collections.abc import Iterator

from gossip.core.machine.config import Config
from gossip.core.machine.effects import Dial
from gossip.core.machine.events import Restored, Started
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.runtime.engine import Engine, EngineComponents, Loaded
from gossip.runtime.history import Record
from gossip.runtime.interfaces import Hub
from tests.support.fakes.runtime_fakes import (
    MemoryJournal,
    Script,
    ScriptedNode,
    no_fetcher,
    writing,
)
from tests.support.waiting import until

PEER = PeerRecord(node_id="p")
SLICES = ((Entry("a", 1, b"1"), Entry("b", 1, b"2")), (Entry("c", 1, b"3"),))


class MemoryPast:
    """A store with two chunks of entries and a peer. It records the threads that read it."""

    def __init__(self) -> None:
        self.threads: set[int] = set()
        self.sync_status = SyncStatus()

    def load(self) -> Iterator[Restored | Loaded]:
        loaded = Loaded(Started(7, (PEER,), self.sync_status, ()), (Record(5, 1, "stopped"),))
        for step in (*map(Restored, SLICES), loaded):
            self.threads.add(threading.get_ident())
            yield step


async def nobody(dial: Dial, hub: Hub) -> None:
    await asyncio.Event().wait()


class World:
    """An engine with a fake node, journal and database."""

    def __init__(self, script: Script = writing) -> None:
        self.node = ScriptedNode(script)
        self.journal = MemoryJournal()
        self.stored_state = MemoryPast()
        self.parts = EngineComponents(
            config=Config(node_id="me", public_key="", gossip_endpoint=None, api_endpoint=""),
            node=self.node,
            load=self.stored_state.load,
            journal=self.journal,
            dialer=nobody,
            fetcher=no_fetcher,
        )
        self.engine = Engine(self.parts)

    async def start(self) -> None:
        await self.engine.prepare()
        await self.engine.begin()

    async def pending_write(self) -> asyncio.Task:
        """Start a write, and return its task once the write is waiting for the paused journal."""
        self.journal.held = True
        write = asyncio.create_task(self.engine.interface.write("k", b"1"))
        await until(lambda: self.journal.waiting)
        return write
