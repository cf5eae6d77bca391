"""Starts and stops a node: the core, its driver and its store. `gossip.host.runner` calls:

    prepare   start a new epoch, load the state in slices         then the server binds its port
    begin     start the node, which dials its bootstrap peers     `registry.running()` finds it
    finish    settle writes, hand over, send `leave`, close links, flush the journal

`finish` works in every state and may be called repeatedly. If a bug ends the node, or if another
process takes it over, the engine finishes by itself and `wait_failed` returns or raises. A node
that was taken over sends no `leave`, because it continues in the other process.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from gossip.core.config import Config
from gossip.core.events import Copies, Restored, Started
from gossip.core.health import Problem
from gossip.runtime import registry
from gossip.runtime.change_counters import ChangeCounters
from gossip.runtime.config_reload import RulesFiles, reload_rules
from gossip.runtime.driver import Core, Driver, JournalFactory
from gossip.runtime.history import Record
from gossip.runtime.in_process import InProcessPort
from gossip.runtime.instruments import Vitals
from gossip.runtime.ports import Dialer, Fetcher, Hub, NodePort, OwnershipGuard, TakenOver
from gossip.runtime.problems import process_problems
from gossip.runtime.shared_tags import SharedTags
from gossip.runtime.tasks import Tasks, cancel, in_thread
from gossip.runtime.timers import instant
from gossip.utils.log import get_logger

_log = get_logger()

LEAVE_WITHIN = 1.0
"""Seconds that a stop waits for the node to leave; it first handles the events that wait."""


class Loaded(NamedTuple):
    """The last item of `EngineComponents.load`: all stored data except entries and hashes."""

    started: Started
    """The event that starts the node, with its new incarnation and the stored members."""
    history: tuple[Record, ...] = ()
    """The history records of the last days, oldest first."""


@dataclass(frozen=True, kw_only=True)
class EngineComponents:
    """The parts of an engine. `gossip.host.builder` creates them."""

    config: Config
    node: Core
    load: Callable[[], Iterator[Restored | Loaded]]
    """A generator function that loads the stored data.

    It first begins a new epoch, which prevents earlier runs from storing anything more. It then
    yields the entries and the hashes of dropped tombstones, in chunks that the node can handle in a
    few milliseconds. Its last item is `Loaded`. Each step may block, so the engine runs the steps
    in threads, one at a time.
    """
    journal: JournalFactory
    dialer: Dialer
    fetcher: Fetcher
    offline_dir: str = ""
    """The data directory whose copy this node serves read-only; empty for a normal node."""
    rules: RulesFiles | None = None
    """The files with the admission rules, if there are any."""
    follow_tls: Callable[[], Coroutine[Any, Any, None]] | None = None
    """Reloads the certificates with which we dial, until it is cancelled."""
    copies: Copies = 1
    """The default for writes that name none."""


class Engine:
    """One node, its driver and its store."""

    def __init__(self, components: EngineComponents) -> None:
        self._components = components
        self._driver: Driver | None = None
        self._port: InProcessPort | None = None
        self._started: Started | None = None
        self._driver_task: asyncio.Task[None] | None = None
        self._journal_task: asyncio.Task[None] | None = None
        self._guard_task: asyncio.Task[None] | None = None
        self._background = Tasks()
        """Tasks whose failure does not end the node."""
        self._shutdown_task: asyncio.Task[None] | None = None
        self._failed = asyncio.Event()
        self._added_reasons: dict[str, None] = {}
        self._extra_reasons: Callable[[], Iterable[str]] = tuple
        self._skip_leave = False
        """Whether the node continues in another process, so it must not leave the cluster."""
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
        """The change counters for other processes. Available after `prepare`."""
        return self._prepared.counters

    @property
    def tags(self) -> SharedTags:
        """The tags that other processes preserve across a takeover. Available after `prepare`."""
        return self._prepared.tags

    @property
    def incarnation(self) -> int:
        """The incarnation that this start has stored. Available after `prepare`."""
        if self._started is None:
            raise RuntimeError("the engine is not prepared")
        return self._started.incarnation

    @property
    def ready(self) -> bool:
        """Whether the node runs, has caught up and is not stopping, and its store works."""
        return (
            self._driver_task is not None
            and self._shutdown_task is None
            and self.error is None
            and self._prepared.journal.error is None
            and self._components.node.unready is None
        )

    @property
    def reasons(self) -> tuple[str, ...]:
        """Human-readable health problems outside the core."""
        reasons = [*self._added_reasons, *self._extra_reasons(), *process_problems()]
        if unready := self._components.node.unready:
            # Without details: no other thread may ask the core for its progress.
            reasons.append(unready.reason())
        if self._components.offline_dir:
            reasons.append(
                Problem.OFFLINE.reason(f"this is what {self._components.offline_dir} holds")
            )
        if self._components.rules is not None:
            reasons += self._components.rules.problems
        if self._driver is not None and self._driver.journal.error is not None:
            reasons.append(Problem.JOURNAL.reason(self._driver.journal.error))
        if self._shutdown_task is not None:
            reasons.append(Problem.STOPPING.reason())
        return tuple(reasons)

    def add_reason(self, reason: str) -> None:
        """Add a reason to the health report until the process ends."""
        self._added_reasons[reason] = None

    async def prepare(self) -> None:
        """Take the node over and load its state.

        Raises the errors of the store. Call `finish` even then.
        """
        node, steps = self._components.node, self._components.load()
        # A start that is cancelled does not wait for the store.
        while not isinstance(step := await in_thread(lambda: next(steps)), Loaded):
            # Returns no effects: a node does nothing before it is started.
            node.handle(step, instant())
        self._started, sync_status = step.started, step.started.sync_status
        if self._components.offline_dir and (sync_status.shortfall or not sync_status.complete):
            self.add_reason(
                Problem.BEHIND.reason("the node had not caught up when this copy was made")
            )
        self._driver = Driver(
            node,
            dialer=self._components.dialer,
            fetcher=self._components.fetcher,
            journal=self._components.journal,
            pending_writes=self._components.config.limits.pending_writes,
            copies=self._components.copies,
        )
        self._driver.recorder.history.restore(step.history)
        self._port = InProcessPort(node, self._driver, self, self._components.offline_dir)

    def share(
        self,
        guard: OwnershipGuard,
        extra_reasons: Callable[[], Iterable[str]] = tuple,
        extend_vitals: Callable[[Vitals], Vitals] = lambda vitals: vitals,
    ) -> None:
        """Share this node with other processes. Call it between `prepare` and `begin`.

        `extra_reasons` returns the health problems of the other processes; `extend_vitals` adds
        what is known of them to the metrics.
        """
        self._prepared.guard = guard
        self._extra_reasons = extra_reasons
        if self._port is not None:
            self._port.extend_vitals = extend_vitals

    async def begin(self, *, development: bool = False) -> None:
        """Start the node. The port that its peers connect to must be bound already.

        Args:
            development: Whether to register the engine as this process's development node.
        """
        if self._started is None:
            raise RuntimeError("the engine is not prepared")
        (registry.register_development if development else registry.register)(self)
        if not self._components.offline_dir:
            # A backup shows the history of its node, not that of this process.
            self._prepared.recorder.begin(self._components.config.software)
        self._prepared.start(self._started)
        if self._components.rules is not None:
            self._background.start(
                reload_rules(self._components.rules, self._prepared.change_rules)
            )
        if self._components.follow_tls is not None:
            self._background.start(self._components.follow_tls())
        self._driver_task = asyncio.create_task(self._prepared.run())
        self._driver_task.add_done_callback(self._on_task_done)
        self._journal_task = asyncio.create_task(self._prepared.journal.wait_ended())
        self._journal_task.add_done_callback(self._on_task_done)
        if self._prepared.guard is not None:
            self._guard_task = asyncio.create_task(self._prepared.guard.run())
            self._guard_task.add_done_callback(self._on_task_done)
        self._background.start(self._prepared.recorder.run(self.port))

    async def close_accepted_links(self) -> None:
        """See `Driver.close_accepted_links`."""
        await self._prepared.close_accepted_links()

    async def finish(self, *, leave: bool = True) -> None:
        """Leave the cluster and release everything, within four seconds.

        `leave` is false when another process is about to continue this node.
        """
        if self._shutdown_task is None:
            self._skip_leave = not leave
            self._shutdown_task = asyncio.create_task(self._shut_down())
        await asyncio.shield(self._shutdown_task)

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

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        if task.cancelled() or (error := task.exception()) is None:
            return
        if isinstance(self.error, TakenOver):
            # Several tasks notice a takeover; report it only once.
            return
        if isinstance(error, TakenOver):
            _log.error("taken_over", detail=str(error))
        else:
            _log.error("node_failed", exc_info=error)
        self.error = error
        self._skip_leave = self._skip_leave or isinstance(error, TakenOver)
        self._failed.set()
        if self._shutdown_task is None:
            self._shutdown_task = asyncio.create_task(self._shut_down())

    async def _shut_down(self) -> None:
        if self._driver is not None:
            # First, so that watchers learn why their watch ends.
            self._driver.feed.close()
            self._driver.listeners.close()
            self._driver.counters.close()
        await self._background.stop()
        try:
            if self._driver is not None:
                await self._stop_driver(self._driver)
        finally:
            registry.unregister(self)
            if self.error is None and self._driver_task is not None:
                _log.info("stopped")

    async def _stop_driver(self, driver: Driver) -> None:
        if self._driver_task is not None and not self._driver_task.done():
            if self.error is None:
                _log.info("stopping")
                driver.recorder.end()
            if not isinstance(self.error, TakenOver):
                await driver.settle()
            if self._skip_leave:
                self._driver_task.cancel()
            else:
                if self.error is None:
                    await driver.hand_over()
                driver.leave()
            # If it fails now, `_on_task_done` logs the error.
            _, late = await asyncio.wait((self._driver_task,), timeout=LEAVE_WITHIN)
            if late:
                # It may still wait for `OwnershipGuard.check`.
                self._driver_task.cancel()
                await asyncio.wait((self._driver_task,))
        await driver.close()
        if self._guard_task is not None:
            await cancel(self._guard_task)
        if self._journal_task is not None:
            # If the store hangs, the thread of the journal may never end.
            self._journal_task.cancel()
