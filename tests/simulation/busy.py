"""Extends the simulator with CPU time: each event has a cost, and must wait for a core.

A `Processor` gives each of its processes a time slice in turn, as the kernel does. A process takes
its events from the real `Inbox`, and a connection opens only once the listener has had time for the
handshake.

The costs are calibrated against real nodes with a cluster key on a 2 GHz Xeon. There, an idle node
uses 8 ms of CPU time per second in a full mesh of 40 nodes, and 6.5 ms in a large cluster. A
membership change costs each of the 40 nodes 4 ms. `tests.benchmarks.compare --nodes` measures
both.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from functools import partial
from math import inf
from typing import Any

from gossip.core.machine import effects, events
from gossip.runtime.inbox import Inbox
from gossip.sim.cluster import Cluster
from gossip.sim.network import Network, SocketOwner
from gossip.sim.process import Process
from gossip.sim.scheduler import Scheduler

MS = 0.001
SLICE, WAKE, ACCEPT = 4 * MS, 0.65 * MS, 2.5 * MS
BYTE, SEND, OTHER_EVENT = 0.0001 * MS, 0.15 * MS, 0.9 * MS
COSTS = {
    events.FrameReceived: 0.2 * MS,
    events.WriteRequested: 1.5 * MS,
    events.LinkClosed: 0.5 * MS,
    effects.StoreEntry: 0.08 * MS,
    effects.StorePeer: 0.5 * MS,
    effects.Notice: 0.5 * MS,
    effects.Dial: 1.5 * MS,
    effects.Fetch: 1.5 * MS,
    effects.Commit: 1.5 * MS,
}
TRANSACTION = 1.5 * MS
"""The cost of the transaction in which the journal writes its buffered entries."""
STEP = 0.1
"""Seconds within which a change of `Processor.cores` takes effect."""


class Processor:
    """A set of CPU cores that several processes share."""

    def __init__(self, scheduler: Scheduler) -> None:
        self.cores = inf
        self.used = 0.0
        """The CPU time used so far, in seconds."""
        self._scheduler = scheduler
        self._ready: deque[BusyProcess] = deque()
        self._running = False

    def wake(self, process: BusyProcess) -> None:
        self._ready.append(process)
        if not self._running:
            self._running = True
            self._scheduler.after(0, self._turn)

    def _turn(self) -> None:
        if not self._ready:
            self._running = False
            return
        process = self._ready.popleft()
        spent = process.run_slice()
        self.used += spent
        if process.awake:
            self._ready.append(process)
        self._spend(spent)

    def _spend(self, work: float) -> None:
        """Schedule the next time slice for when `work` seconds of CPU time have been used.

        On an overloaded processor this can take seconds, so wait in steps in case `cores` changes.
        """
        if work > STEP * self.cores:
            self._scheduler.after(STEP, self._spend, work - STEP * self.cores)
        else:
            self._scheduler.after(work / self.cores, self._turn)


class _LinkEvents:
    """The queued events of one connection. This implements the `Source` interface of `Inbox`."""

    def __init__(self) -> None:
        self.enlisted = False
        self.events: deque[events.Event] = deque()
        self.take = self.events.popleft

    @property
    def waiting(self) -> bool:
        return bool(self.events)

    @property
    def events_waiting(self) -> int:
        return len(self.events)


class BusyProcess(Process):
    """A process that handles its events when its processor has time for it."""

    def __init__(self, processor: Processor, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.processor = processor
        self.awake = False
        self._inbox = Inbox()
        self._of_link = defaultdict[events.LinkId, _LinkEvents](_LinkEvents)
        self._handshakes: deque[Callable[[], None]] = deque()
        self._debt = 0.0
        self._transaction_at = -inf

    def feed(self, event: events.Event) -> None:
        match event:
            case events.Restored() | events.Started():
                super().feed(event)
                return
            case events.FrameReceived() | events.LinkOpened() | events.LinkClosed():
                (source := self._of_link[event.link]).events.append(event)
                self._inbox.enlist(source)
            case events.WriteRequested():
                self._inbox.write(event)
            case _:
                self._inbox.enqueue(event)
        self._wake()

    def shake_hands(self, then: Callable[[], None]) -> None:
        self._handshakes.append(then)
        self._wake()

    def run_slice(self) -> float:
        """Handle events for about one time slice, and return the CPU time used."""
        spent, self._debt = self._debt, 0.0
        if self._handshakes and self._has_work():
            # Complete one handshake. A real event loop also runs other tasks between the driver's
            # time slices.
            self._handshakes.popleft()()
            spent += ACCEPT
        ends = spent + SLICE
        while spent < ends and self._has_work() and (event := self._inbox.next()) is not None:
            spent += self._handle(event)
        self.awake = self._has_work()
        return spent

    def _has_work(self) -> bool:
        return self.alive and not self.stalled and bool(self._handshakes or self._inbox.waiting)

    def _wake(self) -> None:
        if not self.awake and self._has_work():
            self.awake, self._debt = True, WAKE
            self.processor.wake(self)

    def _end_stall(self) -> None:
        self.stalled = False
        self._wake()

    def _handle(self, event: events.Event) -> float:
        cost, now = COSTS.get(type(event), OTHER_EVENT), self.clock()
        if type(event) is events.FrameReceived:
            cost += BYTE * len(event.data)
        for effect in self.node.handle(event, now):
            self._handlers[type(effect)](effect)
            cost += COSTS.get(type(effect), 0.0)
            if type(effect) is effects.Send:
                cost += SEND * len(effect.links)
            elif type(effect) is effects.StoreEntry and now.monotonic > self._transaction_at:
                self._transaction_at = now.monotonic + self._world.conditions.write_behind
                cost += TRANSACTION
        return cost


class BusyNetwork(Network):
    """A network in which a connection attempt times out if the listener is too busy to
    accept it.
    """

    def _connect(self, dialer: SocketOwner, listener: Any, url: str, late: float) -> None:
        outcomes = [None]

        def once(outcome: Callable[..., None], *arguments: object) -> None:
            if outcomes:
                outcomes.clear()
                outcome(*arguments)

        connect = super()._connect
        listener.shake_hands(lambda: once(connect, dialer, listener, url, late))
        self._scheduler.after(self.conditions.dial_timeout, once, self._fail, dialer, url, False)


class BusyCluster(Cluster):
    """A cluster that simulates CPU time. Each host has unlimited cores until `share` is called."""

    def __init__(self, seed: int, size: int, **options: Any) -> None:
        super().__init__(seed, size, **options)
        world = self.world
        world.network = BusyNetwork(world.scheduler, world.rng, world.conditions)
        for host in self.hosts.values():
            host.make_process = partial(BusyProcess, Processor(world.scheduler))
            if host.config.gossip_endpoint is not None:
                world.network.register(host.config.gossip_endpoint, host.name)

    def share(self, names: Iterable[str]) -> Processor:
        """Move the running processes of these hosts to one new processor."""
        shared = Processor(self.world.scheduler)
        for name in names:
            self.hosts[name].process.processor = shared
        return shared
