"""The engine: the core, its driver and its store. `gossip.host.runner` calls these steps.

    prepare   start a new epoch, load the state in slices         then the server binds its port
    begin     start the node, which dials its bootstrap peers     `serving.running()` finds it
    finish    answer writes, hand over, send `leave`, close links, flush the journal

`finish` works in every state and may be called repeatedly. If a bug ends the node, or if another
process takes it over, the engine finishes by itself and `wait_failed` returns or raises.
A node that was taken over sends no `leave`, because it goes on
elsewhere.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Protocol

from gossip.core.config import Config
from gossip.core.events import Copies, Restored, Started
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.runtime import registry
from gossip.runtime.change_counters import ChangeCounters
from gossip.runtime.config_reload import RulesFiles, process_problems, reload_rules
from gossip.runtime.driver import Core, Driver, JournalFactory
from gossip.runtime.history import Record
from gossip.runtime.in_process import InProcessPort
from gossip.runtime.instruments import Vitals
from gossip.runtime.ports import Dialer, Fetcher, Hub, NodePort, OwnershipGuard, TakenOver
from gossip.runtime.shared_tags import SharedTags
from gossip.runtime.tasks import Tasks, cancel, in_thread
from gossip.runtime.timers import instant
from gossip.utils.log import get_logger

_log = get_logger()

LEAVE_WITHIN = 1.0
"""Seconds that a stop waits for the node to leave; it first handles the events that wait."""


class StoredState(Protocol):
    """What earlier runs left in the store. Its methods block, and run in threads, one at a time."""

    def begin_epoch(self, wall: int) -> int:
        """Return the next incarnation, made durable.

        From now on no earlier run can store anything, so the other methods return the final state.
        """

    def entries(self) -> Iterator[tuple[Entry, ...]]:
        """Return all entries, in slices that the node handles in a few milliseconds."""

    def sync_status(self) -> SyncStatus:
        """Return what the store remembers about itself."""

    def damaged(self) -> tuple[str, ...]:
        """Return the keys whose rows were damaged and not replaced. Call `entries` first."""

    def peers(self) -> tuple[PeerRecord, ...]:
        """Return the remembered members."""

    def history(self) -> tuple[Record, ...]:
        """Return the records of the last days, oldest first."""


@dataclass(frozen=True, kw_only=True)
class EngineComponents:
    """The parts of an engine. `gossip.host.builder` creates them."""

    config: Config
    node: Core
    stored_state: StoredState
    journal: JournalFactory
    dialer: Dialer
    fetcher: Fetcher
    offline_dir: str = ""
    """The directory whose copy this node shows, read-only; empty for a node that takes writes."""
    rules: RulesFiles | None = None
    """The files that say who may take part, if there are any."""
    copies: Copies = 1
    """For the writes of clients that name none."""


class Engine:
    """One node, its driver and its store."""

    def __init__(self, parts: EngineComponents) -> None:
        self._parts = parts
        self._driver: Driver | None = None
        self._port: InProcessPort | None = None
        self._started: Started | None = None
        self._running: asyncio.Task[None] | None = None
        self._storing: asyncio.Task[None] | None = None
        self._guarding: asyncio.Task[None] | None = None
        self._others = Tasks()
        """Tasks whose failure does not end the node."""
        self._ending: asyncio.Task[None] | None = None
        self._failed = asyncio.Event()
        self._conditions: dict[str, None] = {}
        self._wrong: Callable[[], Iterable[str]] = tuple
        self._stays = False
        """Whether the node goes on in another process, so that it must not leave the cluster."""
        self.error: BaseException | None = None
        """What ended the node: `TakenOver`, or the exception of a bug."""

    @property
    def hub(self) -> Hub:
        """Where transports register their connections. Available after `prepare`."""
        return self._prepared

    @property
    def port(self) -> NodePort:
        """The port that services use. Available after `prepare`."""
        if self._port is None:
            raise RuntimeError("the engine is not prepared")
        return self._port

    @property
    def counters(self) -> ChangeCounters:
        """What tells other processes of changed entries. Available after `prepare`."""
        return self._prepared.counters

    @property
    def tags(self) -> SharedTags:
        """The tags that other processes carry over a takeover. Available after `prepare`."""
        return self._prepared.tags

    @property
    def ready(self) -> bool:
        """Whether the node runs, has caught up and is not stopping, and its store works."""
        return (
            self._running is not None
            and self._ending is None
            and self.error is None
            and self._prepared.journal.error is None
            and self._parts.node.unready is None
        )

    @property
    def reasons(self) -> tuple[str, ...]:
        """Human-readable problems around the node."""
        reasons = [*self._conditions, *self._wrong(), *process_problems()]
        if unready := self._parts.node.unready:
            # Only the word: no other thread may ask the core how far it is.
            reasons.append(unready)
        if self._parts.offline_dir:
            reasons.append(f"offline: this is what {self._parts.offline_dir} holds")
        if self._parts.rules is not None:
            reasons += self._parts.rules.problems
        if self._driver is not None and self._driver.journal.error is not None:
            reasons.append(f"journal: {self._driver.journal.error}")
        if self._ending is not None:
            reasons.append("stopping")
        return tuple(reasons)

    def add_reason(self, reason: str) -> None:
        """Add a reason that health names until the process ends."""
        self._conditions[reason] = None

    async def prepare(self) -> None:
        """Take the node over and load its state.

        Raises the errors of the store. Call `finish` even then.
        """
        node, stored_state = self._parts.node, self._parts.stored_state
        # A start that is cancelled does not wait for the store.
        incarnation = await in_thread(lambda: stored_state.begin_epoch(instant().wall))
        slices = stored_state.entries()
        while (entries := await in_thread(lambda: next(slices, None))) is not None:
            # Returns no effects: a node does nothing before it is started.
            node.handle(Restored(entries), instant())
        peers, records = await in_thread(stored_state.peers), await in_thread(stored_state.history)
        sync_status, damaged = (
            await in_thread(stored_state.sync_status),
            await in_thread(stored_state.damaged),
        )
        if self._parts.offline_dir and not sync_status.complete:
            self.add_reason("behind: the node had not caught up when this copy was made")
        self._started = Started(incarnation, peers, sync_status, damaged)
        self._driver = Driver(
            node,
            dialer=self._parts.dialer,
            fetcher=self._parts.fetcher,
            journal=self._parts.journal,
            pending_writes=self._parts.config.limits.pending_writes,
            copies=self._parts.copies,
        )
        self._driver.recorder.history.restore(records)
        self._port = InProcessPort(node, self._driver, self, self._parts.offline_dir)

    def share(
        self,
        guard: OwnershipGuard,
        wrong: Callable[[], Iterable[str]] = tuple,
        complete: Callable[[Vitals], Vitals] = lambda vitals: vitals,
    ) -> None:
        """Share this node with other processes. Call it between `prepare` and `begin`.

        `wrong` returns the problems of the other processes, for health; `complete` adds what is
        known of them to the metrics.
        """
        self._prepared.guard = guard
        self._wrong = wrong
        if self._port is not None:
            self._port.complete = complete

    async def begin(self) -> None:
        """Start the node. The port that its peers dial must be bound."""
        if self._started is None:
            raise RuntimeError("the engine is not prepared")
        registry.register(self)
        if not self._parts.offline_dir:
            # A backup shows the history of its node, not that of this process.
            self._prepared.recorder.begin(self._parts.config.software)
        self._prepared.start(self._started)
        if self._parts.rules is not None:
            self._others.start(reload_rules(self._parts.rules, self._prepared.change_rules))
        self._running = asyncio.create_task(self._prepared.run())
        self._running.add_done_callback(self._part_ended)
        self._storing = asyncio.create_task(self._prepared.journal.wait_ended())
        self._storing.add_done_callback(self._part_ended)
        if self._prepared.guard is not None:
            self._guarding = asyncio.create_task(self._prepared.guard.run())
            self._guarding.add_done_callback(self._part_ended)
        self._others.start(self._prepared.recorder.run(self.port))

    async def finish(self, *, leave: bool = True) -> None:
        """Leave the cluster and release everything, within four seconds.

        `leave` is false when another process is about to continue this node.
        """
        if self._ending is None:
            self._stays = not leave
            self._ending = asyncio.create_task(self._end())
        await asyncio.shield(self._ending)

    async def wait_failed(self) -> None:
        """Wait until a bug ends the node; `error` is its exception.

        Raises `TakenOver` if another process has taken the node over.
        """
        await self._failed.wait()
        if isinstance(self.error, TakenOver):
            raise self.error

    @property
    def _prepared(self) -> Driver:
        if self._driver is None:
            raise RuntimeError("the engine is not prepared")
        return self._driver

    def _part_ended(self, task: asyncio.Task[None]) -> None:
        if task.cancelled() or (error := task.exception()) is None:
            return
        if isinstance(self.error, TakenOver):
            # Several parts notice that.
            return
        if isinstance(error, TakenOver):
            _log.error("taken_over", detail=str(error))
        else:
            _log.error("node_failed", exc_info=error)
        self.error = error
        self._stays = self._stays or isinstance(error, TakenOver)
        self._failed.set()
        if self._ending is None:
            self._ending = asyncio.create_task(self._end())

    async def _end(self) -> None:
        if self._driver is not None:
            # First, so that watchers learn why their watch ends.
            self._driver.feed.close()
            self._driver.listeners.close()
            self._driver.counters.close()
        await self._others.stop()
        try:
            if self._driver is not None:
                await self._end_driver(self._driver)
        finally:
            registry.unregister(self)
            if self.error is None and self._running is not None:
                _log.info("stopped")

    async def _end_driver(self, driver: Driver) -> None:
        if self._running is not None and not self._running.done():
            if self.error is None:
                _log.info("stopping")
                driver.recorder.end()
            if not isinstance(self.error, TakenOver):
                await driver.settle()
            if self._stays:
                self._running.cancel()
            else:
                if self.error is None:
                    await driver.hand_over()
                driver.leave()
            # If it fails now, `_part_ended` logs the error.
            _, late = await asyncio.wait((self._running,), timeout=LEAVE_WITHIN)
            if late:
                # It may still wait for `OwnershipGuard.check`.
                self._running.cancel()
                await asyncio.wait((self._running,))
        await driver.close()
        if self._guarding is not None:
            await cancel(self._guarding)
        if self._storing is not None:
            # If the store hangs, the thread of the journal may never end.
            self._storing.cancel()
